#include "client/prefetch_window.h"

#include <algorithm>
#include <utility>

namespace segue::client {

namespace {

// A request that waits for a failover says nothing about the link.
constexpr Duration kMaxRoundTrip = std::chrono::seconds(5);

std::uint32_t valid_window(std::uint64_t size) {
  return static_cast<std::uint32_t>(std::clamp<std::uint64_t>(size, 1, PrefetchWindow::kMaxSize));
}

}  // namespace

void PrefetchWindow::on_taken(std::uint64_t count) {
  held_ += count;
  waiting_ = false;
}

void PrefetchWindow::on_settled(std::uint64_t count) {
  // An application can settle a delivery twice, which only the broker detects.
  count = std::min(count, held_);
  held_ -= count;
  settled_since_update_ += count;
}

std::optional<TimePoint> PrefetchWindow::deadline() const {
  if (!period_start_) return std::nullopt;
  return *period_start_ + std::chrono::seconds(1) + 2 * std::min(round_trip_, kMaxRoundTrip);
}

void PrefetchWindow::update(TimePoint now) {
  while (period_start_ && now >= deadline()) end_period();
  if (settled_since_update_ > 0) {
    settled_in_period_ += std::exchange(settled_since_update_, 0);
    last_settled_ = now;
    if (!period_start_) period_start_ = now;
  }
  // Each change costs a request, so small changes are skipped.
  if (settled_in_period_ >= valid_window(size_ + size_ / 4))
    size_ = valid_window(settled_in_period_);
  if (is_too_small()) size_ = valid_window(held_ + 1);
}

void PrefetchWindow::end_period() {
  const std::uint32_t target = valid_window(std::max(settled_in_period_, held_ + waiting_));
  if (4 * target < 3 * size_) size_ = target;
  period_start_.reset();
  // One more period follows, so that a consumer that has become idle gives up its window.
  if (std::exchange(settled_in_period_, 0) > 0) period_start_ = last_settled_;
}

}  // namespace segue::client
