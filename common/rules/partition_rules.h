#pragma once

#include <cstdint>

#include "common/rules/catalog_rules.h"
#include "common/rules/refusing_nodes.h"

namespace segue {

/// Gives a new queue the partitions that its arguments or policies specify. Requires that the queue
/// has its id. A policy's partitions are left to a later split if the patterns take too long to
/// match. Returns CatalogDecision::matching_work.
std::int64_t add_first_partitions(const CatalogState& state, const RefusingNodes& refusing,
                                  v1::QueueDefinition& queue);

/// Returns PRECONDITION_FAILED if the queue has several partitions. The error names their source.
Status check_exclusive_consumer(const CatalogState& state, const v1::QueueDefinition& queue);

/// Advances a resize. An operation that is outdated or premature has no effect, because its node
/// repeats it for as long as it applies. Also records that a queue has had an exclusive consumer.
void decide_partition(const CatalogState& state, const v1::PartitionOp& operation,
                      const RefusingNodes& refusing, CatalogDecision& decision);

}  // namespace segue
