#include "common/rules/placement_rules.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "common/catalog/replica_sets.h"
#include "common/rules/balance_rules.h"
#include "common/rules/member_rules.h"
#include "common/rules/move_planner.h"
#include "common/rules/placement_model.h"
#include "common/rules/placement_plan.h"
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

ShardLoads::Span span_of(const v1::ChangeClusterOp& operation) {
  const bool is_upkeep = operation.is_automatic() || operation.change().keeps_placement();
  return is_upkeep ? ShardLoads::Span::kSteady : ShardLoads::Span::kRecent;
}

/// Plans the moves of one ClusterChange, or of one round of automatic balancing.
class PlacementChange {
 public:
  /// plan() stores the chosen moves and pins in `plan`. All arguments must outlive this object.
  PlacementChange(const CatalogState& state, const v1::ChangeClusterOp& operation,
                  const RefusingNodes& refusing, PlacementPlan& plan)
      : state_(state),
        plan_(plan),
        members_(plan.members),
        operation_(operation),
        change_(operation.change()),
        refusing_(refusing),
        model_(plan.model) {}

  Status plan() {
    if (operation_.is_automatic()) {
      plan_automatic_round();
      return {};
    }
    cancel_automatic_moves();
    SEGUE_RETURN_IF_ERROR(cancel_moves());
    for (const std::uint32_t shard : change_.release()) {
      SEGUE_RETURN_IF_ERROR(check_shard_exists(state_, shard));
      set_pin(shard, false);
    }
    for (const v1::PlannedMove& move : change_.move()) {
      SEGUE_RETURN_IF_ERROR(move_shard(move.shard(), move.target()));
    }
    if (change_.rebalance() || !change_.drain().empty()) SEGUE_RETURN_IF_ERROR(drain());
    return change_.rebalance() ? rebalance() : Status();
  }

 private:
  using NodeNumber = PlacementModel::NodeNumber;

  const std::string& id_of(NodeNumber node) const { return model_.nodes()[node].id; }
  bool receives(const std::string& id) const {
    return model_.nodes()[model_.number_of(id)].receives;
  }

  static bool drains(const MemberMap& members, const std::string& node) {
    const auto found = members.find(node);
    return found != members.end() && found->second.state() == v1::NodeMember::STATE_DRAINING;
  }

  Status check_is_up(const std::string& node) const {
    if (receives(node) || operation_.reports().contains(node)) return {};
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
    const auto refuses = [this](NodeNumber node) { return model_.nodes()[node].is_avoided; };
    if (!refusing_.contains(target) || std::ranges::all_of(model_.receivers(), refuses)) return {};
    return Status(Code::kResourceError,
                  fmt::format("node {} refuses publishes ({}), so shard {} cannot move there; "
                              "choose another node, or try again when the alarm has ended",
                              target, refusing_.at(target), shard));
  }

  void keep(std::uint32_t shard) { model_.assign(shard, model_.shards()[shard].source); }

  void set_pin(std::uint32_t shard, bool is_pinned) {
    plan_.pins[shard] = is_pinned;
    model_.set_pinned(shard, is_pinned);
  }

  void cancel_automatic_moves() {
    for (const v1::ShardPlacement& record : state_.placements()) {
      if (can_give_way(record)) keep(record.shard());
    }
  }

  void plan_automatic_round() {
    if (!reason_to_give_way(state_, operation_).empty()) return cancel_automatic_moves();
    if (!reason_to_wait(state_, operation_, refusing_).empty() || !model_.loads().is_complete())
      return;
    const std::optional<AutomaticMove> next = next_automatic_move(model_, operation_);
    if (!next) return;
    model_.assign(next->move.shard, next->move.target);
    plan_.automatic_reason = next->reason;
  }

  Status cancel_moves() {
    for (const std::uint32_t shard : change_.cancel_move()) {
      SEGUE_RETURN_IF_ERROR(check_shard_exists(state_, shard));
      keep(shard);
    }
    for (const v1::ShardPlacement& record : state_.placements()) {
      const std::string& home = home_node(record);
      if (drains(state_.members(), home) && !drains(members_, home)) keep(record.shard());
    }
    return {};
  }

