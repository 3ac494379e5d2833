#include "node/placement/placement_controller.h"

namespace segue::node {

void PlacementController::step() {
  context_.store.step();
  const bool changed = has_new_records();
  if (changed) {
    seen_ = context_.store.position().index;
    for (const v1::ShardPlacement& record : context_.store.records()) {
      local_.review(placed_shard(record));
    }
  }
  // An attempt that a record has ended must let go of its shard before the shard changes its role.
  outgoing_.step();
  incoming_.step();
  local_.step();
  outgoing_.schedule(changed);
}

void PlacementController::close() {
  outgoing_.close();
  incoming_.close();
}

v1::ShardReports PlacementController::report() const {
  v1::ShardReports reports;
  reports.set_available_bytes(context_.available_bytes());
  for (const v1::ShardPlacement& record : context_.store.records()) {
    if (record.node() != context_.options.node_id) continue;
    v1::ShardReport& report = *reports.add_shards();
    report.set_shard(record.shard());
    report.set_serving(context_.serves(placed_shard(record)));
    report.set_bytes(context_.shard_bytes(placed_shard(record)));
    if (record.has_move()) outgoing_.describe(record, report);
    if (!report.serving() && report.phase() != v1::ShardReport::PHASE_SEALED) {
      report.set_problem(local_.why_not_served(record).message());
    }
  }
  return reports;
}

PlacementController::Statistics PlacementController::statistics() const {
  Statistics sum;
  for (const v1::ShardPlacement& record : context_.store.records()) {
    if (record.move().target() == context_.options.node_id) ++sum.incoming;
    if (record.node() != context_.options.node_id) continue;
    ++sum.placed;
    if (context_.serves(placed_shard(record))) ++sum.serving;
    if (!record.move_failure().empty()) ++sum.failed;
    if (!record.has_move()) continue;
    ++sum.outgoing;
    v1::ShardReport progress;
    outgoing_.describe(record, progress);
    sum.remaining_bytes += progress.total_bytes() - progress.copied_bytes();
  }
  return sum;
}

}  // namespace segue::node
