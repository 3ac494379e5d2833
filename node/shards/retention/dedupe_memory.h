#pragma once

#include <vector>

#include "common/base/clock.h"
#include "common/process/logging.h"
#include "node/base/memory_budget.h"
#include "node/queues/policy_source.h"
#include "node/queues/queue_table.h"

namespace segue::node {

/// Limits the memory used by deduplication windows. Evicts expired ids. If the windows still exceed
/// their share of memory, also evicts the oldest ids, by the rule in pool_shares.h. Consuming
/// messages does not free ids, so without this limit they could keep publishers blocked. Reactor
/// thread only.
class DedupeMemory {
 public:
  /// The references must outlive this object.
  DedupeMemory(QueueTable& queues, const MemoryBudget& memory, Logger& log)
      : queues_(queues), memory_(memory), log_(log) {}

  /// Evicts expired or excess deduplication ids, a limited number per call. Call about every 100
  /// ms. `catalog` names the virtual hosts of the followers' queues, and may be null.
  void on_tick(TimePoint now, std::int64_t wall_ms, const PolicySource* catalog);

 private:
  void shrink(TimePoint now, const PolicySource* catalog);

  QueueTable& queues_;
  const MemoryBudget& memory_;
  Logger& log_;
  TimePoint next_warning_{};
};

}  // namespace segue::node
