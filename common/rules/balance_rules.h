#pragma once

// Decides when the cluster is uneven enough to move shards, and when it must stay as it is. These
// are pure functions. See docs/design/balancing.md.

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "common/catalog/catalog_state.h"
#include "common/rules/move_planner.h"
#include "common/rules/placement_model.h"
#include "common/rules/refusing_nodes.h"
#include "segue/v1/catalog.pb.h"

namespace segue {

/// Returns the running nodes that wait for their share of the shards.
std::vector<PlacementModel::NodeNumber> added_nodes(const PlacementModel& model);
/// Returns true if the added `node` has received all shards that it can expect. Requires that
/// the node is running.
bool is_filled(const PlacementModel& model, PlacementModel::NodeNumber node,
               const v1::ChangeClusterOp& operation);
/// Plans the moves of `segue rebalance`. Requires a model of the recent load.
void plan_rebalance(PlacementModel& model);
/// Plans the moves that relieve overloaded nodes and fill added ones. Requires a model of the
/// steady load.
void plan_upkeep(PlacementModel& model, const v1::ChangeClusterOp& operation);

struct AutomaticMove {
  MovePlanner::Move move;
  std::string reason;
};

/// Returns the first move of plan_upkeep(), if it has any.
std::optional<AutomaticMove> next_automatic_move(PlacementModel model,
                                                 const v1::ChangeClusterOp& operation);

/// Returns true if `operation` has a report from each active member.
bool are_all_up(const MemberMap& members, const v1::ChangeClusterOp& operation);
/// Returns true if plan_rebalance() would relieve no node, only because some shard of a cluster
/// with traffic has not been measured yet.
bool awaits_measurements(const CatalogState& state, const v1::ChangeClusterOp& operation);
/// Returns why an automatic move must not continue, or an empty string.
std::string reason_to_give_way(const CatalogState& state, const v1::ChangeClusterOp& operation);
/// Returns why no automatic move may start now, or an empty string.
std::string reason_to_wait(const CatalogState& state, const v1::ChangeClusterOp& operation,
                           const RefusingNodes& refusing);
/// Returns true if the pause between two changes of the cluster has not passed since `time_ms`.
bool is_just_after(std::int64_t time_ms, const v1::ChangeClusterOp& operation);

/// Returns true if the node's load is high enough, and far enough above the mean, to need relief.
bool is_overloaded(double load, double mean_load);
/// Returns a share as a text such as "82 %".
std::string percent_text(double share);

}  // namespace segue
