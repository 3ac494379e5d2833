#include "router/nodes/shard_leaders.h"

#include "common/catalog/replica_sets.h"

namespace segue::router {

void ShardLeaders::raise(ShardId shard, const std::string& node, std::uint64_t epoch) {
  Leader& leader = replicated_[shard];
  if (leader.node.empty() || epoch > leader.epoch) leader = {node, epoch};
}

void ShardLeaders::on_node_state(const Node& node) {
  auto& notices = notices_[node.id];
  notices.clear();
  for (const v1::ShardNotice& announced : node.state.shards()) {
    if (announced.shard() >= kMaxShards) continue;
    const ShardId shard(static_cast<std::uint16_t>(announced.shard()));
    notices[shard] = announced;
    if (announced.leads()) raise(shard, node.id, announced.epoch());
  }
}

void ShardLeaders::on_catalog_changed() {
  for (const v1::ShardPlacement& placement : catalog_.placements()) {
    if (!is_replicated(placement)) continue;
    raise(ShardId(static_cast<std::uint16_t>(placement.shard())), placement.node(),
          placement.epoch());
  }
}

ShardLeaders::Leader ShardLeaders::of(ShardId shard) const {
  const v1::ShardPlacement& placement = catalog_.placement(shard);
  const auto found = replicated_.find(shard);
  if (found != replicated_.end() && found->second.epoch >= placement.epoch()) return found->second;
  return {placement.node(), placement.epoch()};
}

bool ShardLeaders::can_fail_over(ShardId shard) const {
  return replicated_.contains(shard);
}

const v1::ShardNotice* ShardLeaders::notice(const Node* node, ShardId shard) const {
  if (node == nullptr || !node->up) return nullptr;
  const auto notices = notices_.find(node->id);
  if (notices == notices_.end()) return nullptr;
  const auto found = notices->second.find(shard);
  return found == notices->second.end() ? nullptr : &found->second;
}

const v1::ShardNotice* ShardLeaders::leader_notice(ShardId shard) const {
  const v1::ShardNotice* found = notice(nodes_.find(of(shard).node), shard);
  return found != nullptr && found->leads() ? found : nullptr;
}

bool ShardLeaders::is_available(ShardId shard) const {
  if (const v1::ShardNotice* claim = leader_notice(shard)) return claim->problem().empty();
  const Node* node = nodes_.find(of(shard).node);
  if (node == nullptr || !node->up) return false;
  // The leader of a converted shard announces nothing until the shard has a record in etcd. It
  // serves its single copy meanwhile, so the shard is available.
  const v1::ShardPlacement& placement = catalog_.placement(shard);
  switch (placement.mode()) {
    case v1::ShardPlacement::MODE_SINGLE:
      return true;
    case v1::ShardPlacement::MODE_CONVERTED:
      return !placement.has_replica_set() && problem(shard).empty();
    default:
      return false;
  }
}

std::string ShardLeaders::problem(ShardId shard) const {
  // Prefer the leader's report. A follower that is cut off reports a missing leader even though the
  // shard is served.
  if (const v1::ShardNotice* claim = leader_notice(shard)) return claim->problem();
  const v1::ShardNotice* newest = nullptr;
  for (const auto& [id, node] : nodes_.all()) {
    const v1::ShardNotice* found = notice(node.get(), shard);
    if (found == nullptr || found->problem().empty()) continue;
    if (newest == nullptr || found->epoch() > newest->epoch()) newest = found;
  }
  if (newest != nullptr) return newest->problem();
  return catalog_.placement(shard).mode() == v1::ShardPlacement::MODE_NEW && !can_fail_over(shard)
             ? "replication starts when every node is running and has reached etcd"
             : "";
}

bool ShardLeaders::claims(const Node& node, ShardId shard) const {
  const v1::ShardNotice* found = notice(&node, shard);
  return found != nullptr && found->leads();
}

}  // namespace segue::router
