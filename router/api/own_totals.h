#pragma once

#include "router/api/call.h"

namespace segue::router::api {

/// Returns true if the user may see the counts of all virtual hosts.
inline bool may_monitor(const Call& call) {
  return has_role(call.session.account(), kMonitoringTag);
}

/// Replaces the counts and rates in `status` with those of the user's virtual hosts and
/// connections, unless the user may monitor. This queries each queue of those virtual hosts.
Status keep_own_totals(Call& call, v1::ClusterStatusOk& status);

/// Adds the counters and rates of `part` to `sum`.
void add_traffic(const v1::Traffic& part, v1::Traffic& sum);

}  // namespace segue::router::api
