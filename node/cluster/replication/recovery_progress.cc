#include "node/cluster/replication/recovery_progress.h"

#include <algorithm>
#include <chrono>

#include "common/base/utf8.h"
#include "common/catalog/replica_sets.h"

namespace segue::node {

void RecoveryProgress::on_tick(std::deque<Replica>& replicas) {
  const TimePoint now = context_.now();
  if (now < next_sample_) return;
  next_sample_ = now + ProgressMeter::kInterval;
  std::erase_if(snapshots_, [&](const auto& entry) {
    const auto& [shard, copy] = entry.first;
    const ReplicaLeader* leader = replicas[shard.value].leader();
    return leader == nullptr || leader->find_copy(copy) == nullptr ||
           !context_.placement(shard).has_move();
  });
  Meters sampled;
  for (std::uint32_t shard = 0; shard < replicas.size(); ++shard) {
    if (replicas[shard].leader() == nullptr) continue;
    const v1::ReplicaSet& record =
        *context_.records.find(ShardId(static_cast<std::uint16_t>(shard)));
    if (std::cmp_equal(count_in_sync(record), record.replicas_size())) continue;
    v1::ReplicaReport report;
    report.set_shard(shard);
    replicas[shard].leader()->describe(report);
    for (const v1::ReplicaReport::Follower& follower : report.followers()) {
      // Leave out a follower that waits for a snapshot. The shard's size changes by a few bytes
      // meanwhile, which would count as a speed and give an estimate of months.
      if (is_in_sync(record, follower.node()) || follower.rebuilding()) continue;
      const Meters::key_type key(shard, follower.node());
      (sampled[key] = meters_[key]).sample(follower.lag_bytes(), now);
    }
  }
  meters_ = std::move(sampled);
}

const ShardSender* RecoveryProgress::sender_to(ShardId shard, const std::string& node) const {
  const bool running = rebuild_ && rebuild_->shard() == shard && rebuild_->node() == node &&
                       rebuild_->sender().has_begun();
  return running ? &rebuild_->sender() : nullptr;
}

std::uint64_t RecoveryProgress::catch_up_speed(ShardId shard, const std::string& node) const {
  const auto meter = meters_.find({shard.value, node});
  return meter != meters_.end() ? meter->second.bytes_per_second() : 0;
}

void RecoveryProgress::describe(v1::ReplicaReport& report) const {
  const ShardId shard(static_cast<std::uint16_t>(report.shard()));
  for (v1::ReplicaReport::Follower& follower : *report.mutable_followers()) {
    if (!follower.rebuilding()) {
      follower.set_bytes_per_second(catch_up_speed(shard, follower.node()));
    } else if (const ShardSender* sender = sender_to(shard, follower.node())) {
      follower.set_bytes_per_second(sender->speed());
      follower.set_snapshot_bytes_left(sender->remaining_bytes());
    } else {
      follower.set_snapshot_bytes_left(context_.node.shard_bytes(shard));
    }
  }
}

// ---- Moves

RecoveryProgress::Snapshot RecoveryProgress::snapshot_of(const CopyKey& key) const {
  const auto found = snapshots_.find(key);
  Snapshot earlier = found != snapshots_.end() ? found->second : Snapshot();
  if (!rebuild_ || CopyKey(rebuild_->shard(), rebuild_->copy()) != key) return earlier;
  const ShardSender& sender = rebuild_->sender();
  if (!sender.has_begun()) return earlier;
  return {sender.staged_bytes() + sender.sent_bytes(), std::min(earlier.began, sender.began())};
}

void RecoveryProgress::on_rebuild_ended(const Status& outcome) {
  const CopyKey key(rebuild_->shard(), rebuild_->copy());
  Snapshot ended = snapshot_of(key);
  ended.problem = printable(outcome.message());
  snapshots_[key] = std::move(ended);
}

void RecoveryProgress::describe_move(const ReplicaLeader* leader, v1::ShardReport& report) const {
  const ShardId shard(static_cast<std::uint16_t>(report.shard()));
  const v1::ReplicaSet* record = context_.records.find(shard);
  const std::string& target = context_.placement(shard).move().target();
  if (record == nullptr || find_replica(*record, target) == nullptr) return;
  v1::ShardReport::Phase phase = v1::ShardReport::PHASE_NONE;
  std::uint64_t copied = 0;
  std::uint64_t left = 0;
  TimePoint began = context_.now();
  // Look at all replicas, because a drain may hand the shard to a follower and copy it elsewhere.
  for (const v1::ReplicaSet::Replica& replica : record->replicas()) {
    const FollowerProgress* follower = leader ? leader->find_copy(replica.copy()) : nullptr;
    if (follower == nullptr) continue;
    const Snapshot snapshot = snapshot_of({shard, replica.copy()});
    copied += snapshot.copied_bytes;
    began = std::min(began, snapshot.began);
    if (replica.in_sync()) continue;
    if (const ShardSender* sender = sender_to(shard, replica.node())) {
      phase = v1::ShardReport::PHASE_COPYING;
      left += sender->remaining_bytes();
      report.set_bytes_per_second(sender->speed());
    } else if (follower->is_fresh() || follower->state() > FollowerProgress::State::kReplicating) {
      if (phase != v1::ShardReport::PHASE_COPYING) phase = v1::ShardReport::PHASE_QUEUED;
      left += report.bytes() - std::min(report.bytes(), snapshot.copied_bytes);
      // A router takes the problem of a shard that is not served as the reason for that.
      if (report.serving() && report.problem().empty()) report.set_problem(snapshot.problem);
    } else if (replica.node() == target || snapshot.copied_bytes > 0) {
      if (follower->reached() > 0)
        left += context_.host.log(shard)->bytes_after(follower->reached());
      if (phase != v1::ShardReport::PHASE_NONE) continue;
      phase = v1::ShardReport::PHASE_CATCHING_UP;
      report.set_bytes_per_second(catch_up_speed(shard, replica.node()));
    }
  }
  report.set_phase(phase);
  report.set_copied_bytes(copied);
  report.set_total_bytes(copied + left);
  report.set_elapsed_ms(
      static_cast<std::uint64_t>((context_.now() - began) / std::chrono::milliseconds(1)));
}

}  // namespace segue::node
