#pragma once

#include <algorithm>
#include <cstdint>
#include <functional>
#include <optional>
#include <utility>

#include "router/protocols/mqtt/session/session_queue.h"
#include "router/wire/delivered_batch.h"

namespace segue::router::mqtt {

/// Knows which messages of the session's queue are older than a subscription, so that its retained
/// messages can follow them. A mark is a number of messages, counted from the connection's first
/// delivery. Not thread-safe.
class Backlog {
 public:
  Backlog(Context& context, const SessionQueue& queue) : context_(context), queue_(queue) {}

  /// Asks the node for the queue's length, and then calls `done`. Until then, it counts as a
  /// pending request of the connection. If the node is down, the backlog is only what has been
  /// received.
  void measure(std::function<void()> done);
  /// Returns the mark for the end of the queue at the latest measurement.
  std::uint64_t end() const { return end_; }
  /// Returns true if messages before `mark` remain to be sent.
  bool precedes(std::uint64_t mark) const { return sent_ < std::min(mark, end_); }

  void on_received(const DeliveredBatch& batch);
  /// Records that the oldest message was sent or dropped.
  void on_sent() { ++sent_; }
  /// Returns true if measured messages may have left the queue undelivered since the previous call.
  /// A newer message may then have been counted in the place of an older one.
  bool take_gap() { return std::exchange(has_gap_, false); }

  /// Reports that the rest of the backlog has not arrived. If that lasts, it is measured again,
  /// because it may have expired or been purged.
  void await();
  TimePoint next_timer() const { return measure_at_; }
  void poll();

 private:
  void ask(std::function<void()> done);

  Context& context_;
  const SessionQueue& queue_;
  std::uint64_t received_ = 0;
  std::uint64_t sent_ = 0;
  std::uint64_t end_ = 0;
  std::optional<std::uint64_t> last_position_;
  bool has_gap_ = false;
  bool is_polling_ = false;
  TimePoint measure_at_ = TimePoint::max();
};

}  // namespace segue::router::mqtt
