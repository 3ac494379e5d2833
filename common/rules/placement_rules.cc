#include "common/rules/placement_rules.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstdint>
#include <functional>
#include <map>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "common/catalog/replica_sets.h"
#include "common/rules/member_rules.h"
#include "common/rules/move_planner.h"
#include "common/text/number_format.h"
#include "common/text/shell_words.h"

namespace segue {
namespace {

constexpr const char* kNoReceivers = "all nodes that could receive shards are down; start one";

Status check_shard_exists(const CatalogState& state, std::uint32_t shard) {
  if (shard < state.shard_count()) return {};
  return Status(Code::kNotFound,
                fmt::format("there is no shard {}; the cluster has {}, numbered from 0", shard,
                            counted(state.shard_count(), "shard")));
}

Status check_accepts_shards(const MemberMap& members, const std::string& node) {
  SEGUE_RETURN_IF_ERROR(check_is_member(members, node));
  if (members.at(node).state() == v1::NodeMember::STATE_ACTIVE) return {};
  return Status(Code::kPreconditionFailed,
                fmt::format("node {0} is draining and accepts no shards; choose another node, or "
                            "run `segue node drain {1}`",
                            node, shell_operand(node, "--cancel")));
}

/// Returns true if `wanted` keeps the leader, or promotes the copy that the running move has made.
bool is_valid_succession(const v1::ShardPlacement& current, const v1::ShardPlacement& wanted) {
  if (wanted.node() == current.node()) return wanted.epoch() >= current.epoch();
  return wanted.node() == current.move().target() && wanted.copy() == current.move().copy() &&
         wanted.copy() != 0 && wanted.epoch() == current.epoch() + 1;
}

using Placements = std::vector<v1::ShardPlacement>;

/// Returns the placement records, including those of the shards that `operation` adds. Each new
/// shard goes to the running node that has the fewest.
Result<Placements> placements_after(const CatalogState& state, const MemberMap& members,
                                    const v1::ChangeClusterOp& operation,
                                    const RefusingNodes& refusing) {
  Placements placements = state.placements();
  const std::uint32_t count = operation.change().shard_count();
  if (count == 0 || count == state.shard_count()) return placements;
  if (count < state.shard_count() || count > kMaxShards) {
    return Status(
        Code::kPreconditionFailed,
        fmt::format("the cluster has {}, and shards cannot be removed; specify a number "
                    "from {} to {}",
                    counted(state.shard_count(), "shard"), state.shard_count(), kMaxShards));
  }
  std::vector<std::string> running;
  for (const auto& [node, reports] : operation.reports()) {
    if (check_accepts_shards(members, node)) running.push_back(node);
  }
  avoid_if_possible(running, [&](const std::string& node) { return refusing.contains(node); });
  std::map<std::string, std::uint32_t> loads;
  for (const std::string& node : running) {
    loads[node] = static_cast<std::uint32_t>(std::ranges::count(placements, node, home_node));
  }
  if (loads.empty()) return Status(Code::kShardUnavailable, kNoReceivers);
  const v1::ShardPlacement& catalog_shard = state.placement(kCatalogShard);
  while (placements.size() < count) {
    auto& [node, load] =
        *std::min_element(loads.begin(), loads.end(),
                          [](const auto& a, const auto& b) { return a.second < b.second; });
    ++load;
    v1::ShardPlacement added;
    added.set_shard(static_cast<std::uint32_t>(placements.size()));
    added.set_node(node);
    added.set_mode(is_replicated(catalog_shard) ? v1::ShardPlacement::MODE_REPLICATED
                                                : catalog_shard.mode());
    if (is_replicated(catalog_shard)) added.set_home(node);
    placements.push_back(std::move(added));
  }
  return placements;
}

std::vector<MovePlanner::Shard> shards_to_plan(const Placements& placements,
                                               const v1::ChangeClusterOp& operation) {
  std::vector<MovePlanner::Shard> shards;
  for (const v1::ShardPlacement& record : placements) {
    const std::string& home = home_node(record);
    shards.push_back({home, record.has_move() ? record.move().target() : home});
    for (const v1::ReplicaSet::Replica& replica : record.replica_set().replicas()) {
      shards.back().replicas.insert(replica.node());
    }
  }
  // Both nodes may report a shard that has just moved.
  for (const auto& [node, reports] : operation.reports()) {
    for (const v1::ShardReport& report : reports.shards()) {
      if (report.shard() >= shards.size()) continue;
      shards[report.shard()].bytes = std::max(shards[report.shard()].bytes, report.bytes());
    }
  }
  return shards;
}

/// Returns the free space of each node that can receive shards now.
std::map<std::string, std::uint64_t> receiving_nodes(const MemberMap& members,
                                                     const v1::ChangeClusterOp& operation) {
  std::map<std::string, std::uint64_t> nodes;
  // A new node cannot report yet. It checks its own space when a move starts.
  for (const v1::NodeMember& node : operation.change().add()) nodes[node.id()] = UINT64_MAX;
  for (const auto& [node, reports] : operation.reports()) nodes[node] = reports.available_bytes();
  std::erase_if(nodes,
                [&](const auto& node) { return !check_accepts_shards(members, node.first); });
  return nodes;
}

/// Turns one ClusterChange into placement records.
class PlacementChange {
 public:
  /// `members` and `placements` already include what the change adds. All arguments must outlive
  /// this object.
  PlacementChange(const CatalogState& state, const MemberMap& members, const Placements& placements,
                  const v1::ChangeClusterOp& operation, const RefusingNodes& refusing)
      : state_(state),
        members_(members),
        placements_(placements),
        operation_(operation),
        change_(operation.change()),
        refusing_(refusing),
        receivers_(receiving_nodes(members, operation)),
        planner_(shards_to_plan(placements, operation), receivers_,
                 state.exclusive_queue_shards()) {
    for (const auto& [node, reason] : refusing) planner_.avoid(node);
  }

