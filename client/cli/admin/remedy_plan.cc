#include "client/cli/admin/remedy_plan.h"

#include <fmt/core.h>

#include <algorithm>
#include <set>
#include <utility>

#include "client/cli/terminal/table_output.h"
#include "common/catalog/cluster_health.h"

namespace segue::cli {

namespace {

client::Error unsafe_remedy(std::string text) {
  return {client::ErrorCode::kPreconditionFailed, {}, std::move(text)};
}

client::Error unknown_member(const std::string& node) {
  return unsafe_remedy(fmt::format("node {} is not a member of the cluster; see `segue node list`",
                                   printable(node)));
}

/// Checks the precondition of both remedies. All shards change their mode together.
client::Status check_uses_etcd(const v1::ClusterStatusOk& cluster) {
  if (cluster.catalog_index() == 0 && nodes_are_empty(cluster))
    return unsafe_remedy(std::string(kEmptyNodesProblem));
  if (std::ranges::all_of(cluster.shards(), has_replicas)) return {};
  return unsafe_remedy("the cluster is not replicated");
}

/// One node's copy of a replicated shard.
struct ShardCopy {
  std::string node;
  bool in_sync = false;
  const v1::ReplicaReport* report = nullptr;  // null if the node did not answer

  bool usable() const {
    return report != nullptr && report->role() != v1::ReplicaReport::ROLE_NONE;
  }
};

/// Returns the replicas in the newest record, followed by the copies that it does not list.
std::vector<ShardCopy> all_copies(const v1::ShardDescription& shard) {
  std::vector<ShardCopy> copies;
  for (const v1::ReplicaSet::Replica& replica : newest_replica_set(shard).replicas()) {
    copies.push_back({replica.node(), replica.in_sync()});
  }
  for (const v1::ReplicaReport& report : shard.replicas()) {
    auto copy = std::ranges::find(copies, report.node(), &ShardCopy::node);
    if (copy == copies.end()) copy = copies.insert(copy, ShardCopy{report.node()});
    copy->report = &report;
  }
  return copies;
}

Table copy_table(const std::vector<ShardCopy>& copies, std::int64_t now_ms) {
  constexpr auto kRight = Table::Align::kRight;
  Table table({{"NODE"},
               {"IN SYNC"},
               {"COPY"},
               {"EPOCH", kRight},
               {"LAST ENTRY", kRight},
               {"COMMITTED", kRight},
               {"LAST MESSAGE"}});
  for (const ShardCopy& copy : copies) {
    const char* in_sync = copy.in_sync ? "yes" : "no";
    if (!copy.usable()) {
      table.add(
          {copy.node, in_sync, copy.report != nullptr ? "none" : "no answer", "-", "-", "-", "-"});
      continue;
    }
    const v1::ReplicaReport& report = *copy.report;
    const std::int64_t last_message_ms = report.last_message_ms();
    const auto age =
        static_cast<std::uint64_t>(std::max<std::int64_t>(0, now_ms - last_message_ms));
    table.add({copy.node, in_sync, "usable", grouped(report.last_epoch()),
               grouped(report.last_index()), grouped(report.committed()),
               last_message_ms == 0 ? "-" : human_duration(age) + " ago"});
  }
  return table;
}

bool has_longer_log(const ShardCopy& a, const ShardCopy& b) {
  if (!a.usable() || !b.usable()) return a.usable();
  return std::pair(a.report->last_epoch(), a.report->last_index()) >
         std::pair(b.report->last_epoch(), b.report->last_index());
}

}  // namespace

client::Status check_forced_leader(const v1::ClusterStatusOk& cluster, std::uint32_t shard,
                                   const std::string& node) {
  if (std::cmp_greater_equal(shard, cluster.shards_size())) {
    return unsafe_remedy(fmt::format("there is no shard {}; the cluster has {}, numbered from 0",
                                     shard, counted(cluster.shards().size(), "shard")));
  }
  if (auto checked = check_uses_etcd(cluster); !checked) return checked;
  const v1::ShardDescription& described = cluster.shards()[shard];
  if (described.available()) {
    return unsafe_remedy(
        fmt::format("shard {} is served by node {}; use `segue shard move` to change its leader",
                    shard, described.node()));
  }
  const v1::NodeDescription* target = find_node(cluster, node);
  if (target == nullptr) return unknown_member(node);
  if (!target->connected()) {
    return unsafe_remedy(fmt::format("node {} is down; start it, or choose another node", node));
  }
  if (target->etcd_problem().empty()) return {};
  return unsafe_remedy(
      fmt::format("node {} cannot use etcd, so fix that first: {}", node, target->etcd_problem()));
}

std::string forced_leader_text(const v1::ShardDescription& shard, const std::string& node,
                               std::int64_t now_ms) {
  const auto copies = all_copies(shard);
  const auto found = std::ranges::find(copies, node, &ShardCopy::node);
  const auto chosen = found == copies.end() ? ShardCopy{node} : *found;
  std::string out = fmt::format("Shard {} is not served{}{}\n\n{}\n", shard.shard(),
                                shard.problem().empty() ? "." : ": ", printable(shard.problem()),
                                copy_table(copies, now_ms).text());
  if (shard.problem().empty() &&
      std::ranges::any_of(copies, [](const auto& copy) { return copy.in_sync && copy.usable(); })) {
    out +=
        "No replica reports a problem, so a failover may be under way, or only the router may be "
        "cut off from the leader.\n";
  }
  const std::string name = printable(node);
  if (!chosen.usable()) {
    out += fmt::format(
        "Node {} has no copy, so the shard starts EMPTY. All messages in its {} are lost.\n", name,
        counted(shard.queues(), "queue"));
  } else if (chosen.in_sync) {
    out += fmt::format(
        "Node {} was in sync. Confirmed messages are lost only if its disk has lost "
        "data, or if the table is out of date.\n",
        name);
  } else {
    out += fmt::format(
        "Node {} is NOT in sync. Messages confirmed after its last entry are lost, and "
        "messages acknowledged since then are delivered again.\n",
        name);
  }
  if (shard.shard() == 0) {
    out +=
        "Shard 0 also stores the catalog, so recent changes to queues, bindings and users may be "
        "lost. Restart the routers afterwards. A node that has those changes can only return "
        "with an empty data directory.\n";
  }
  const auto longest = std::ranges::min_element(copies, has_longer_log);
  if (longest != copies.end() && has_longer_log(*longest, chosen)) {
    out += fmt::format("Node {} has more of the log, and is the better choice.\n",
                       printable(longest->node));
  }
  return out + "All other copies are discarded, including those on nodes that return later.\n";
}

v1::Request RecoveryPlan::request() const {
  v1::Request result;
  result.mutable_override_placement()->set_node(node);
  result.mutable_override_placement()->mutable_restore()->Add(records.begin(), records.end());
  return result;
}

client::Result<RecoveryPlan> plan_recovery(const v1::ClusterStatusOk& cluster,
                                           const std::vector<std::string>& lost) {
  for (const std::string& node : lost) {
    if (find_node(cluster, node) == nullptr) return unknown_member(node);
  }
  if (const auto checked = check_uses_etcd(cluster); !checked) return checked.error();
  RecoveryPlan plan;
  std::set<std::string> answered;
  for (const v1::ShardDescription& shard : cluster.shards()) {
    const v1::ReplicaSet& record = newest_replica_set(shard);
    if (record.version() > 0) plan.records.push_back(record);
    for (const v1::ReplicaReport& report : shard.replicas()) answered.insert(report.node());
  }
  for (const std::string& node : lost) {
    if (!find_node(cluster, node)->connected() && !answered.contains(node)) continue;
    return unsafe_remedy(
        fmt::format("node {0} is running, so it is not lost; omit --lost {0}", node));
  }
  if (std::ranges::any_of(cluster.nodes(), &v1::NodeDescription::connected) &&
      std::ranges::all_of(cluster.nodes(),
                          [](const auto& node) { return node.etcd_problem().empty(); })) {
    return RecoveryPlan{};
  }
  for (const v1::NodeDescription& node : cluster.nodes()) {
    // A node without replicas has nothing to report.
    if (node.connected() &&
        (answered.contains(node.id()) || replicas_on(cluster, node.id()) == 0)) {
      if (plan.node.empty()) plan.node = node.id();
    } else if (std::ranges::count(lost, node.id()) == 0) {
      return unsafe_remedy(
          fmt::format("node {0} did not answer, and may know newer records; start "
                      "it, or add --lost {0} if its data is gone for good",
                      node.id()));
    }
  }
  if (plan.node.empty()) return unsafe_remedy("no node is running; start one");
  if (plan.records.empty()) return unsafe_remedy("no shard has had a record in etcd yet");
  return plan;
}

}  // namespace segue::cli
