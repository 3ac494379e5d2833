#pragma once

#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <vector>

#include "common/catalog/catalog_state.h"
#include "common/rules/catalog_rules.h"
#include "common/rules/member_rules.h"
#include "common/rules/placement_model.h"
#include "segue/v1/catalog.pb.h"

namespace segue {

/// What one ClusterChange, or one round of automatic balancing, has decided.
struct PlacementPlan {
  /// The cluster's nodes, including any that the change adds.
  const MemberMap& members;
  /// The placement record of each shard before the planned moves, including newly added shards.
  const std::vector<v1::ShardPlacement>& placements;
  /// Stores the planned destination of each shard.
  PlacementModel model;
  /// The shards that the operator asked to move, by number or by draining their node. Their moves
  /// are reported and get the change's rate limit, even if an earlier command has queued them.
  std::set<std::uint32_t> requested = {};
  /// The shards that this change pins (true) or releases (false).
  std::map<std::uint32_t, bool> pins = {};
  /// Empty unless the cluster has chosen the move by itself.
  std::string automatic_reason = {};
};

/// Returns true if `record` has an automatic move that can be cancelled. Once the target leads, a
/// cancel would only cause a second handover.
bool can_give_way(const v1::ShardPlacement& record);

/// Adds the catalog records that `plan` changes to `decision`, and the report for the operator.
void write_placement_plan(const CatalogState& state, const v1::ChangeClusterOp& operation,
                          const PlacementPlan& plan, CatalogDecision& decision);

}  // namespace segue
