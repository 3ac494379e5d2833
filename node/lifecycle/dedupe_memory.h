#pragma once

#include <vector>

#include "common/base/clock.h"
#include "common/process/logging.h"
#include "node/base/memory_budget.h"
#include "node/queue/queue_table.h"

namespace segue::node {

/// Evicts expired ids from deduplication windows. If the windows together exceed their share of
/// memory, also evicts the oldest ids of the largest ones; otherwise they could block publishing in
/// a way that consuming cannot relieve. Reactor thread only.
class DedupeMemory {
 public:
  /// The references must outlive this object.
  DedupeMemory(QueueTable& queues, const MemoryBudget& memory, Logger& log)
      : queues_(queues), memory_(memory), log_(log) {}

  /// Evicts a bounded number of ids. Call about every 100 ms.
  void on_tick(TimePoint now, std::int64_t wall_ms);

 private:
  void shrink(TimePoint now, std::uint64_t total);

  QueueTable& queues_;
  const MemoryBudget& memory_;
  Logger& log_;
  TimePoint next_warning_{};
};

}  // namespace segue::node
