#pragma once

#include <chrono>
#include <utility>

#include "common/base/clock.h"

namespace segue::router {

/// Recognizes a session that streams single messages to one node without waiting for their
/// confirms. Each would cost the node a wake-up and a sync, so they are sent in pairs
/// (docs/decisions/0061).
class PublishRhythm {
 public:
  /// The longest gap within a stream, and the longest wait for the second message of a pair.
  static constexpr Duration kMaxGap = std::chrono::milliseconds(1);
  /// Messages that are closer together than this share their syncs anyway.
  static constexpr Duration kMinGap = std::chrono::microseconds(100);

  /// Records a publish to `node`. `overlaps` is true if an earlier one is still unconfirmed.
  /// Returns true if another publish can be expected within kMaxGap.
  bool on_publish(const void* node, bool overlaps, TimePoint now) {
    const Duration gap = now - std::exchange(last_at_, now);
    const bool continues = std::exchange(last_node_, node) == node && gap < kMaxGap;
    streams_ = continues && (streams_ || overlaps);
    return streams_ && gap >= kMinGap;
  }

 private:
  const void* last_node_ = nullptr;
  TimePoint last_at_{};
  bool streams_ = false;
};

}  // namespace segue::router
