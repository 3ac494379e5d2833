#pragma once

#include "common/base/status.h"
#include "common/catalog/catalog_state.h"
#include "common/rules/catalog_rules.h"
#include "common/rules/refusing_nodes.h"
#include "segue/v1/catalog.pb.h"

namespace segue {

// These functions add their changes to `decision`, or return an error and add none.

/// Validates a node's compare-and-swap of a placement record. Repeating the latest swap succeeds.
Status decide_swap_placement(const CatalogState& state, const v1::ShardPlacement& wanted,
                             CatalogDecision& decision);

/// Validates an operator's change and plans its moves, or decides a round of automatic balancing.
/// The `refusing` nodes receive a shard only if a drain finds no other node.
Status decide_change_cluster(const CatalogState& state, const v1::ChangeClusterOp& operation,
                             const RefusingNodes& refusing, CatalogDecision& decision);

}  // namespace segue
