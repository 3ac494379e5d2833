#include "node/cluster/replication/rebuild.h"

#include <algorithm>
#include <utility>

#include "common/catalog/replica_sets.h"

namespace segue::node {

bool lacks_replicas(const ReplicationContext& context, ShardId shard) {
  const v1::ReplicaSet* record = context.records.find(shard);
  if (record == nullptr) return false;
  const auto counts = [&](const v1::ReplicaSet::Replica& replica) {
    return replica.in_sync() &&
           context.full_disks.full_for(replica.node(), context.now()) == Duration::zero();
  };
  return std::cmp_less(std::ranges::count_if(record->replicas(), counts), context.config.factor);
}

Rebuild::Rebuild(ReplicationContext& context, ShardId shard, const FollowerProgress& target)
    : context_(context),
      shard_(shard),
      copy_(target.copy()),
      sender_(context.node, shard, {target.node(), context.catalog.endpoint_of(target.node())}) {}

bool Rebuild::is_repair() const {
  return !intact_at_ || context_.now() - *intact_at_ >= context_.timeouts.stall();
}

std::uint64_t Rebuild::rate(const ReplicaLeader& leader) const {
  if (is_repair()) return leader.is_serving() ? context_.config.recovery_bytes_per_second : 0;
  const v1::ShardPlacement& placement = context_.placement(shard_);
  return placement.has_move() ? placement.move().bytes_per_second()
                              : context_.move_bytes_per_second;
}

bool Rebuild::is_best_source() {
  if (count_in_sync(*context_.records.find(shard_)) == 1) return true;
  if (verified_ == nullptr) verified_ = context_.host.damage().verify(shard_);
  return *verified_ && !context_.host.log(shard_)->defect();
}

Result<Step> Rebuild::step(ReplicaLeader& leader) {
  const FollowerProgress* target = leader.find_copy(copy_);
  using State = FollowerProgress::State;
  if (target == nullptr || target->state() == State::kReplicating ||
      target->state() == State::kTooFarBehind) {
    return Step::kDone;
  }
  if (leader.is_serving() && !lacks_replicas(context_, shard_)) intact_at_ = context_.now();
  sender_.set_rate(rate(leader));
  SEGUE_RETURN_IF_ERROR(sender_.poll());
  if (!sender_.has_offered() && !is_best_source()) return Step::kRetryLater;
  if (sender_.offer() == Step::kRetryLater) return Step::kRetryLater;
  if (!sender_.has_begun()) {
    sender_.begin(copy_);
    context_.node.log.info("rebuild_started", {{"shard", shard_},
                                               {"node", node()},
                                               {"bytes", sender_.remaining_bytes()},
                                               {"staged_bytes", sender_.staged_bytes()}});
  }
  const Status sent = sender_.step();
  if (sent.code() == Code::kCorruption) context_.host.log(shard_)->note_defect({sent.message()});
  SEGUE_RETURN_IF_ERROR(sent);
  leader.set_rebuilding(copy_, sender_.convergence().pauses_publishers() &&
                                   sender_.stalled_for() < context_.timeouts.lease());
  SEGUE_RETURN_IF_ERROR(sender_.check_progress());
  return Step::kRetryLater;
}

}  // namespace segue::node
