#include "node/cluster/replication/replica_follower.h"

#include <algorithm>
#include <utility>

#include "common/base/check.h"
#include "common/catalog/replica_sets.h"

namespace segue::node {

v1::AppendReply reply_to(const v1::Append& append, v1::AppendReply::Result result) {
  v1::AppendReply reply;
  reply.set_shard(append.shard());
  reply.set_result(result);
  reply.set_epoch(append.epoch());
  reply.set_round(append.round());
  reply.set_sent_at(append.sent_at());
  return reply;
}

ReplicaFollower::ReplicaFollower(ReplicationContext& context, ReplicaLog& log)
    : context_(context), log_(log), answered_epoch_(log.newest_record().epoch()) {
  // Promises are not stored, and this node may have made one just before it restarted. Assume a new
  // promise to every in-sync replica, because any of them could have been the leader.
  for (const v1::ReplicaSet::Replica& replica : log.newest_record().replicas()) {
    if (replica.in_sync()) promises_[replica.node()] = context.now() + context.timeouts.failure;
  }
  renew_nonce();
}

void ReplicaFollower::renew_nonce() {
  nonce_ = context_.node.random.next_u64() | 1;
  reply_.Clear();
}

bool ReplicaFollower::may_support(const v1::ReplicaSet& record) const {
  // Ignore promises to nodes in the new in-sync set. The new leader cannot commit without such a
  // node, and that node stops serving before it acknowledges the new leader.
  return !is_in_sync(record, context_.self()) ||
         std::ranges::all_of(promises_, [&](const auto& promise) {
           return promise.second <= context_.now() || is_in_sync(record, promise.first);
         });
}

void ReplicaFollower::release_promises(std::uint64_t epoch, const std::string& leader) {
  if (log_.position(log_.committed()).epoch != epoch) return;
  std::erase_if(promises_, [&](const auto& promise) { return promise.first != leader; });
}

void ReplicaFollower::check_complete(const v1::ReplicaSet& record) {
  if (complete_ || caught_up_epoch_ != record.epoch()) return;
  complete_ = context_.records.can_swap(shard_of(record));
}

bool ReplicaFollower::may_answer(const v1::ReplicaSet& record) {
  const bool same_leader = record.epoch() == answered_epoch_;
  if (same_leader ? context_.now() < quiet_until_ : !may_support(record)) return false;
  quiet_until_ = {};
  answered_epoch_ = record.epoch();
  promises_[record.leader()] = context_.now() + context_.timeouts.failure;
  return true;
}

std::optional<v1::AppendReply> ReplicaFollower::on_append(const v1::ReplicaSet& record,
                                                          const v1::Append& append,
                                                          std::span<const SharedBytes> parts) {
  SEGUE_CHECK(append.epoch() == record.epoch() && log_.leading_epoch() == 0);
  // Read etcd before accepting requests. A node that starts from an old disk image may not know
  // that it once replaced this leader. Its acknowledgements would let that leader commit again.
  const bool usable = append.nonce() == nonce_ && context_.records.has_read() && may_answer(record);
  const bool same_round = reply_.epoch() == append.epoch() && reply_.round() == append.round();
  reply_ = reply_to(
      append, usable ? accept(record.leader(), append, parts) : v1::AppendReply::RESULT_RETRY);
  reply_.set_nonce(nonce_);
  reply_.set_version(record.version());
  reply_.set_last_index(log_.last().index);
  reply_.set_committed(log_.applied());
  if (reply_.result() != v1::AppendReply::RESULT_MATCHED) return reply_;
  reply_.set_synced(std::min(matched_, log_.synced()));
  // take_acknowledgement() replies to new entries after they are synced.
  if (!parts.empty() && same_round) return std::nullopt;
  acknowledged_ = reply_.synced();
  return reply_;
}

v1::AppendReply::Result ReplicaFollower::accept(const std::string& leader, const v1::Append& append,
                                                std::span<const SharedBytes> parts) {
  if (!log_.matches({append.previous_epoch(), append.previous_index()})) {
    return v1::AppendReply::RESULT_MISMATCHED;
  }
  has_matched_ |= !parts.empty();
  matched_ = append.previous_index();
  for (std::size_t at = 0; at < parts.size(); at += 2) {
    const std::optional<EntryHeader> header = EntryHeader::read(parts[at].view());
    const Status appended =
        header && header->position.index == ++matched_ && header->position.epoch <= append.epoch()
            ? log_.append(parts[at], parts[at + 1])
            : Status(Code::kCorruption, "the leader sent an entry out of order");
    if (appended) continue;
    if (appended.code() == Code::kCorruption && !std::exchange(reported_refusal_, true)) {
      context_.node.log.error("entry_refused", {{"shard", append.shard()}, {"reason", appended}});
    }
    return v1::AppendReply::RESULT_RETRY;
  }
  SEGUE_CHECK(matched_ <= log_.last().index);
  log_.commit(std::min(append.committed(), matched_));
  release_promises(append.epoch(), leader);
  log_.trim(append.keep_after(), false);
  if (matched_ >= std::max(append.committed(), log_.base().index) &&
      log_.position(matched_).epoch == append.epoch()) {
    caught_up_epoch_ = append.epoch();
  }
  return v1::AppendReply::RESULT_MATCHED;
}

void ReplicaFollower::on_handover(const v1::Append& append) {
  const LogPosition end{append.previous_epoch(), append.previous_index()};
  if (append.nonce() != nonce_ || !log_.matches(end)) return;
  handover_token_ = append.handover_token();
  handover_ = append.handover();
  handover_position_ = end;
}

std::optional<v1::AppendReply> ReplicaFollower::take_acknowledgement() {
  const std::uint64_t synced = std::min(matched_, log_.synced());
  if (reply_.result() != v1::AppendReply::RESULT_MATCHED || synced <= acknowledged_) return {};
  reply_.set_synced(acknowledged_ = synced);
  return reply_;
}

std::optional<v1::ShardHandover> ReplicaFollower::take_handover() {
  const std::string bytes = std::exchange(handover_, {});
  v1::ShardHandover handover;
  if (bytes.empty() || handover_position_ != log_.last() || !handover.ParseFromString(bytes)) {
    return std::nullopt;
  }
  return handover;
}

}  // namespace segue::node
