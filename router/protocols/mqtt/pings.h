#pragma once

#include <cstdint>

#include "router/protocols/mqtt/session/context.h"

namespace segue::router::mqtt {

/// Answers PINGREQ packets. A PINGRESP normally keeps its place among the other replies. It
/// overtakes them once the connection's input or output has waited for a second, as it does when a
/// disk stalls. Not thread-safe.
class Pings {
 public:
  explicit Pings(Context& context) : context_(context) {}

  /// Handles a PINGREQ that the connection has reached in its input.
  void on_request(bool output_is_deferred);
  /// Writes the answers that are due. Call after reading all available packets.
  void poll(bool output_is_deferred);
  TimePoint next_timer() const { return due_at_; }

 private:
  /// Counts the PINGREQ packets in the unread input that no earlier call has seen.
  std::uint64_t look_ahead();

  Context& context_;
  std::uint64_t owed_ = 0;            // reached, but not answered
  std::uint64_t answered_early_ = 0;  // answered, but not reached
  /// These count the bytes of input: those that look_ahead() has passed, and those that had been
  /// consumed at the previous poll().
  std::uint64_t examined_ = 0;
  std::uint64_t consumed_ = 0;
  TimePoint due_at_ = TimePoint::max();
};

}  // namespace segue::router::mqtt
