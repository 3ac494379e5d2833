#pragma once

#include <cstdint>
#include <optional>

#include "common/base/clock.h"

namespace segue::client {

/// Chooses the prefetch limit of a consumer that has not set one, so that the consumer buffers
/// about a second of its own work.
///
/// The window is the number of messages that the application settles in a period of about a second.
/// It grows at once and shrinks at the end of a period. It is also large enough for the messages
/// that the application holds, and for one more while the application waits. Not thread-safe.
class PrefetchWindow {
 public:
  static constexpr std::uint32_t kMaxSize = 500;

  /// Returns the limit on unsettled deliveries, which is from 1 to kMaxSize.
  std::uint32_t size() const { return size_; }
  /// Returns the number of deliveries that the application has taken and not settled.
  std::uint64_t held() const { return held_; }
  /// Returns true if the application waits for a message that only a larger window can admit.
  bool is_too_small() const { return waiting_ && held_ >= size_ && size_ < kMaxSize; }

  // The next three functions record the application's activity. It takes effect in update().
  void on_taken(std::uint64_t count);
  void on_settled(std::uint64_t count);
  /// Records that the application has asked for a message while none was buffered.
  void on_waiting() { waiting_ = true; }

  /// Lengthens the periods, because a slow link would otherwise look like a slow application.
  void set_round_trip(Duration round_trip) { round_trip_ = round_trip; }
  /// Adjusts size(). Call it soon after any activity, and at deadline().
  void update(TimePoint now);
  /// Returns the end of the current period, or nullopt while the application is idle.
  std::optional<TimePoint> deadline() const;

 private:
  void end_period();

  std::uint32_t size_ = 1;
  std::uint64_t held_ = 0;
  bool waiting_ = false;
  std::uint64_t settled_since_update_ = 0;
  std::uint64_t settled_in_period_ = 0;
  TimePoint last_settled_{};
  std::optional<TimePoint> period_start_;
  Duration round_trip_{};
};

}  // namespace segue::client
