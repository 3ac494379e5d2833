#include "common/rules/placement_rules.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "common/catalog/replica_sets.h"
#include "common/rules/balance_rules.h"
#include "common/rules/member_rules.h"
#include "common/rules/move_planner.h"
#include "common/rules/placement_model.h"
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

/// Returns true if `record` has an automatic move that can be cancelled. Once the target leads, a
/// cancel would only cause a second handover.
bool can_give_way(const v1::ShardPlacement& record) {
  return has_automatic_move(record) && record.node() != record.move().target();
}

ShardLoads::Span span_of(const v1::ChangeClusterOp& operation) {
  const bool is_upkeep = operation.is_automatic() || operation.change().keeps_placement();
  return is_upkeep ? ShardLoads::Span::kSteady : ShardLoads::Span::kRecent;
}

/// Turns one ClusterChange, or one round of automatic balancing, into placement records.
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
        model_(state, members, placements, operation, refusing, span_of(operation)) {}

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

  /// Adds the changed records and the plan to `decision`.
  void write(CatalogDecision& decision) const {
    const bool has_other_members = write_members(decision);
    if (placements_.size() > state_.shard_count()) {
      v1::ClusterCreated& cluster = *decision.changes.emplace_back().mutable_cluster_created();
      cluster = state_.cluster_record();
      cluster.set_shard_count(change_.shard_count());
    }
    for (const v1::ShardPlacement& current : placements_) {
      if (current.shard() >= state_.shard_count())
        *decision.changes.emplace_back().mutable_shard_assigned() = current;
      v1::ShardPlacement next = current;
      // Let the layout spread the replicas over the new set of nodes.
      if (has_other_members) next.clear_kept_replicas();
      write_move(next, decision.plan);
      if (next.SerializeAsString() == current.SerializeAsString()) continue;
      next.set_version(current.version() + 1);
      // A newer record lifts the source's seal, so it must also end any running attempt.
      if (next.has_move()) next.mutable_move()->clear_copy();
      *decision.changes.emplace_back().mutable_shard_assigned() = std::move(next);
    }
    write_loads(decision.plan);
  }

 private:
  using NodeNumber = PlacementModel::NodeNumber;

  const std::string& id_of(NodeNumber node) const { return model_.nodes()[node].id; }
  bool receives(const std::string& id) const {
    return model_.nodes()[model_.number_of(id)].receives;
  }

  // ---- Writing the result

  /// Returns true if `node` has received the shards that it can expect.
  bool is_filled(NodeNumber node) const {
    const PlacementModel::Node& planned = model_.nodes()[node];
    const auto is_there = [&](std::uint32_t shard) {
      return model_.shards()[shard].source == node;
    };
    if (planned.is_avoided || !std::ranges::all_of(planned.shards, is_there) ||
        !are_all_up(members_, operation_)) {
      return false;
    }
    PlacementModel model = model_;
    MovePlanner planner(model, {.stops_early = true});
    planner.fill({node});
    return planner.moves().empty();
  }

  /// Returns true if the set of active nodes changes.
  bool write_members(CatalogDecision& decision) const {
    bool has_other_members = false;
    for (auto [id, member] : members_) {
      if (member.state() == v1::NodeMember::STATE_ACTIVE) {
        const NodeNumber node = model_.number_of(id);
        const bool awaits = member.awaits_shards() || (model_.nodes()[node].awaits_shards &&
                                                       !model_.nodes()[node].shards.empty());
        member.set_awaits_shards(awaits && !is_filled(node));
      }
      const v1::NodeMember* current = state_.find_member(id);
      if (current != nullptr && current->SerializeAsString() == member.SerializeAsString())
        continue;
      const bool was_active =
          current != nullptr && current->state() == v1::NodeMember::STATE_ACTIVE;
      has_other_members |= was_active != (member.state() == v1::NodeMember::STATE_ACTIVE);
      *decision.changes.emplace_back().mutable_node_set() = std::move(member);
    }
    return has_other_members;
  }

  /// Updates the move and the pin of `record`, and adds the move to `plan` if it is the change's.
  void write_move(v1::ShardPlacement& record, v1::ClusterChangeOk& plan) const {
    const std::uint32_t number = record.shard();
    const PlacementModel::Shard& shard = model_.shards()[number];
    const auto pin = pins_.find(number);
    if (pin != pins_.end() && (!pin->second || shard.source == shard.destination))
      record.set_pinned(pin->second);
    if (shard.source == shard.destination) {
      // A move that has only given way may start again soon. One that was cancelled by name rests.
      if (has_automatic_move(record) && !std::ranges::contains(change_.cancel_move(), number)) {
        record.clear_move_queued_ms();
        record.clear_move_reason();
      }
      return record.clear_move();
    }

    const std::uint64_t rate = rate_for(record);
    const std::string& target = id_of(shard.destination);
    const bool is_wanted = change_.rebalance() || requested_.contains(number);
    // An operator who wants the cluster's own move takes it over, so that no round cancels it.
    const bool is_new = target != record.move().target() || (is_wanted && can_give_way(record));
    if (is_new) queue_move(record, target);
    if (pin != pins_.end()) record.mutable_move()->set_pins(pin->second);
    if (!is_new && !is_wanted) return;
    record.mutable_move()->set_bytes_per_second(rate);
    v1::PlannedMove& planned = *plan.add_moves();
    planned.set_shard(number);
    planned.set_source(id_of(shard.source));
    planned.set_target(target);
    const bool is_handover =
        shard.has_settled_replicas && model_.has_copy(number, shard.destination);
    planned.set_bytes(is_handover ? 0 : shard.bytes);
    planned.set_bytes_per_second(rate);
  }

  void queue_move(v1::ShardPlacement& record, const std::string& target) const {
    record.clear_move();
    record.clear_move_failure();
    record.set_move_queued_ms(operation_.now_ms());
    record.set_move_reason(automatic_reason_);
    record.mutable_move()->set_target(target);
    if (!model_.shards()[record.shard()].has_settled_replicas) return;
    for (const NodeNumber node : model_.planned_copies(record.shard()))
      record.mutable_move()->add_replicas(id_of(node));
  }

  std::uint64_t rate_for(const v1::ShardPlacement& current) const {
    if (change_.has_bytes_per_second()) return change_.bytes_per_second();
    return current.has_move() ? current.move().bytes_per_second()
                              : operation_.default_bytes_per_second();
  }

  void write_loads(v1::ClusterChangeOk& plan) const {
    if (!model_.loads().has_work() || (!change_.rebalance() && plan.moves().empty())) return;
    PlacementModel unmoved = model_;
    for (std::uint32_t shard = 0; shard < placements_.size(); ++shard)
      unmoved.assign(shard, unmoved.shards()[shard].source);
    for (NodeNumber node = 0; node < model_.nodes().size(); ++node) {
      if (!model_.nodes()[node].receives && !operation_.reports().contains(id_of(node))) continue;
      v1::PlannedLoad& load = *plan.add_loads();
      load.set_node(id_of(node));
      load.set_before(static_cast<float>(std::min(model_.loads().measured(node), 1.0)));
      load.set_after(static_cast<float>(
          model_.loads().predicted(node, unmoved.nodes()[node].load, model_.nodes()[node].load)));
    }
  }

  // ---- Planning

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
    pins_[shard] = is_pinned;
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
    automatic_reason_ = next->reason;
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
    requested_.insert(number);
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
      if (std::ranges::count(change_.drain(), source) > 0) requested_.insert(number);
      // Repeating a drain gives up on targets that have gone down since, or refuse publishes.
      const bool stuck = drains(members_, source) && requested_.contains(number) &&
                         (!destination.receives || destination.is_avoided);
      if (!stuck && !drains(members_, destination.id)) continue;
      keep(number);
      if (!drains(members_, source)) continue;
      Status up = check_can_leave(number);
      if (!up && requested_.contains(number)) return up;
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
  const MemberMap& members_;
  const Placements& placements_;
  const v1::ChangeClusterOp& operation_;
  const v1::ClusterChange& change_;
  const RefusingNodes& refusing_;
  PlacementModel model_;
  // The shards whose moves belong to this change even if they were queued earlier.
  std::set<std::uint32_t> requested_;
  // The shards that this change pins or releases.
  std::map<std::uint32_t, bool> pins_;
  std::string automatic_reason_;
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
  placement.write(decision);
  if (operation.change().dry_run()) decision.changes.clear();
  return {};
}

}  // namespace segue
