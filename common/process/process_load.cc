#include "common/process/process_load.h"

#include <sys/resource.h>

#include <algorithm>
#include <chrono>
#include <ctime>
#include <ratio>
#include <utility>

#include "common/process/cgroup.h"

namespace segue {
namespace {

// A container's quota can change while it runs.
constexpr Duration kQuotaLifetime = std::chrono::seconds(5);
// Threads may poll under a larger quota, so their CPU time would overstate the load.
constexpr double kMaxLimitingQuota = 2;

Duration process_cpu_time() {
  return std::chrono::duration<std::clock_t, std::ratio<1, CLOCKS_PER_SEC>>(std::clock());
}

std::int64_t sleeps_of_this_thread() {
  rusage usage{};
  getrusage(RUSAGE_THREAD, &usage);
  return usage.ru_nvcsw;
}

}  // namespace

ProcessLoad ProcessLoadGauge::take(TimePoint now) {
  if (now >= quota_expires_) {
    quota_expires_ = now + kQuotaLifetime;
    quota_ = cgroup_cpu_limit();
  }
  const Duration cpu_total = process_cpu_time();
  const Duration cpu_used = cpu_total - std::exchange(cpu_time_, cpu_total);
  const std::int64_t sleeps_total = sleeps_of_this_thread();
  const std::int64_t sleeps = sleeps_total - std::exchange(sleeps_, sleeps_total);
  const Duration idle = std::exchange(idle_, {});
  const std::chrono::duration<double> length = now - std::exchange(taken_at_, now).value_or(now);
  if (length.count() <= 0) return {};
  ProcessLoad load{.share = 1 - idle / length,
                   .wakeups = static_cast<double>(sleeps) / length.count()};
  // A quota stops the loop only once it is used up, and often while the loop waits for another
  // thread. The loop's own share would therefore stay low until the process is saturated.
  if (quota_ && *quota_ < kMaxLimitingQuota) {
    load.share = std::max(load.share, cpu_used / length / *quota_);
    load.cpu_quota = *quota_;
  }
  load.share = std::clamp(load.share, 0.0, 1.0);
  return load;
}

}  // namespace segue
