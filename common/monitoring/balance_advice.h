#pragma once

#include <functional>
#include <string>

#include "common/catalog/catalog_state.h"
#include "common/rules/refusing_nodes.h"
#include "segue/v1/catalog.pb.h"

namespace segue {

struct AdviceContext {
  const CatalogState& state;
  /// The nodes' reports, without a change.
  const v1::ChangeClusterOp& operation;
  const RefusingNodes& refusing;
  bool balances_automatically = false;
  /// Returns true if the reader may see the name of a queue.
  std::function<bool(const v1::QueueDefinition&)> may_see;
};

/// Returns sentences that state what is uneven in the cluster, and what would help. Returns an
/// empty string if nothing needs to move, if shards are moving, or if a node is down.
std::string balance_advice(const AdviceContext& context);

}  // namespace segue
