#include "client/link/reconnect_policy.h"

#include <algorithm>
#include <random>

#include "common/base/check.h"

namespace segue::client {

namespace {

constexpr std::size_t kMaxDoublings = 20;
constexpr std::size_t kMaxTimeoutFactor = 4;
constexpr Duration kStableSessionUptime = std::chrono::seconds(1);

}  // namespace

ReconnectPolicy::ReconnectPolicy(std::vector<std::string> routers, const Options& options,
                                 Random& random)
    : routers_(std::move(routers)), options_(options), random_(random) {
  SEGUE_CHECK(!routers_.empty());
  if (options_.shuffle) std::ranges::shuffle(routers_, std::mt19937_64(random_.next_u64()));
}

ReconnectPolicy::Attempt ReconnectPolicy::next(TimePoint now) {
  if (tried_ == routers_.size()) {
    tried_ = 0;
    ++rounds_;
    backoff_due_ = true;
  }
  Attempt attempt{
      routers_[at_], now,
      options_.attempt_timeout * static_cast<int>(std::min(rounds_ + 1, kMaxTimeoutFactor))};
  if (backoff_due_) attempt.start += backoff();
  backoff_due_ = false;
  at_ = (at_ + 1) % routers_.size();
  ++tried_;
  return attempt;
}

Duration ReconnectPolicy::backoff() {
  Duration longest = options_.min_backoff;
  for (std::size_t i = 1; i < std::min(rounds_, kMaxDoublings); ++i) {
    longest = std::min(longest * 2, options_.max_backoff);
  }
  // Apply jitter: pick between 50 % and 100 % of the backoff.
  const auto half = static_cast<std::uint64_t>(std::max<Duration::rep>(longest.count() / 2, 1));
  return Duration(static_cast<Duration::rep>(half + random_.below(half + 1)));
}

void ReconnectPolicy::session_ended(Duration uptime) {
  at_ = (at_ + routers_.size() - 1) % routers_.size();
  tried_ = 0;
  rounds_ = uptime >= kStableSessionUptime ? 0 : rounds_ + 1;
  backoff_due_ = true;
}

}  // namespace segue::client
