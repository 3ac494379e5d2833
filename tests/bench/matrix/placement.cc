#include "tests/bench/matrix/placement.h"

#include <algorithm>
#include <map>
#include <thread>

#include "common/base/sharding.h"
#include "common/monitoring/cluster_health.h"
#include "tests/bench/matrix/bench_client.h"

namespace segue::bench {

Result<v1::ClusterStatusOk> wait_until_settled(client::Connection& connection) {
  const auto deadline = std::chrono::steady_clock::now() + kStepTimeout;
  while (std::chrono::steady_clock::now() < deadline) {
    const auto cluster = cluster_status(connection.admin());
    if (!cluster) return failed("status", cluster.error());
    bool settled = cluster->catalog_available() && !cluster->shards().empty() &&
                   std::ranges::all_of(cluster->nodes(), &v1::NodeDescription::connected);
    for (const v1::ShardDescription& shard : cluster->shards()) {
      if (!shard.placement().move_failure().empty())
        return Status(Code::kInternalError, shard.placement().move_failure());
      settled = settled && shard.available() && !is_moving(shard);
    }
    if (settled) return *cluster;
    std::this_thread::sleep_for(std::chrono::milliseconds(10));
  }
  return Status(Code::kTimeout, "a shard is still moving or unavailable");
}

Result<v1::ClusterStatusOk> change_and_wait(client::Connection& connection,
                                            const v1::ClusterChange& change) {
  const auto moves = change_cluster(connection.admin(), change);
  if (!moves) return failed("change the cluster", moves.error());
  return wait_until_settled(connection);
}

std::string queue_on_shard(const v1::ClusterStatusOk& cluster, std::uint32_t shard,
                           const std::string& prefix) {
  const auto shards = static_cast<std::uint16_t>(cluster.shards().size());
  for (int number = 0;; ++number) {
    std::string name = prefix + std::to_string(number);
    if (shard_of("/", name, shards).value == shard) return name;
  }
}

std::vector<std::string> queue_on_each_node(const v1::ClusterStatusOk& cluster) {
  std::map<std::string, std::uint32_t> highest;
  for (const v1::ShardDescription& shard : cluster.shards()) highest[shard.node()] = shard.shard();
  std::vector<std::string> names;
  names.reserve(highest.size());
  for (const auto& [node, shard] : highest)
    names.push_back(queue_on_shard(cluster, shard, "load-"));
  return names;
}

}  // namespace segue::bench
