#include "node/placement/placement_controller.h"

#include <algorithm>
#include <utility>

#include "node/replication/replicator.h"

namespace segue::node {

PlacementController::PlacementController(SingleCopyContext context, std::uint32_t shard_count,
                                         bool joins)
    : context_(std::move(context)), joins_(joins), modes_(shard_count) {
  update_modes();
}

// ---- Modes

ShardMode PlacementController::decide_mode(ShardId shard) const {
  if (replicator_ != nullptr && replicator_->records().find(shard)) return ShardMode::kReplicated;
  // The catalog may predate the conversion, for example on an old disk image. Serving a single copy
  // on its word would give the shard two leaders, so any other evidence comes first.
  if (joins_ || context_.host.status(shard).value_or(ShardStatus()).replicated) {
    return ShardMode::kAwaitingRecord;
  }
  if (shard.value >= context_.store.records().size()) return ShardMode::kUnknown;
  return context_.record(shard).mode() == v1::ShardPlacement::MODE_SINGLE
             ? ShardMode::kSingleCopy
             : ShardMode::kAwaitingRecord;
}

void PlacementController::update_modes() {
  for (std::size_t number = 0; number < modes_.size(); ++number) {
    const ShardId shard(static_cast<std::uint16_t>(number));
    modes_[number] = decide_mode(shard);
    if (modes_[number] == ShardMode::kSingleCopy) {
      context_.shards.insert(shard);
      local_.review(shard);
    } else if (context_.shards.erase(shard) > 0) {
      outgoing_.abandon(shard);
    }
  }
}

bool PlacementController::needs_etcd() const {
  return std::ranges::any_of(modes_,
                             [](ShardMode mode) { return mode >= ShardMode::kAwaitingRecord; });
}

// ---- Event loop

void PlacementController::step() {
  context_.store.step();
  const bool changed = has_new_records();
  seen_ = context_.store.position().index;
  const std::size_t etcd_records = replicator_ != nullptr ? replicator_->records().count() : 0;
  if (std::exchange(seen_etcd_records_, etcd_records) != etcd_records || changed) update_modes();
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

// ---- Transfers

std::optional<storage::ShardCopy> PlacementController::arriving_copy(ShardId shard) const {
  if (shard.value >= modes_.size()) return std::nullopt;
  switch (modes_[shard.value]) {
    case ShardMode::kSingleCopy:
      return local_.arriving_copy(shard);
    case ShardMode::kReplicated:
      return replicator_->arriving_copy(shard);
    default:
      return std::nullopt;
  }
}

Status PlacementController::append(const storage::ReplayedRecord& entry) {
  return modes_.at(entry.shard.value) == ShardMode::kReplicated ? replicator_->append(entry)
                                                                : context_.host.append(entry);
}

void PlacementController::keep_handover(ShardId shard, v1::ShardHandover handover) {
  local_.keep_handover(shard, std::move(handover));
}

void PlacementController::end_transfers(ShardId shard) {
  incoming_.abandon(shard);
  outgoing_.abandon(shard);
  if (replicator_ != nullptr) replicator_->abandon_rebuild(shard);
}

// ---- Reports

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
    outgoing_.describe(record, progress);
    sum.remaining_bytes += progress.total_bytes() - progress.copied_bytes();
  }
  return sum;
}

}  // namespace segue::node
