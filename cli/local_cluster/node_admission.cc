#include "cli/local_cluster/node_admission.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>

#include "cli/admin/cluster_report.h"
#include "cli/local_cluster/cluster_readiness.h"
#include "client/operator_calls.h"
#include "common/monitoring/cluster_health.h"

namespace segue::cli {

namespace {

bool are_connected(const v1::ClusterStatusOk& cluster, const std::vector<std::string>& ids) {
  return std::ranges::all_of(ids, [&](const std::string& id) {
    const v1::NodeDescription* node = find_node(cluster, id);
    return node != nullptr && node->connected();
  });
}

}  // namespace

Status admit_nodes(Console& console, const ClusterConfig& config,
                   const std::vector<std::string>& ids, std::chrono::milliseconds timeout) {
  if (ids.empty()) return Status::ok();
  const auto failed = [&](const std::string& reason) {
    return Status(Code::kPreconditionFailed,
                  fmt::format("cannot add {}: {}; check the logs, and retry with `segue node add`",
                              fmt::join(ids, ", "), reason));
  };
  auto connection =
      connect_to_local_router(config.routers.front().endpoint, config.security.router_key_file);
  if (!connection) return failed(connection.error().to_string());
  client::Admin& admin = connection->admin();
  admin.set_timeout(timeout);
  v1::ClusterChange change;
  for (const std::string& id : ids) client::add_node(change, id, config.find_node(id)->endpoint);
  const SystemClock clock;
  const TimePoint deadline = clock.now() + timeout;
  auto cluster = cluster_status(admin);
  for (; !cluster || !are_connected(*cluster, ids); cluster = cluster_status(admin)) {
    if (console.stop_requested() || clock.now() >= deadline) return failed("not connected yet");
    console.wait_readable(-1, 50);
    // Retry while a new node or the catalog leader is still starting.
    const auto added = change_cluster(admin, change);
    if (!added && added.error().code != client::ErrorCode::kShardUnavailable &&
        added.error().code != client::ErrorCode::kCatalogUnavailable) {
      return failed(added.error().to_string());
    }
  }
  console.note(fmt::format("segue: added {}; {}", fmt::join(ids, ", "), filling_advice(*cluster)));
  return Status::ok();
}

}  // namespace segue::cli