  Status plan() {
    SEGUE_RETURN_IF_ERROR(cancel_moves());
    for (const v1::PlannedMove& move : change_.move()) {
      SEGUE_RETURN_IF_ERROR(move_shard(move.shard(), move.target()));
    }
    if (change_.rebalance() || !change_.drain().empty()) SEGUE_RETURN_IF_ERROR(drain());
    return change_.rebalance() ? rebalance() : Status();
  }

  /// Adds the changed records and the plan to `decision`.
  void write(CatalogDecision& decision) const {
    if (placements_.size() > state_.shard_count()) {
      v1::ClusterCreated& cluster = *decision.changes.emplace_back().mutable_cluster_created();
      cluster = state_.cluster_record();
      cluster.set_shard_count(change_.shard_count());
    }
    for (const v1::ShardPlacement& current : placements_) {
      const std::uint32_t shard = current.shard();
      if (shard >= state_.shard_count())
        *decision.changes.emplace_back().mutable_shard_assigned() = current;
      const auto& [source, destination, bytes, replicas] = planner_.shards()[shard];
      if (source == destination) {
        if (current.has_move()) replace(current, decision).clear_move();
        continue;
      }
      const bool is_new = destination != current.move().target();
      if (!is_new && !change_.rebalance() && !requested_.contains(shard)) continue;
      v1::PlannedMove& planned = *decision.plan.add_moves();
      planned.set_shard(shard);
      planned.set_source(source);
      planned.set_target(destination);
      planned.set_bytes(replicas.contains(destination) ? 0 : bytes);
      planned.set_bytes_per_second(rate_for(current));
      if (is_new || planned.bytes_per_second() != current.move().bytes_per_second()) {
        queue_move(planned, replace(current, decision));
      }
    }
  }

 private:
  static v1::ShardPlacement& replace(const v1::ShardPlacement& current, CatalogDecision& decision) {
    v1::ShardPlacement& record = *decision.changes.emplace_back().mutable_shard_assigned();
    record = current;
    record.set_version(current.version() + 1);
    return record;
  }

