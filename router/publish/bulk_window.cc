#include "router/publish/bulk_window.h"

#include <algorithm>
#include <chrono>
#include <utility>

namespace segue::router {

namespace {

constexpr double kBulkBytesPerSecond = 5 << 20;
constexpr Duration kLightPublisherTimeout = std::chrono::seconds(1);
// A node writes one group commit while it collects the next. With this many commit times in flight,
// it spends at most a quarter of its time on the fixed cost of commits.
constexpr int kCommitsInFlight = 8;
constexpr double kMinTotalWindow = 512 << 10;
constexpr std::uint64_t kMinWindow = 128 << 10;

}  // namespace

void BulkWindow::update(std::span<const std::uint64_t> published, Duration commit_time,
                        TimePoint now) {
  const std::chrono::duration<double> period = now - std::exchange(updated_at_, now);
  if (period.count() <= 0) return;
  bulk_bytes_ = static_cast<std::uint64_t>(kBulkBytesPerSecond * period.count());
  std::uint64_t total = 0;
  std::uint64_t sessions = 0;
  for (const std::uint64_t bytes : published) {
    if (bytes > bulk_bytes_) {
      total += bytes;
      ++sessions;
    } else if (bytes > 0 && published.size() > 1) {
      light_until_ = now + kLightPublisherTimeout;
    }
  }
  window_ = kUnlimited;
  if (sessions == 0 || now >= light_until_) return;
  const double needed = static_cast<double>(total) * (kCommitsInFlight * commit_time / period);
  window_ = std::max(kMinWindow,
                     static_cast<std::uint64_t>(std::max(needed, kMinTotalWindow)) / sessions);
}

}  // namespace segue::router
