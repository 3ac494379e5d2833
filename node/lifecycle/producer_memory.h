#pragma once

#include <chrono>
#include <cstdint>

#include "common/process/logging.h"
#include "node/base/memory_budget.h"
#include "node/dedupe/producer_dedupe.h"
#include "node/shard/shard_table.h"

namespace segue::node {

/// Makes the shards forget idle producers. A client is remembered for the configured window. A node
/// that forwards dead letters is remembered for 30 days, because it retries after a long outage.
///
/// If either kind exceeds its share of memory, its window shrinks, but not below 10 seconds. Beyond
/// that point the producers count as metadata until AdmissionControl slows them down. Reactor
/// thread only.
class ProducerMemory {
 public:
  /// The references must outlive this object.
  ProducerMemory(std::chrono::milliseconds window, ShardTable& shards, const MemoryBudget& memory,
                 Logger& log)
      : window_ms_(window.count()), shards_(shards), memory_(memory), log_(log) {}

  /// Forgets a bounded number of producers. Call about every 100 ms.
  void on_tick(std::int64_t wall_ms);
  /// Keeps recovery from reloading the producers that did not fit. Call after each replayed record.
  void on_replayed();
  /// Returns false while the served shards remember so many sources of dead letters that new ones
  /// must wait. There is one for each pair of a source and a target queue.
  bool admits_dead_letters() const { return admits_dead_letters_; }

 private:
  void forget(ProducerKind kind, std::int64_t now_ms);

  const std::int64_t window_ms_;
  ShardTable& shards_;
  const MemoryBudget& memory_;
  Logger& log_;
  std::uint64_t replayed_ = 0;
  bool admits_dead_letters_ = true;
  std::int64_t last_tick_ms_ = 0;
  /// The end of the node's last outage or pause. Producers could not resend before this time.
  std::int64_t running_since_ms_ = 0;
  std::int64_t next_warning_ms_ = 0;
};

}  // namespace segue::node
