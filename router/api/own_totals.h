#pragma once

#include <chrono>
#include <cstdint>
#include <map>
#include <memory>
#include <mutex>
#include <string>

#include "router/api/call.h"

namespace segue::router::api {

/// Returns true if the user may see the counts of all virtual hosts.
inline bool may_monitor(const Call& call) {
  return has_role(call.session.account(), kMonitoringTag);
}

/// Keeps the sums over each virtual host's queues for a short time, because counting them describes
/// every queue. All users of the API who may enter a virtual host see the same queues in it, so
/// they share its sums. Thread-safe.
class VhostTotals {
 public:
  static constexpr std::chrono::seconds kMaxAge{30};

  struct Sums {
    std::map<std::string, v1::NodeDescription> nodes;
    std::map<std::uint32_t, std::uint32_t> queues_by_shard;
    std::uint64_t declared_queues = 0;  // VhostDescription.queues at that time
    std::chrono::steady_clock::time_point counted_at;
  };

  /// Returns the sums of a virtual host that the router has just listed for the user. Counts them
  /// again if they are older than `max_age`, or if the number of queues has changed by over a
  /// tenth.
  Result<std::shared_ptr<const Sums>> of(ApiSession& session, const v1::VhostDescription& vhost,
                                         std::chrono::microseconds max_age);
  void erase_expired();

 private:
  std::mutex mutex_;  // all workers use `sums_`
  std::map<std::string, std::shared_ptr<const Sums>> sums_;
};

/// Replaces the counts and rates in `status` with those of the user's virtual hosts and
/// connections, unless the user may monitor. The more queues the user has, the older
/// their counts may be.
Status keep_own_totals(Call& call, v1::ClusterStatusOk& status);

/// Adds the counters and rates of `part` to `sum`.
void add_traffic(const v1::Traffic& part, v1::Traffic& sum);

}  // namespace segue::router::api