  Status move_shard(std::uint32_t number, const std::string& target) {
    SEGUE_RETURN_IF_ERROR(check_shard_exists(state_, number));
    SEGUE_RETURN_IF_ERROR(check_accepts_shards(members_, target));
    const PlacementModel::Shard& shard = model_.shards()[number];
    const NodeNumber node = model_.number_of(target);
    const bool is_new = node != shard.source && node != shard.destination;
    if (is_new) {
      SEGUE_RETURN_IF_ERROR(check_can_leave(number));
      SEGUE_RETURN_IF_ERROR(check_is_up(target));
    }
    if (!model_.fits(number, node)) {
      return Status(
          Code::kResourceError,
          fmt::format("node {} has no space for shard {}: it needs {}, and {} is available; free "
                      "disk space or choose another node",
                      target, number, human_bytes(shard.bytes), human_bytes(model_.room_on(node))));
    }
    if (is_new) SEGUE_RETURN_IF_ERROR(check_accepts_publishes(number, target));
    model_.assign(number, node);
    set_pin(number, true);
    plan_.requested.insert(number);
    return {};
  }

  Status drain() {
    if (model_.receivers().empty()) return Status(Code::kShardUnavailable, kNoReceivers);
    // Placing the busiest and largest shards first spreads them most evenly.
    std::multimap<std::pair<double, std::uint64_t>, std::uint32_t, std::greater<>> leaving;
    for (std::uint32_t number = 0; number < state_.shard_count(); ++number) {
      const PlacementModel::Shard& shard = model_.shards()[number];
      const std::string& source = id_of(shard.source);
      const PlacementModel::Node& destination = model_.nodes()[shard.destination];
      if (std::ranges::count(change_.drain(), source) > 0) plan_.requested.insert(number);
      // Repeating a drain gives up on targets that have gone down since, or refuse publishes.
      const bool stuck = drains(members_, source) && plan_.requested.contains(number) &&
                         (!destination.receives || destination.is_avoided);
      if (!stuck && !drains(members_, destination.id)) continue;
      keep(number);
      if (!drains(members_, source)) continue;
      Status up = check_can_leave(number);
      if (!up && plan_.requested.contains(number)) return up;
      const double load =
          model_.loads().is_busy() ? model_.loads().as_leader(number, shard.source) : 0;
      if (up) leaving.emplace(std::pair(load, shard.bytes), number);
    }
    MovePlanner planner(model_, {});
    for (const auto& [size, shard] : leaving) {
      if (planner.evacuate(shard)) continue;
      return Status(
          Code::kResourceError,
          fmt::format("no running node has space for shard {} ({}); free disk space or add a node",
                      shard, human_bytes(size.second)));
    }
    return {};
  }

  Status rebalance() {
    for (const auto& [id, member] : members_) {
      if (member.state() == v1::NodeMember::STATE_ACTIVE) SEGUE_RETURN_IF_ERROR(check_is_up(id));
    }
    if (change_.keeps_placement()) {
      plan_upkeep(model_, operation_);
    } else {
      plan_rebalance(model_);
    }
    return {};
  }

  const CatalogState& state_;
  PlacementPlan& plan_;
  const MemberMap& members_;
  const v1::ChangeClusterOp& operation_;
  const v1::ClusterChange& change_;
  const RefusingNodes& refusing_;
  PlacementModel& model_;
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
  PlacementPlan plan{
      .members = members,
      .placements = placements,
      .model = PlacementModel(state, members, placements, operation, refusing, span_of(operation))};
  SEGUE_RETURN_IF_ERROR(PlacementChange(state, operation, refusing, plan).plan());
  write_placement_plan(state, operation, plan, decision);
  if (operation.change().dry_run()) decision.changes.clear();
  return {};
}

}  // namespace segue
