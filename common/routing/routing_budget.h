#pragma once

#include <cstddef>
#include <cstdint>

namespace segue {

/// Limits the CPU time for routing, permission checks and conversions in one loop iteration, or in
/// a part of it. Work is counted instead of timed, which costs less and keeps tests deterministic.
/// One unit stands for at most about 10 ns of CPU time.
///
/// A step that has begun is finished, even if it overdraws the budget. A debt of more than one
/// iteration's budget delays the next refill.
class RoutingBudget {
 public:
  /// Returns the work of parsing or serializing a message header.
  static constexpr std::uint64_t header_work(std::size_t bytes) { return 50 + 2 * bytes; }

  /// Creates the budget of one loop iteration, about 10 ms.
  RoutingBudget() = default;
  explicit RoutingBudget(std::int64_t work) : size_(work) {}

  bool exhausted() const { return left_ <= 0; }
  void spend(std::uint64_t work) { left_ -= static_cast<std::int64_t>(work); }
  /// Returns the work since the budget was last full.
  std::uint64_t spent() const { return static_cast<std::uint64_t>(size_ - left_); }
  /// Call once per loop iteration. An unused budget does not accumulate.
  void refill() { left_ = left_ <= -size_ ? left_ + size_ : size_; }

 private:
  std::int64_t size_ = 1'000'000;
  std::int64_t left_ = size_;
};

}  // namespace segue