  static void queue_move(const v1::PlannedMove& planned, v1::ShardPlacement& record) {
    // A newer record lifts the source's seal, so it must also end any running attempt.
    record.clear_move();
    record.clear_move_failure();
    record.mutable_move()->set_target(planned.target());
    record.mutable_move()->set_bytes_per_second(planned.bytes_per_second());
  }

  std::uint64_t rate_for(const v1::ShardPlacement& current) const {
    if (change_.has_bytes_per_second()) return change_.bytes_per_second();
    return current.has_move() ? current.move().bytes_per_second()
                              : operation_.default_bytes_per_second();
  }

  static bool drains(const MemberMap& members, const std::string& node) {
    const auto found = members.find(node);
    return found != members.end() && found->second.state() == v1::NodeMember::STATE_DRAINING;
  }

  Status check_is_up(const std::string& node) const {
    if (receivers_.contains(node) || operation_.reports().contains(node)) return {};
    return Status(
        Code::kShardUnavailable,
        fmt::format("node {} is down, so shards cannot move to or from it; start it and try again",
                    node));
  }

  /// Checks that the shard's data can be reached. A replicated shard does not need its home.
  Status check_can_leave(std::uint32_t shard) const {
    const v1::ShardPlacement& record = state_.placements()[shard];
    return is_replicated(record) ? Status() : check_is_up(record.node());
  }

  /// Fails if `target` refuses publishes, unless every node that can receive shards does.
  Status check_accepts_publishes(std::uint32_t shard, const std::string& target) const {
    const auto refuses = [this](const auto& node) { return refusing_.contains(node.first); };
    if (!refusing_.contains(target) || std::ranges::all_of(receivers_, refuses)) return {};
    return Status(Code::kResourceError,
                  fmt::format("node {} refuses publishes ({}), so shard {} cannot move there; "
                              "choose another node, or try again when the alarm has ended",
                              target, refusing_.at(target), shard));
  }

  Status cancel_moves() {
    for (const std::uint32_t shard : change_.cancel_move()) {
      SEGUE_RETURN_IF_ERROR(check_shard_exists(state_, shard));
      planner_.assign(shard, home_node(state_.placements()[shard]));
    }
    for (const v1::ShardPlacement& record : state_.placements()) {
      const std::string& home = home_node(record);
      if (drains(state_.members(), home) && !drains(members_, home)) {
        planner_.assign(record.shard(), home);
      }
    }
    return {};
  }

  Status move_shard(std::uint32_t shard, const std::string& target) {
    SEGUE_RETURN_IF_ERROR(check_shard_exists(state_, shard));
    SEGUE_RETURN_IF_ERROR(check_accepts_shards(members_, target));
    const auto& [source, destination, bytes, replicas] = planner_.shards()[shard];
    const bool is_new = target != source && target != destination;
    if (is_new) {
      SEGUE_RETURN_IF_ERROR(check_can_leave(shard));
      SEGUE_RETURN_IF_ERROR(check_is_up(target));
    }
    if (!planner_.fits(shard, target)) {
      return Status(
          Code::kResourceError,
          fmt::format("node {} has no space for shard {}: it needs {}, and {} is available; free "
                      "disk space or choose another node",
                      target, shard, human_bytes(bytes), human_bytes(planner_.room_on(target))));
    }
    if (is_new) SEGUE_RETURN_IF_ERROR(check_accepts_publishes(shard, target));
    planner_.assign(shard, target);
    requested_.insert(shard);
    return {};
  }

