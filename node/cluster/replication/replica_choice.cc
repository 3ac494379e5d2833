#include "node/cluster/replication/replica_choice.h"

#include <algorithm>
#include <utility>

#include "common/rules/refusing_nodes.h"

namespace segue::node {

std::vector<std::string> kept_replicas(const v1::ShardPlacement& placement) {
  const auto& nodes =
      placement.has_move() ? placement.move().replicas() : placement.kept_replicas();
  return {nodes.begin(), nodes.end()};
}

std::vector<std::string> choose_replicas(const ReplicaLayout& layout,
                                         const std::map<std::string, ReplicaCandidate>& candidates,
                                         const ReplicaNeeds& needs) {
  using Candidate = std::pair<const std::string, ReplicaCandidate>;
  std::vector<std::string> wanted;
  // Adds nodes for which `suits` is true, until `counts` is true for `goal` of the wanted nodes.
  const auto add = [&](std::uint32_t goal, const auto& counts, const auto& suits) {
    NodeZones zones;
    std::uint32_t present = 0;
    for (const std::string& id : wanted) present += counts(*candidates.find(id)) ? 1 : 0;
    if (present >= goal) return;
    for (const Candidate& node : candidates) {
      if (!std::ranges::contains(wanted, node.first) && suits(node))
        zones[node.first] = node.second.zone;
    }
    for (std::string& id :
         layout.choose(needs.shard, zones, needs.home, goal - present, needs.kept))
      wanted.push_back(std::move(id));
  };
  const auto any = [](const Candidate&) { return true; };
  const auto has_copy = [](const Candidate& node) { return node.second.has_copy; };
  const auto is_reachable = [](const Candidate& node) { return !node.second.is_unreachable; };
  const auto is_usable = [](const Candidate& node) { return node.second.is_usable(); };
  const auto can_stay = [](const Candidate& node) {
    return node.second.has_copy && !node.second.is_overdue;
  };
  const auto is_good = [&](const Candidate& node) {
    return has_copy(node) ? can_stay(node) : needs.is_welcome(node.first);
  };

  add(needs.factor, any, any);
  if (!std::ranges::all_of(wanted,
                           [&](const auto& id) { return can_stay(*candidates.find(id)); })) {
    wanted.clear();
    add(needs.factor, any, is_good);
    // A full node keeps its replica, rather than pass it to a node that it would fill too.
    add(needs.factor, any, has_copy);
    add(needs.factor, any, any);
  }

  // Prefer the substitutes that the shard already has, so that it is not copied a second time.
  add(needs.min_in_sync, is_usable,
      [&](const Candidate& node) { return is_usable(node) && has_copy(node); });
  add(needs.min_in_sync, is_usable,
      [&](const Candidate& node) { return is_usable(node) && is_good(node); });
  // A shard with too few reachable replicas cannot even be drained, so any node is better than
  // none.
  add(needs.min_in_sync, is_reachable, is_reachable);
  return wanted;
}

bool has_room_for_copy(const v1::NodeState& node, std::uint64_t shard_bytes) {
  const std::uint64_t reserve = 2 * node.capacity().free_disk_limit_bytes();
  return !refuses_publishes(node) &&
         node.disk_free_bytes() > reserve + shard_bytes + shard_bytes / 4;
}

}  // namespace segue::node
