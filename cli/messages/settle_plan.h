#pragma once

#include <algorithm>
#include <cstdint>
#include <optional>

namespace segue::cli {

/// Defers acknowledgements so that the broker delivers no more than `count` messages. The broker
/// sends up to `prefetch` messages beyond those acknowledged, so at most `count - prefetch` may be
/// acknowledged before unsubscribing. Without a count, nothing is deferred.
class SettlePlan {
 public:
  SettlePlan(std::optional<std::uint64_t> count, std::uint64_t prefetch)
      : count_(count), prefetch_(count ? std::min(*count, prefetch) : prefetch) {}

  std::uint32_t prefetch() const { return static_cast<std::uint32_t>(prefetch_); }
  std::uint64_t taken() const { return taken_; }
  bool complete() const { return count_ && taken_ >= *count_; }
  /// Returns the maximum size of the next batch.
  std::size_t want() const {
    constexpr std::uint64_t kBatch = 4096;
    return static_cast<std::size_t>(count_ ? std::min(kBatch, *count_ - taken_) : kBatch);
  }
  /// Records `messages` more deliveries and returns how many of them may be acknowledged now. The
  /// caller acknowledges the others after unsubscribing.
  std::size_t take(std::size_t messages) {
    taken_ += messages;
    const std::uint64_t ack_limit = count_ ? *count_ - prefetch_ : UINT64_MAX;
    const auto now = std::min<std::uint64_t>(messages, ack_limit - settled_);
    settled_ += now;
    return static_cast<std::size_t>(now);
  }

 private:
  const std::optional<std::uint64_t> count_;
  const std::uint64_t prefetch_;
  std::uint64_t taken_ = 0;
  std::uint64_t settled_ = 0;
};

}  // namespace segue::cli
