#include "node/cluster/replication/rebuild.h"

#include "common/catalog/replica_sets.h"

namespace segue::node {

Rebuild::Rebuild(ReplicationContext& context, ShardId shard, const FollowerProgress& target,
                 std::uint64_t bytes_per_second)
    : context_(context),
      shard_(shard),
      copy_(target.copy()),
      sender_(context.node, shard,
              {target.node(), context.catalog.endpoint_of(target.node()), bytes_per_second}) {}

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
