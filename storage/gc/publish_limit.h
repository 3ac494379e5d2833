#pragma once

#include <algorithm>
#include <cstdint>

namespace segue::storage {

/// Computes the publish rate that a node allows each router while garbage collection falls behind.
/// The limit starts at the current rate and changes by a tenth per second, so publishers see no
/// sudden step.
class PublishLimit {
 public:
  static constexpr std::uint64_t kMinBytesPerSecond = 1 << 20;

  /// Call once per second, with the rate of the publishes in that second.
  void adjust(bool gc_is_outpaced, std::uint64_t published_per_second) {
    if (gc_is_outpaced) {
      // A node that has almost no publishers gains nothing by slowing them.
      if (limit_ == 0 && published_per_second <= kMinBytesPerSecond) return;
      limit_ = limit_ == 0 ? published_per_second : limit_;
      limit_ = std::max(limit_ - limit_ / 10, kMinBytesPerSecond);
    } else {
      limit_ = limit_ > 2 * published_per_second ? 0 : limit_ + limit_ / 10;
    }
  }
  /// Returns 0 if there is no limit.
  std::uint64_t bytes_per_second() const { return limit_; }

 private:
  std::uint64_t limit_ = 0;
};

}  // namespace segue::storage
