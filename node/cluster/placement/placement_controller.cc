#include "node/cluster/placement/placement_controller.h"

#include <utility>

#include "common/catalog/replica_sets.h"

namespace segue::node {
namespace {

constexpr Duration kAdditionRetryDelay = std::chrono::seconds(1);

}  // namespace

PlacementController::PlacementController(SingleCopyContext context, const PlacementRecords& etcd,
                                         bool joins)
    : context_(std::move(context)), etcd_(etcd), joins_(joins) {
  incoming_.add_owner(local_);
  assign_shards();
}

void PlacementController::add_shards() {
  const auto count = static_cast<std::uint32_t>(context_.store.records().size());
  if (count <= context_.copies.shard_count() || context_.clock.now() < next_addition_) return;
  next_addition_ = TimePoint::max();
  context_.copies.add_shards(count, [this, count](const Status& saved) {
    next_addition_ = context_.clock.now() + (saved ? Duration::zero() : kAdditionRetryDelay);
    if (!saved) return context_.log.error("shard_count_not_saved", {{"reason", saved}});
    context_.log.info("shards_added", {{"shards", count}});
    assign_shards();
    seen_ = {};  // read the records again, because a new shard may already have a move
  });
}

void PlacementController::assign_shards() {
  for (std::uint32_t number = 0; number < context_.copies.shard_count(); ++number) {
    const ShardId shard(static_cast<std::uint16_t>(number));
    const bool in_catalog = number < context_.store.records().size();
    // This node's catalog may be older than the start of replication, for example on an old disk
    // image. Serving a single copy would then give the shard two leaders, so any sign of
    // replication overrides the catalog.
    if (joins_ || etcd_.find(shard) != nullptr ||
        context_.host.status(shard).value_or(ShardStatus()).replicated ||
        (in_catalog && context_.record(shard).mode() != v1::ShardPlacement::MODE_SINGLE)) {
      needs_etcd_ = true;
    } else if (in_catalog) {
      context_.shards.insert(shard);
      local_.review(shard);
      continue;
    }
    if (context_.shards.erase(shard) > 0) outgoing_.abandon(shard);
  }
}

// ---- Event loop

void PlacementController::step() {
  context_.store.step();
  add_shards();
  const bool changed = has_new_records();
  seen_ = context_.store.position().index;
  if (std::exchange(seen_etcd_records_, etcd_.count()) != etcd_.count() || changed) assign_shards();
  // Step the moves first. A move that a new placement record has ended must release its shard
  // before local_ changes the shard's role.
  outgoing_.step();
  incoming_.step();
  local_.step();
  outgoing_.schedule(changed);
}

void PlacementController::close() {
  outgoing_.close();
  incoming_.close();
}

void PlacementController::end_transfers(ShardId shard) {
  incoming_.abandon(shard);
  outgoing_.abandon(shard);
}

// ---- Reports

void PlacementController::describe_move(const v1::ShardPlacement& record,
                                        v1::ShardReport& report) const {
  outgoing_.describe(record, report);
  if (is_replicated(record) && context_.describe_replicated_move)
    context_.describe_replicated_move(report);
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
    if (record.has_move()) describe_move(record, report);
    if (report.serving() || report.phase() == v1::ShardReport::PHASE_SEALED) continue;
    if (context_.shards.contains(placed_shard(record))) {
      report.set_problem(local_.why_not_served(record).message());
    } else if (!record.has_replica_set()) {
      report.set_problem(
          "replication has not started; check that the nodes run and can reach etcd");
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
    progress.set_shard(record.shard());
    describe_move(record, progress);
    sum.progress += progress_of(progress);
  }
  return sum;
}

}  // namespace segue::node
