#pragma once

#include <chrono>
#include <utility>

#include "common/base/clock.h"

namespace segue::router {

struct Node;

/// Detects a session that publishes single messages to one node in quick succession, without
/// waiting for their confirms. The router sends such messages in pairs, which halves the node's
/// wake-ups and syncs (docs/decisions/0061). Not thread-safe.
class PipeliningDetector {
 public:
  /// A longer gap between two publishes ends the pipelining. The first message of a pair waits at
  /// most this long for the second.
  static constexpr Duration kMaxGap = std::chrono::milliseconds(1);
  /// Messages that are closer together than this share their syncs anyway.
  static constexpr Duration kMinGap = std::chrono::microseconds(100);

  /// Records a publish to `node`. `overlaps` is true if an earlier one is still unconfirmed.
  /// Returns true if another publish can be expected within kMaxGap.
  bool on_publish(const Node* node, bool overlaps, TimePoint now) {
    const Duration gap = now - std::exchange(last_at_, now);
    const bool continues = std::exchange(last_node_, node) == node && gap < kMaxGap;
    pipelines_ = continues && (pipelines_ || overlaps);
    return pipelines_ && gap >= kMinGap;
  }

 private:
  const Node* last_node_ = nullptr;
  TimePoint last_at_{};
  bool pipelines_ = false;
};

}  // namespace segue::router
