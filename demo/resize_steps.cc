#include "demo/resize_steps.h"

#include <fmt/format.h>

#include <map>

#include "client/cli/admin/cluster_report.h"
#include "client/cli/admin/layout_change.h"
#include "client/cli/terminal/exit_codes.h"

namespace segue::demo {

namespace {

// Returns text such as "n1 11, n2 11, n3 10".
std::string shards_per_node(const client::ClusterDescription& cluster) {
  std::map<std::string, int> counts;
  for (const client::NodeDescription& node : cluster.nodes) counts[node.id] = 0;
  for (const client::ShardDescription& shard : cluster.shards) ++counts[shard.node];
  std::string text;
  for (const auto& [node, count] : counts) {
    text += fmt::format("{}{} {}", text.empty() ? "" : ", ", node, count);
  }
  return text;
}

}  // namespace

bool ResizeSteps::add_nodes(std::uint32_t count) {
  const auto endpoints = cluster_.start_new_nodes(count);
  if (!succeeded(endpoints.status()) || !request({.add = *endpoints})) return false;
  runner_.print_step(fmt::format("growing to {} nodes", cluster_.node_ids().size()));
  return wait_until_settled("the new nodes to connect");
}

bool ResizeSteps::move_with_kill(std::uint32_t shard, const std::string& target) {
  // The tiny rate limit ensures that the move is still running when the source is killed.
  if (!request({.move = {{shard, target}}, .bytes_per_second = 1})) return false;
  std::string source;
  const auto is_copying = [&] {
    const auto status = connection_.admin().shard_status();
    if (!status) return false;
    const client::ShardDescription& moving = status->shards.at(shard);
    source = moving.node;
    return moving.report && moving.report->phase == client::ShardReport::Phase::kCopying;
  };
  if (!runner_.wait_until("the move to start", is_copying)) return false;
  if (!succeeded(cluster_.kill(source))) return false;
  runner_.print_step(
      fmt::format("SIGKILL for node {} while it moves shard {} to {}", source, shard, target));
  if (!succeeded(cluster_.start_again(source)) ||
      !runner_.wait_until("the move to resume", is_copying)) {
    return false;
  }
  runner_.print_step(fmt::format("node {} has restarted and resumed the move", source));
  return request({.move = {{shard, target}}, .bytes_per_second = 0}) &&
         wait_until_settled("the move to finish");
}

bool ResizeSteps::rebalance() {
  runner_.print_step("rebalancing");
  return request({.rebalance = true}) && wait_until_settled("the rebalance");
}

bool ResizeSteps::remove_nodes(const std::vector<std::string>& ids) {
  const std::size_t remaining = cluster_.node_ids().size() - ids.size();
  runner_.print_step(fmt::format("draining {}", fmt::join(ids, ", ")));
  if (!request({.drain = ids}) || !wait_until_settled("the drain") || !request({.remove = ids}) ||
      !runner_.wait_until("the removed nodes to exit",
                          [&] { return cluster_.node_ids().size() == remaining; })) {
    return false;
  }
  runner_.print_step(fmt::format("removed the drained nodes; {} nodes remain", remaining));
  return true;
}

bool ResizeSteps::succeeded(const Status& status) {
  return status.is_ok() || runner_.give_up(cli::kExitRefused, status.message());
}

bool ResizeSteps::request(const client::ClusterChange& change) {
  connection_.admin().set_timeout(std::chrono::seconds(20));
  std::string refusal;
  const auto is_decided = [&] {
    const auto moves = connection_.admin().change_cluster(change);
    refusal = moves ? "" : moves.error().to_string();
    return moves || (moves.error().code != client::ErrorCode::kShardUnavailable &&
                     moves.error().code != client::ErrorCode::kCatalogUnavailable);
  };
  if (!runner_.wait_until("the cluster to accept a change", is_decided)) return false;
  return refusal.empty() ||
         runner_.give_up(cli::kExitRefused, "cannot change the cluster: " + refusal);
}

bool ResizeSteps::wait_until_settled(const std::string& waiting_for) {
  client::ClusterDescription latest;
  const auto is_settled = [&] {
    const auto status = connection_.admin().cluster_status();
    if (!status) return false;
    latest = *status;
    return cli::healthy(latest) && !cli::layout_is_changing(latest);
  };
  if (!runner_.wait_until(waiting_for, is_settled)) return false;
  for (const client::ShardDescription& shard : latest.shards) {
    if (shard.move_failure.empty()) continue;
    return runner_.give_up(cli::kExitRefused, "a move failed: " + shard.move_failure);
  }
  runner_.print_step(fmt::format("shards per node: {}; {} leads the catalog",
                                 shards_per_node(latest), latest.catalog_leader));
  return true;
}

}  // namespace segue::demo
