#pragma once

#include <algorithm>
#include <chrono>
#include <optional>
#include <utility>

#include "common/base/clock.h"

namespace segue::tcp {

/// Decides when a connection acknowledges input that has got no answer. The kernel would wait 40 ms
/// for an answer to carry the acknowledgement, and Nagle's algorithm holds back the client's next
/// packet meanwhile. An earlier acknowledgement costs a system call, so the timer learns whether it
/// helps. Does no I/O. Not thread-safe.
class AcknowledgementTimer {
 public:
  /// Returns when to send the acknowledgement, or TimePoint::max() if none is needed.
  TimePoint due() const { return due_; }

  void on_input(TimePoint now) {
    if (const auto acknowledged_at = std::exchange(acknowledged_at_, std::nullopt)) {
      wait_ = kMinWait;
      const bool was_held_back = now <= *acknowledged_at + kMinWait;
      if (was_held_back) prompt_left_ = kPromptAcknowledgements;
    }
    if (kernel_delays_) due_ = prompt_left_ > 0 ? now : now + wait_;
  }

  void on_output(TimePoint now) {
    if (const auto acknowledged_at = std::exchange(acknowledged_at_, std::nullopt)) {
      // A longer wait would have saved the call if the answer was merely slow, as after a sync.
      wait_ = now < *acknowledged_at + kMaxWait ? std::min(2 * wait_, kMaxWait) : kMinWait;
    }
    kernel_delays_ = true;
    due_ = TimePoint::max();
  }

  void on_acknowledged(TimePoint now) {
    if (prompt_left_ > 0) {
      --prompt_left_;
    } else {
      acknowledged_at_ = now;
    }
    kernel_delays_ = false;
    due_ = TimePoint::max();
  }

 private:
  static constexpr Duration kMinWait = std::chrono::milliseconds(1);
  static constexpr Duration kMaxWait = std::chrono::milliseconds(16);
  // Once a client has held back a packet, this many of its acknowledgements do not wait.
  static constexpr int kPromptAcknowledgements = 32;

  TimePoint due_ = TimePoint::max();
  Duration wait_ = kMinWait;
  std::optional<TimePoint> acknowledged_at_;  // after a wait, and until the next input or output
  int prompt_left_ = 0;
  bool kernel_delays_ = true;  // starts with each write, such as a TLS handshake's
};

}  // namespace segue::tcp
