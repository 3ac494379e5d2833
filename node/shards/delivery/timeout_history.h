#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <vector>

#include "common/base/clock.h"
#include "common/base/range_set.h"
#include "node/queues/queue_table.h"

namespace segue::node {

/// Remembers which messages reach the consumer timeout again and again, for the diagnosis. Follows
/// a few messages of each queue, for a limited number of queues. Nothing is logged, so a shard's
/// next leader counts from 0. Reactor thread only.
class TimeoutHistory {
 public:
  struct Entry {
    QueueId lane;
    Sequence sequence;
    /// How often the message has timed out.
    std::uint32_t count = 0;
    /// The timeout that it has reached last.
    Duration timeout{};
    /// The queue's x-consumer-timeout at that time. A consumer may have its own.
    Duration queue_timeout{};
    /// If the message has not timed out again by then, it is not in a loop.
    TimePoint expires{};
    /// Until then, the run that has timed out is known to go on.
    TimePoint runs_until{};
  };

  /// Call before the messages are requeued.
  void on_timed_out(const Lane& lane, NumberRange sequences, Duration timeout, TimePoint now);
  /// Records that a pool of workers has postponed a message, because an earlier run goes on.
  void on_postponed(const Lane& lane, Sequence sequence, TimePoint now);
  /// Returns the queue's message that has timed out most often, if that was more than once or it is
  /// still running. First forgets deleted queues, expired entries, and the messages that have left
  /// `queue`.
  std::optional<Entry> find_loop(const Queue& queue, const QueueTable& queues,
                                 const storage::MessageStore& disk, TimePoint now);

 private:
  void forget_queues(const QueueTable& queues, TimePoint now);

  std::map<QueueId, std::vector<Entry>> by_queue_;  // each queue's oldest entry comes first
  TimePoint next_sweep_{};
};

}  // namespace segue::node
