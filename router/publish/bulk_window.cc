#include "router/publish/bulk_window.h"

#include <algorithm>
#include <chrono>
#include <utility>

namespace segue::router {

namespace {

constexpr double kBulkBytesPerSecond = 5 << 20;
// The window stays small for twice the gap between light publishes, and at least this long.
constexpr Duration kMinLightTimeout = std::chrono::seconds(1);
// Publishes that are further apart than this are not worth slowing a bulk publisher for. It is also
// how long a bulk publisher must stay slow before it counts as light.
constexpr Duration kMaxLightGap = std::chrono::seconds(10);
constexpr Duration kProbeInterval = std::chrono::seconds(5);
constexpr Duration kProbeTime = std::chrono::milliseconds(100);
// A node writes one group commit while it collects the next. With this many commit times in flight,
// it spends at most a quarter of its time on the fixed cost of commits.
constexpr int kCommitsInFlight = 8;
constexpr double kMinTotalWindow = 512 << 10;
constexpr std::uint64_t kMinWindow = 128 << 10;

}  // namespace

void BulkWindow::update(std::span<Publisher> publishers, const Feedback& feedback, TimePoint now) {
  const std::chrono::duration<double> period = now - std::exchange(updated_at_, now);
  if (period.count() <= 0) return;
  bulk_bytes_ = static_cast<std::uint64_t>(kBulkBytesPerSecond * period.count());
  std::uint64_t total = 0;
  std::uint64_t sessions = 0;
  has_light_ = false;
  for (Publisher& publisher : publishers) {
    if (publisher.bytes > bulk_bytes_) {
      total += publisher.bytes;
      ++sessions;
      publisher.bulk_at = now;
    } else if (publisher.bytes > 0 && now - publisher.bulk_at > kMaxLightGap) {
      has_light_ = true;
    }
  }
  // A bulk publisher's first period can look light. Require a second publisher, or one that
  // reconnects for each burst would shrink its own window.
  if ((has_light_ && publishers.size() > 1) || feedback.beside_light_publisher) {
    const Duration gap = now - std::exchange(light_seen_at_, now);
    if (gap <= kMaxLightGap) {
      light_until_ = std::max(light_until_, now + std::max(2 * gap, kMinLightTimeout));
    }
  }
  const bool was_limited = std::exchange(window_, kUnlimited) != kUnlimited;
  if (sessions == 0 || now >= light_until_) return;
  if (!was_limited || now >= probed_at_ + kProbeInterval) {
    probed_at_ = now;
    previous_fastest_ = std::exchange(fastest_, Duration::max());
  }
  fastest_ = std::min(fastest_, feedback.commit_time.value_or(fastest_));
  const Duration fastest = std::min(fastest_, previous_fastest_);
  if (now < probed_at_ + kProbeTime || fastest == Duration::max()) {
    window_ = kMinWindow;
    return;
  }
  const double needed = static_cast<double>(total) * (kCommitsInFlight * fastest / period);
  window_ = std::max(kMinWindow,
                     static_cast<std::uint64_t>(std::max(needed, kMinTotalWindow)) / sessions);
}

}  // namespace segue::router
