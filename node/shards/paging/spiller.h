#pragma once

#include <cstddef>
#include <optional>
#include <vector>

#include "common/base/loop_time.h"
#include "common/base/step.h"
#include "node/base/memory_budget.h"
#include "node/queues/queue_table.h"
#include "node/shards/paging/queue_flusher.h"
#include "node/shards/paging/read_ahead.h"

namespace segue::node {

/// Keeps memory within budget by writing the largest queues to disk and evicting the written
/// messages. Evicts the tails of long queues first, then unacknowledged messages, then messages
/// prefetched for delivery. Reactor thread only.
class Spiller {
 public:
  /// The references must outlive this object.
  Spiller(QueueTable& queues, const MemoryBudget& memory, QueueFlusher& flusher,
          const ReadAhead& read_ahead, const LoopTime& clock)
      : queues_(queues),
        memory_(memory),
        flusher_(flusher),
        read_ahead_(read_ahead),
        clock_(clock) {}

  /// Spills if memory use is above the threshold. Call once per loop iteration.
  void end_iteration();
  /// Writes all messages to disk if WAL replay has filled its share of memory. Returns kRetryLater
  /// while those writes are in flight. Call again after each poll of the disk.
  Step spill_replayed();
  /// Frees the buffers of idle queues, a bounded number of queues per call.
  void on_tick();
  /// Returns the time until a spill postponed by the rate limit may start, or nullopt if none is
  /// waiting.
  std::optional<Duration> next_pass_in() const {
    if (!postponed_) return std::nullopt;
    return next_try_ - clock_.now;
  }

 private:
  void spill();
  std::vector<Lane*> largest() const;

  QueueTable& queues_;
  const MemoryBudget& memory_;
  QueueFlusher& flusher_;
  const ReadAhead& read_ahead_;
  const LoopTime& clock_;
  TimePoint next_try_{};
  bool postponed_ = false;
  std::size_t swept_ = 0;
  bool spills_replayed_ = false;
  std::uint64_t unspillable_ = 0;  // the memory in use after the last spill during replay
};

}  // namespace segue::node
