#include "node/cluster/single_copy/local_shards.h"

#include <fmt/format.h>

#include <optional>
#include <string_view>
#include <utility>

namespace segue::node {
namespace {

constexpr Duration kDropRetryDelay = std::chrono::seconds(1);

Status awaits_placement(std::string_view cause) {
  return Status(Code::kShardUnavailable,
                fmt::format("{}; waiting for the catalog leader to confirm the placement", cause));
}

Status lost_copy(const v1::ShardPlacement& record, std::string_view state) {
  return Status(Code::kCorruption,
                fmt::format("shard {} is placed on node {}, but its copy there is {}. Restore a "
                            "backup from after the shard's last move, or run the node once with "
                            "--accept-data-loss (docs/how-to/recover-the-catalog.md)",
                            record.shard(), record.node(), state));
}

}  // namespace

void LocalShards::step() {
  if (!context_.store.is_confirmed()) return;
  std::erase_if(unsettled_, [this](ShardId shard) {
    if (!context_.shards.contains(shard)) return true;
    if (context_.dropping.contains(shard)) return false;
    const v1::ShardPlacement& record = context_.record(shard);
    if (!arriving_copy(shard)) context_.copies.discard_staged(shard);
    const Step step = record.node() == context_.options.node_id ? serve(record) : release(record);
    return step == Step::kDone;
  });
}

std::optional<storage::ShardCopy> LocalShards::arriving_copy(ShardId shard) const {
  if (!context_.shards.contains(shard)) return std::nullopt;
  const v1::ShardPlacement& record = context_.record(shard);
  if (record.move().target() != context_.options.node_id) return std::nullopt;
  return storage::ShardCopy{record.move().copy(), record.version()};
}

void LocalShards::keep_handover(ShardId shard, v1::ShardHandover&& handover) {
  handovers_[shard] = std::move(handover);
}

std::optional<v1::ShardHandover> LocalShards::take_handover(ShardId shard) {
  auto kept = handovers_.extract(shard);
  const auto status = context_.host.status(shard);
  if (!kept || !status || status->last_index.value != kept.mapped().seal_index()) return {};
  return std::move(kept.mapped());
}

Status LocalShards::why_not_served(const v1::ShardPlacement& record) const {
  const ShardId shard = placed_shard(record);
  const auto stored = context_.copies.copy(shard);
  // The copy that the cluster started with leaves no trace until it is first used, so treat a
  // missing copy as an empty one with id 0.
  const storage::ShardCopy copy = stored.value_or(storage::ShardCopy());
  const ShardStatus status = context_.host.status(shard).value_or(ShardStatus());
  if (!context_.store.is_confirmed())
    return awaits_placement("the node was restored from a backup");
  if (copy.version > record.version() || status.epoch > record.epoch()) {
    return awaits_placement("the node's catalog is older than the shard's last move");
  }
  if (copy.dropped || copy.id != record.copy()) {
    return lost_copy(record, stored && !copy.dropped ? "outdated" : "missing");
  }
  if (status.serving) return {};
  const std::optional<SealCommand>& seal = status.seal;
  if (seal && (record.version() <= seal->record_version || record.move().copy() == seal->copy)) {
    return awaits_placement("the shard is sealed for a move");
  }
  // Only the seal proves that a copy has received the previous leader's entire log. Serving without
  // it could lose confirmed messages.
  if (status.epoch < record.epoch() && (!seal || seal->copy != record.copy())) {
    return lost_copy(record, "incomplete");
  }
  return {};
}

Step LocalShards::serve(const v1::ShardPlacement& record) {
  const ShardId shard = placed_shard(record);
  const ShardStatus status = context_.host.status(shard).value_or(ShardStatus());
  // Wait for the log to commit, because one of its entries may be a seal that forbids serving.
  if (!status.serving && status.applied < status.last_index) return Step::kRetryLater;
  if (const Status problem = why_not_served(record); !problem) {
    if (status.serving && fence(record) == Step::kRetryLater) return Step::kRetryLater;
    if (problem.code() == Code::kCorruption && reported_.insert(shard).second) {
      context_.log.error("shard_not_served", {{"shard", shard}, {"reason", problem}});
    }
    return Step::kDone;
  }
  if (!status.serving) {
    const bool is_prepared =
        !context_.host.status(shard) ||
        context_.host.prepare_to_serve(shard, handover_of(shard)) == Step::kDone;
    if (!is_prepared || !lead(record)) return Step::kRetryLater;
    if (status.seal)
      context_.log.info("shard_resumed", {{"shard", shard}, {"epoch", record.epoch()}});
  }
  return dismiss_previous_node(record);
}

const v1::ShardHandover* LocalShards::handover_of(ShardId shard) const {
  const auto kept = handovers_.find(shard);
  return kept == handovers_.end() ? nullptr : &kept->second;
}

Status LocalShards::lead(const v1::ShardPlacement& record) {
  const ShardId shard = placed_shard(record);
  if (!context_.host.status(shard)) SEGUE_RETURN_IF_ERROR(context_.host.open({shard, {}, {}, {}}));
  SEGUE_RETURN_IF_ERROR(context_.host.lead(shard, record.epoch(), handover_of(shard)));
  handovers_.erase(shard);
  return {};
}

Step LocalShards::dismiss_previous_node(const v1::ShardPlacement& record) {
  if (record.previous_node().empty()) return Step::kDone;
  if (context_.host.status(placed_shard(record))->epoch == record.epoch()) {
    v1::ShardPlacement changed = record;
    changed.clear_previous_node();
    context_.store.compare_and_swap(std::move(changed));
  }
  return Step::kRetryLater;
}

Step LocalShards::release(const v1::ShardPlacement& record) {
  const ShardId shard = placed_shard(record);
  const std::string& self = context_.options.node_id;
  const auto status = context_.host.status(shard);
  if (status && status->serving && fence(record) == Step::kRetryLater) return Step::kRetryLater;
  const auto copy = context_.copies.copy(shard);
  if (!copy || copy->dropped) return Step::kDone;

  const bool outdated_record =
      record.version() <= copy->version || (status && status->epoch > record.epoch());
  const bool arriving = copy->id != 0 && record.move().copy() == copy->id;
  if (outdated_record || arriving || record.previous_node() == self) return Step::kDone;
  if (context_.clock.now() >= next_drop_) drop(shard, record.version());
  return Step::kRetryLater;
}

// Stops serving a copy that has been replaced. A leader seals before it loses a shard, so this is
// needed only on a node that was started from an old disk image.
Step LocalShards::fence(const v1::ShardPlacement& record) {
  const ShardId shard = placed_shard(record);
  context_.host.begin_export(shard, [](const storage::ReplayedRecord&) {});
  const bool sealed = context_.host.seal(shard, {record.copy(), record.version()}).is_ok();
  context_.host.end_export(shard);
  return sealed ? Step::kDone : Step::kRetryLater;
}

void LocalShards::drop(ShardId shard, std::uint64_t version) {
  handovers_.erase(shard);
  const auto done = [this](const Status& status) {
    if (!status) next_drop_ = context_.clock.now() + kDropRetryDelay;
  };
  context_.drop_copy(shard, version, done, /*recycles=*/arriving_copy(shard).has_value());
}

Status LocalShards::accept_loss(const std::function<void()>& poll_disk) {
  std::vector<const v1::ShardPlacement*> adopted;
  for (const ShardId shard : context_.shards) {
    const v1::ShardPlacement& record = context_.record(shard);
    if (record.node() != context_.options.node_id || why_not_served(record)) continue;
    // Leave a shard that is sealed for its current move. The target may already be serving it, so
    // only the store may lift the seal.
    const auto status = context_.host.status(shard);
    if (status && status->seal && status->seal->copy == record.move().copy()) continue;
    std::optional<Status> stored;
    context_.copies.set_copy(shard, record.copy(), record.version(),
                             [&stored](Status result) { stored = std::move(result); });
    while (!stored) poll_disk();
    SEGUE_RETURN_IF_ERROR(*stored);
    adopted.push_back(&record);
  }
  // Leading writes to the log, and `poll_disk` must not consume those commits.
  for (const v1::ShardPlacement* record : adopted) {
    SEGUE_RETURN_IF_ERROR(lead(*record));
    context_.log.warn("shard_loss_accepted", {{"shard", record->shard()}});
  }
  return {};
}

}  // namespace segue::node
