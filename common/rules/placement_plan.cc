#include "common/rules/placement_plan.h"

#include <algorithm>
#include <utility>

#include "common/catalog/replica_sets.h"
#include "common/rules/balance_rules.h"

namespace segue {
namespace {

/// Turns a PlacementPlan into catalog records.
class PlanWriter {
 public:
  /// All arguments must outlive this object.
  PlanWriter(const CatalogState& state, const v1::ChangeClusterOp& operation,
             const PlacementPlan& plan)
      : state_(state),
        operation_(operation),
        change_(operation.change()),
        plan_(plan),
        model_(plan.model) {}

  void write(CatalogDecision& decision) const {
    const bool has_other_members = write_members(decision);
    if (plan_.placements.size() > state_.shard_count()) {
      v1::ClusterCreated& cluster = *decision.changes.emplace_back().mutable_cluster_created();
      cluster = state_.cluster_record();
      cluster.set_shard_count(change_.shard_count());
    }
    for (const v1::ShardPlacement& current : plan_.placements) {
      if (current.shard() >= state_.shard_count())
        *decision.changes.emplace_back().mutable_shard_assigned() = current;
      v1::ShardPlacement next = current;
      // Let the layout spread the replicas over the new set of nodes.
      if (has_other_members) next.clear_kept_replicas();
      write_move(next, decision.plan);
      if (next.SerializeAsString() == current.SerializeAsString()) continue;
      next.set_version(current.version() + 1);
      // A new version of the record lets the source accept writes again, so a copy in progress may
      // miss some of them. Make the move start its copy again.
      if (next.has_move()) next.mutable_move()->clear_copy();
      *decision.changes.emplace_back().mutable_shard_assigned() = std::move(next);
    }
    write_loads(decision.plan);
  }

 private:
  using NodeNumber = PlacementModel::NodeNumber;

  const std::string& id_of(NodeNumber node) const { return model_.nodes()[node].id; }

  /// Returns true if the set of active nodes changes.
  bool write_members(CatalogDecision& decision) const {
    bool has_other_members = false;
    for (auto [id, member] : plan_.members) {
      if (member.state() == v1::NodeMember::STATE_ACTIVE) {
        const NodeNumber node = model_.number_of(id);
        const bool awaits = member.awaits_shards() || (model_.nodes()[node].awaits_shards &&
                                                       !model_.nodes()[node].shards.empty());
        member.set_awaits_shards(awaits && !(are_all_up(plan_.members, operation_) &&
                                             is_filled(model_, node, operation_)));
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

  /// Writes the shard's planned move and pin to `record`. Adds the move to `report` if it is new,
  /// or if the operator has asked for it again.
  void write_move(v1::ShardPlacement& record, v1::ClusterChangeOk& report) const {
    const std::uint32_t number = record.shard();
    const PlacementModel::Shard& shard = model_.shards()[number];
    const auto pin = plan_.pins.find(number);
    if (pin != plan_.pins.end() && (!pin->second || shard.source == shard.destination))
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
    const bool is_wanted = change_.rebalance() || plan_.requested.contains(number);
    // An operator who wants the cluster's own move takes it over, so that no round cancels it.
    const bool is_new = target != record.move().target() || (is_wanted && can_give_way(record));
    if (is_new) queue_move(record, target);
    if (pin != plan_.pins.end()) record.mutable_move()->set_pins(pin->second);
    if (!is_new && !is_wanted) return;
    record.mutable_move()->set_bytes_per_second(rate);
    v1::PlannedMove& planned = *report.add_moves();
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
    record.set_move_reason(plan_.automatic_reason);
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

  void write_loads(v1::ClusterChangeOk& report) const {
    if (!model_.loads().has_work() || (!change_.rebalance() && report.moves().empty())) return;
    PlacementModel unmoved = model_;
    for (std::uint32_t shard = 0; shard < plan_.placements.size(); ++shard)
      unmoved.assign(shard, unmoved.shards()[shard].source);
    for (NodeNumber node = 0; node < model_.nodes().size(); ++node) {
      if (!model_.nodes()[node].receives && !operation_.reports().contains(id_of(node))) continue;
      v1::PlannedLoad& load = *report.add_loads();
      load.set_node(id_of(node));
      load.set_before(static_cast<float>(std::min(model_.loads().measured(node), 1.0)));
      load.set_after(static_cast<float>(
          model_.loads().predicted(node, unmoved.nodes()[node].load, model_.nodes()[node].load)));
    }
  }

  const CatalogState& state_;
  const v1::ChangeClusterOp& operation_;
  const v1::ClusterChange& change_;
  const PlacementPlan& plan_;
  const PlacementModel& model_;
};

}  // namespace

bool can_give_way(const v1::ShardPlacement& record) {
  return has_automatic_move(record) && record.node() != record.move().target();
}

void write_placement_plan(const CatalogState& state, const v1::ChangeClusterOp& operation,
                          const PlacementPlan& plan, CatalogDecision& decision) {
  PlanWriter(state, operation, plan).write(decision);
}

}  // namespace segue
