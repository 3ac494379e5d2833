#include "common/rules/balance_rules.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstdlib>
#include <functional>
#include <ranges>
#include <utility>
#include <vector>

#include "common/catalog/replica_sets.h"
#include "common/rules/member_rules.h"
#include "common/text/number_format.h"

namespace segue {
namespace {

using NodeNumber = PlacementModel::NodeNumber;

constexpr double kBusyLoad = 0.5;
// Relief starts at the first of these multiples of the mean load, and goes on down to the second.
constexpr double kOverload = 1.25;
constexpr double kRemainingOverload = 1.1;
// These times are multiples of the period.
constexpr double kPausePeriods = 0.2;
constexpr double kReliefPeriods = 2;
constexpr double kRestPeriods = 6;

bool is_within(double periods, std::int64_t time_ms, const v1::ChangeClusterOp& operation) {
  // The time may be from a router whose clock is ahead.
  return time_ms != 0 && static_cast<double>(std::abs(operation.now_ms() - time_ms)) <
                             periods * static_cast<double>(operation.period_ms());
}

MovePlanner::Options letting_shards_rest(const v1::ChangeClusterOp& operation) {
  return {.rests = [&operation](const PlacementModel::Shard& shard) {
    return is_within(kRestPeriods, shard.move_queued_ms, operation);
  }};
}

/// Runs `pass` until it finds no further move, because one move can make room for another.
/// Otherwise, repeating a command would add moves.
void plan_in_passes(PlacementModel& model, const MovePlanner::Options& options,
                    const std::function<void(MovePlanner&)>& pass) {
  while (true) {
    MovePlanner planner(model, options);
    pass(planner);
    if (planner.moves().empty() || !planner.has_budget()) return;
  }
}

/// Returns the nodes that have been overloaded for a whole period, busiest first.
std::vector<NodeNumber> overloaded_nodes(const PlacementModel& model,
                                         const v1::ChangeClusterOp& operation) {
  if (!model.loads().is_complete()) return {};
  const bool goes_on = std::ranges::any_of(model.shards(), [&](const auto& shard) {
    return shard.was_moved_automatically &&
           is_within(kReliefPeriods, shard.move_queued_ms, operation);
  });
  const double mean = model.mean_load();
  std::vector<NodeNumber> nodes;
  for (const NodeNumber number : model.receivers()) {
    const PlacementModel::Node& node = model.nodes()[number];
    const auto report = operation.reports().find(node.id);
    if (report == operation.reports().end() || !report->second.load().is_steady()) continue;
    // The lasting load also covers the time before the last moves, and the estimate does not.
    const double lasting = std::min<double>(report->second.load().lasting_load(), node.load);
    if (is_overloaded(lasting, mean) ||
        (goes_on && lasting >= kBusyLoad && node.load >= kRemainingOverload * mean)) {
      nodes.push_back(number);
    }
  }
  std::ranges::stable_sort(nodes, std::greater(),
                           [&](NodeNumber node) { return model.nodes()[node].load; });
  return nodes;
}

std::string shard_reason_to_wait(const v1::ShardPlacement& record,
                                 const v1::ChangeClusterOp& operation) {
  const v1::ReplicaSet& set = record.replica_set();
  if (record.has_move() || !record.previous_node().empty() ||
      is_just_after(record.move_queued_ms(), operation))
    return "is moving or has just moved";
  if (record.mode() == v1::ShardPlacement::MODE_SINGLE) return {};
  if (set.version() == 0 || count_in_sync(set) < set.factor()) return "is under-replicated";
  if (std::cmp_not_equal(set.replicas_size(), set.factor())) return "is changing its replicas";
  return record.node() == record.home() ? "" : "is not led by its home";
}

}  // namespace

bool is_overloaded(double load, double mean_load) {
  return load >= kBusyLoad && load >= kOverload * mean_load;
}

std::string percent_text(double share) {
  return fmt::format("{:.0f} %", 100 * std::min(share, 1.0));
}

bool is_just_after(std::int64_t time_ms, const v1::ChangeClusterOp& operation) {
  return is_within(kPausePeriods, time_ms, operation);
}

std::vector<NodeNumber> added_nodes(const PlacementModel& model) {
  return model.receivers() |
         std::views::filter([&](NodeNumber node) { return model.nodes()[node].awaits_shards; }) |
         std::ranges::to<std::vector>();
}

bool is_filled(const PlacementModel& model, NodeNumber node, const v1::ChangeClusterOp& operation) {
  const PlacementModel::Node& added = model.nodes()[node];
  if (added.is_avoided) return false;
  const bool is_short = added.shards.size() < model.shards().size() / model.receivers().size();
  for (const std::uint32_t number : added.shards) {
    const PlacementModel::Shard& shard = model.shards()[number];
    if (shard.source != node) return false;
    // Receiving a copy makes a node look slow for a while, which must not end its fill for good.
    if (is_short && is_within(kRestPeriods, shard.move_queued_ms, operation)) return false;
  }
  PlacementModel planned = model;
  MovePlanner planner(planned, {.stops_early = true});
  planner.fill({node});
  return planner.moves().empty();
}

void plan_rebalance(PlacementModel& model) {
  const ShardLoads& loads = model.loads();
  plan_in_passes(model, {.may_exchange = true}, [&](MovePlanner& planner) {
    // A shard that has just moved has no measured load yet, so its node would look too idle.
    if (loads.has_work() && loads.is_complete()) {
      const double limit = (loads.is_busy() ? kRemainingOverload : kOverload) * model.mean_load();
      planner.relieve_all([&](NodeNumber node) { return model.nodes()[node].load > limit; });
    }
    for (const NodeNumber node : model.receivers()) planner.free_space(node);
    planner.fill(loads.has_work() ? added_nodes(model) : model.receivers());
  });
}

void plan_upkeep(PlacementModel& model, const v1::ChangeClusterOp& operation) {
  // Deployments that add nodes in quick succession must be able to pass on the same shards.
  const bool adds_nodes =
      !operation.change().add().empty() || !operation.change().cancel_drain().empty();
  const auto options = adds_nodes ? MovePlanner::Options() : letting_shards_rest(operation);
  plan_in_passes(model, options, [&](MovePlanner& planner) {
    const std::vector<NodeNumber> overloaded = overloaded_nodes(model, operation);
    planner.relieve_all([&](NodeNumber node) { return std::ranges::contains(overloaded, node); });
    planner.fill(added_nodes(model));
  });
}

std::optional<AutomaticMove> next_automatic_move(PlacementModel model,
                                                 const v1::ChangeClusterOp& operation) {
  const double mean = model.loads().measured_mean();
  MovePlanner::Options options = letting_shards_rest(operation);
  options.stops_early = true;
  MovePlanner planner(model, std::move(options));
  for (const NodeNumber number : overloaded_nodes(model, operation)) {
    const PlacementModel::Node& node = model.nodes()[number];
    const double load = model.loads().measured(number);
    if (!planner.relieve(number)) continue;
    return AutomaticMove{planner.moves().front(),
                         fmt::format("node {} was {} busy, and the mean was {}", node.id,
                                     percent_text(load), percent_text(mean))};
  }
  planner.fill(added_nodes(model));
  if (planner.moves().empty()) return std::nullopt;
  const MovePlanner::Move& move = planner.moves().front();
  return AutomaticMove{move, fmt::format("node {} was added", model.nodes()[move.target].id)};
}

bool are_all_up(const MemberMap& members, const v1::ChangeClusterOp& operation) {
  return std::ranges::all_of(members, [&](const auto& member) {
    return member.second.state() != v1::NodeMember::STATE_ACTIVE ||
           operation.reports().contains(member.first);
  });
}

bool awaits_measurements(const CatalogState& state, const v1::ChangeClusterOp& operation) {
  const auto nodes = state.members() | std::views::keys | std::ranges::to<std::vector>();
  const ShardLoads loads(operation, nodes, state.shard_count(), ShardLoads::Span::kRecent);
  return loads.has_work() && !loads.is_complete() && are_all_up(state.members(), operation);
}

std::string reason_to_give_way(const CatalogState& state, const v1::ChangeClusterOp& operation) {
  if (!operation.disturbance().empty()) return operation.disturbance();
  for (const auto& [id, member] : state.members()) {
    if (member.state() == v1::NodeMember::STATE_DRAINING && !remaining_duty(state, id).empty())
      return fmt::format("node {} is draining", id);
    if (member.state() != v1::NodeMember::STATE_ACTIVE) continue;
    const auto report = operation.reports().find(id);
    if (report == operation.reports().end()) return fmt::format("node {} is down", id);
    if (report->second.backs_up()) return "a backup is running";
  }
  return {};
}

std::string reason_to_wait(const CatalogState& state, const v1::ChangeClusterOp& operation,
                           const RefusingNodes& refusing) {
  if (std::string reason = reason_to_give_way(state, operation); !reason.empty()) return reason;
  for (const v1::ShardPlacement& record : state.placements()) {
    if (const std::string reason = shard_reason_to_wait(record, operation); !reason.empty())
      return fmt::format("shard {} {}", record.shard(), reason);
  }
  for (const auto& [id, member] : state.members()) {
    if (member.state() != v1::NodeMember::STATE_ACTIVE) continue;
    if (refusing.contains(id)) return fmt::format("node {} refuses publishes", id);
    if (!operation.reports().at(id).load().is_steady()) {
      return fmt::format("node {} has run for less than {}", id,
                         human_duration(static_cast<std::uint64_t>(operation.period_ms())));
    }
  }
  return {};
}

}  // namespace segue
