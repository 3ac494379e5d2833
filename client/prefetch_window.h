#pragma once

#include <cstdint>
#include <optional>

#include "common/base/clock.h"
#include "common/base/range_set.h"

namespace segue::client {

/// Chooses the prefetch limit of a consumer that has not set one, so that the consumer buffers
/// about a second of its own work. A large fixed limit would let buffered jobs time out beside idle
/// workers, and a small one would cost a round trip for each message.
///
/// The window is the number of messages that the application settles in a period of about a second.
/// It grows at once and shrinks at the end of a period. It is also large enough for the messages
/// that the application holds, and for one more while the application waits. Not thread-safe.
class PrefetchWindow {
 public:
  static constexpr std::uint32_t kMaxSize = 500;

  /// Starts with room for the deliveries that the application holds from an earlier session.
  explicit PrefetchWindow(const RangeSet& held = {});

  /// Returns the limit on unsettled deliveries, which is from 1 to kMaxSize.
  std::uint32_t size() const { return size_; }
  /// Returns the number of deliveries that the application has taken and not settled.
  std::uint64_t held() const { return held_.count(); }
  /// Returns true if the application waits for a message that only a larger window can admit.
  bool is_too_small() const { return waiting_ && held() >= size_ && size_ < kMaxSize; }

  // The next three functions record the application's activity. It takes effect in update().
  void on_taken(NumberRange tags);
  void on_settled(NumberRange tags) { settled_since_update_ += held_.remove(tags); }
  /// Records that the application has asked for a message while none was buffered.
  void on_waiting() { waiting_ = true; }

  /// Records that the broker has stopped counting deliveries whose jobs still occupy their threads.
  /// The window shrinks by as many, because their replacements could not start.
  void on_uncounted(NumberRange tags);
  /// Records a delivery, after which `buffered` messages wait for the application.
  void on_delivered(std::uint64_t buffered);
  /// Records that the broker has applied the limit `size`. The round trip lengthens the periods,
  /// because a slow link would otherwise look like a slow application.
  void on_applied(std::uint32_t size, Duration round_trip);
  /// Adjusts size(). Call it soon after any activity, and at deadline().
  void update(TimePoint now, std::uint64_t buffered);
  /// Returns the end of the current period, or nullopt while the application is idle.
  std::optional<TimePoint> deadline() const;

 private:
  void end_period(TimePoint now, std::uint64_t buffered);

  std::uint32_t size_;
  std::uint32_t admitted_;  // the largest limit under which the next delivery may be sent
  RangeSet held_;           // see Claims for these ids
  bool waiting_ = false;
  std::uint64_t settled_since_update_ = 0;
  std::uint64_t settled_in_period_ = 0;
  TimePoint last_settled_{};
  std::optional<TimePoint> period_start_;
  Duration round_trip_{};
};

}  // namespace segue::client
