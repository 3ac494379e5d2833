#include "node/replication/rebuild.h"

#include <algorithm>
#include <utility>

#include "common/catalog/replica_sets.h"

namespace segue::node {
namespace {

// A checkpoint and the install report no progress, and take longer the more the shard holds.
constexpr Duration kRebuildStallLimit = std::chrono::seconds(60);

}  // namespace

Rebuild::Rebuild(ReplicationContext& context, ShardId shard, const FollowerStream& target,
                 std::uint64_t bytes_per_second)
    : context_(context),
      shard_(shard),
      node_(target.node()),
      copy_(target.copy()),
      bytes_per_second_(bytes_per_second),
      link_(context.node, node_),
      convergence_(2 * context.node.options.window_bytes) {}

bool Rebuild::is_best_source() {
  if (count_in_sync(*context_.records.find(shard_)) == 1) return true;
  if (verified_ == nullptr) verified_ = context_.host.damage().verify(shard_);
  return *verified_ && !context_.host.log(shard_)->defect();
}

Result<bool> Rebuild::step(ReplicaLeader& leader) {
  const FollowerStream* target = leader.find_copy(copy_);
  if (target == nullptr || target->state() == FollowerStream::State::kStreaming) return true;
  SEGUE_RETURN_IF_ERROR(link_.poll());
  if (!offered_ && !is_best_source()) return false;
  if (link_.is_up() && !std::exchange(offered_, true)) {
    v1::Transfer transfer;
    transfer.mutable_offer()->set_shard(shard_.value);
    transfer.mutable_offer()->set_bytes(context_.node.shard_bytes(shard_));
    link_.send(std::move(transfer));
  }
  // The target answers the offer only after its other transfers, however long they take.
  if (link_.target().window_bytes() == 0) return false;
  const TimePoint now = context_.now();
  if (!sender_) {
    v1::Transfer transfer;
    transfer.set_begin(copy_);
    link_.send(std::move(transfer));
    sender_.emplace(context_.node, shard_, bytes_per_second_, link_, convergence_);
    began_ = now;
  }
  const Status sent = sender_->step();
  if (sent.code() == Code::kCorruption) context_.host.log(shard_)->note_defect({sent.message()});
  SEGUE_RETURN_IF_ERROR(sent);
  if (link_.target().has_applied()) convergence_.limit_publishers(true);
  const TimePoint progress_at = std::max({began_, link_.answered_at(), sender_->next_chunk_at()});
  leader.set_rebuilding(
      copy_, convergence_.holds_publishers() && now - progress_at < context_.timeouts.lease());
  if (now - progress_at < std::max(kRebuildStallLimit, progress_at - began_)) return false;
  return Status(Code::kTimeout, "the transfer makes no progress; check the disks of both nodes");
}

}  // namespace segue::node
