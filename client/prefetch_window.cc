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

PrefetchWindow::PrefetchWindow(const RangeSet& held)
    : size_(valid_window(held.count())), admitted_(size_), held_(held) {}

void PrefetchWindow::on_taken(NumberRange tags) {
  held_.add(tags);
  waiting_ = false;
}

void PrefetchWindow::on_uncounted(NumberRange tags) {
  size_ = valid_window(size_ - std::min<std::uint64_t>(size_, held_.remove(tags)));
}

void PrefetchWindow::on_delivered(std::uint64_t buffered) {
  // The broker exceeds the limit only if it has taken deliveries back, as the consumer timeout
  // does. Those would otherwise count as held, and enlarge the window, for the rest of the session.
  while (!held_.empty() && held() + buffered > admitted_) {
    held_.remove_below(held_.front().first + 1);
    size_ = valid_window(size_ - 1);
  }
}

void PrefetchWindow::on_applied(std::uint32_t size, Duration round_trip) {
  admitted_ = std::max(size, size_);
  round_trip_ = round_trip;
}

std::optional<TimePoint> PrefetchWindow::deadline() const {
  if (!period_start_) return std::nullopt;
  return *period_start_ + std::chrono::seconds(1) + 2 * std::min(round_trip_, kMaxRoundTrip);
}

void PrefetchWindow::update(TimePoint now, std::uint64_t buffered) {
  while (period_start_ && now >= deadline()) end_period(now, buffered);
  if (settled_since_update_ > 0) {
    settled_in_period_ += std::exchange(settled_since_update_, 0);
    last_settled_ = now;
    if (!period_start_) period_start_ = now;
  }
  // Each change costs a request, so small changes are skipped.
  if (settled_in_period_ >= valid_window(size_ + size_ / 4))
    size_ = valid_window(settled_in_period_);
  if (is_too_small()) size_ = valid_window(held() + 1);
  admitted_ = std::max(admitted_, size_);
}

void PrefetchWindow::end_period(TimePoint now, std::uint64_t buffered) {
  const std::uint64_t settled = std::exchange(settled_in_period_, 0);
  period_start_.reset();
  if (waiting_ && held_.empty() && buffered > 0) {
    // The application drains its buffer and then leaves for a while, so the window is what limits
    // its rate.
    if (settled > 0 && buffered >= size_) size_ = valid_window(2 * size_);
    if (size_ > 1) period_start_ = now;
    return;
  }
  const std::uint32_t target = valid_window(std::max(settled, held() + waiting_));
  if (4 * target < 3 * size_) size_ = target;
  // One more period follows, so that a consumer that has become idle gives up its window.
  if (settled > 0) period_start_ = last_settled_;
}

}  // namespace segue::client