  Status drain() {
    if (receivers_.empty()) return Status(Code::kShardUnavailable, kNoReceivers);
    // Placing the largest shards first spreads the bytes most evenly.
    std::multimap<std::uint64_t, std::uint32_t, std::greater<>> leaving;
    for (std::uint32_t shard = 0; shard < state_.shard_count(); ++shard) {
      const auto& [source, destination, bytes, replicas] = planner_.shards()[shard];
      if (std::ranges::count(change_.drain(), source) > 0) requested_.insert(shard);
      // Repeating a drain gives up on targets that have gone down since, or refuse publishes.
      const bool stuck = drains(members_, source) && requested_.contains(shard) &&
                         (!receivers_.contains(destination) || refusing_.contains(destination));
      if (!stuck && !drains(members_, destination)) continue;
      planner_.assign(shard, source);
      if (!drains(members_, source)) continue;
      Status up = check_can_leave(shard);
      if (!up && requested_.contains(shard)) return up;
      if (up) leaving.emplace(bytes, shard);
    }
    for (const auto& [bytes, shard] : leaving) {
      if (planner_.assign_anywhere(shard)) continue;
      return Status(
          Code::kResourceError,
          fmt::format("no running node has space for shard {} ({}); free disk space or add a node",
                      shard, human_bytes(bytes)));
    }
    return {};
  }

  Status rebalance() {
    for (const auto& [id, member] : members_) {
      if (member.state() == v1::NodeMember::STATE_ACTIVE) SEGUE_RETURN_IF_ERROR(check_is_up(id));
    }
    planner_.balance();
    return {};
  }

  const CatalogState& state_;
  const MemberMap& members_;
  const Placements& placements_;
  const v1::ChangeClusterOp& operation_;
  const v1::ClusterChange& change_;
  const RefusingNodes& refusing_;
  const std::map<std::string, std::uint64_t> receivers_;
  MovePlanner planner_;
  // The shards whose moves belong to this change even if they were queued earlier.
  std::set<std::uint32_t> requested_;
};

}  // namespace

Status decide_swap_placement(const CatalogState& state, const v1::ShardPlacement& wanted,
                             CatalogDecision& decision) {
  SEGUE_RETURN_IF_ERROR(check_shard_exists(state, wanted.shard()));
  const v1::ShardPlacement& current = state.placements()[wanted.shard()];
  if (current.mode() != v1::ShardPlacement::MODE_SINGLE) {
    return Status(
        Code::kPreconditionFailed,
        fmt::format("shard {} is replicated, so etcd decides its placement", wanted.shard()));
  }
  if (wanted.SerializeAsString() == current.SerializeAsString()) return {};
  if (wanted.version() != current.version() + 1) {
    return Status(
        Code::kPreconditionFailed,
        fmt::format("the placement of shard {} has version {}, which version {} cannot replace",
                    wanted.shard(), current.version(), wanted.version()));
  }
  if (!is_valid_succession(current, wanted)) {
    return Status(
        Code::kPreconditionFailed,
        fmt::format("only the target of a running move can take over shard {}, in epoch {}",
                    wanted.shard(), current.epoch() + 1));
  }
  if (wanted.has_move())
    SEGUE_RETURN_IF_ERROR(check_accepts_shards(state.members(), wanted.move().target()));
  *decision.changes.emplace_back().mutable_shard_assigned() = wanted;
  return {};
}

Status decide_change_cluster(const CatalogState& state, const v1::ChangeClusterOp& operation,
                             const RefusingNodes& refusing, CatalogDecision& decision) {
  SEGUE_ASSIGN_OR_RETURN(members, members_after(state, operation.change()));
  SEGUE_ASSIGN_OR_RETURN(placements, placements_after(state, members, operation, refusing));
  PlacementChange placement(state, members, placements, operation, refusing);
  SEGUE_RETURN_IF_ERROR(placement.plan());
  for (const auto& [id, member] : members) {
    const v1::NodeMember* current = state.find_member(id);
    if (current != nullptr && current->SerializeAsString() == member.SerializeAsString()) continue;
    *decision.changes.emplace_back().mutable_node_set() = member;
  }
  placement.write(decision);
  if (operation.change().dry_run()) decision.changes.clear();
  return {};
}

}  // namespace segue
