#pragma once

#include <cstddef>
#include <cstdint>

namespace segue {

/// Limits the routing work of one loop iteration. Work is counted instead of timed, which costs
/// less and keeps tests deterministic. One unit stands for at most about 10 ns of CPU time.
///
/// A step that has begun is finished, even if it overdraws the budget. A debt of more than one
/// iteration's budget delays the next refill.
class RoutingBudget {
 public:
  /// Returns the work of parsing or serializing a message header.
  static constexpr std::uint64_t header_work(std::size_t bytes) { return 50 + 2 * bytes; }

  bool exhausted() const { return left_ <= 0; }
  void spend(std::uint64_t work) { left_ -= static_cast<std::int64_t>(work); }
  /// Call once per loop iteration. An unused budget does not accumulate.
  void refill() {
    left_ = left_ <= -kWorkPerIteration ? left_ + kWorkPerIteration : kWorkPerIteration;
  }

 private:
  static constexpr std::int64_t kWorkPerIteration = 1'000'000;

  std::int64_t left_ = kWorkPerIteration;
};

}  // namespace segue
