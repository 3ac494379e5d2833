#include "node/cluster/replication/follower_progress.h"

#include <algorithm>
#include <utility>

#include "common/base/check.h"
#include "common/catalog/replica_sets.h"

namespace segue::node {
namespace {

// The approximate size of one Append. Shards take turns on a link in units of this size.
constexpr std::uint64_t kAppendBytes = 256 << 10;

}  // namespace

FollowerProgress::FollowerProgress(ReplicationContext& context, const ReplicaLog& log,
                                   const v1::ReplicaSet& record,
                                   const v1::ReplicaSet::Replica& replica,
                                   std::uint64_t first_index, bool fresh)
    : changed_at(context.now()),
      context_(context),
      log_(log),
      record_(record),
      node_(replica.node()),
      copy_(replica.copy()),
      fresh_(fresh),
      heard_at_(changed_at),
      progress_at_(changed_at) {
  // Derive the round from the record's version, so that a late reply from an earlier copy cannot
  // count as an acknowledgement by this one.
  round_ = record.version() << 32;
  restart(std::max(first_index - 1, log.base().index));
}

void FollowerProgress::restart(std::uint64_t previous) {
  sent_ = log_.position(previous);
  probe();
}

void FollowerProgress::probe() {
  state_ = State::kProbing;
  feed_.reset();
  start_round();
}

void FollowerProgress::start_round() {
  ++round_;
  round_start_ = sent_.index;
  synced_ = 0;
  next_heartbeat_ = {};
}

bool FollowerProgress::on_reply(const v1::AppendReply& reply) {
  heard_at_ = context_.now();
  known_version_ = reply.version();
  wants_snapshot_ = reply.wants_snapshot();
  if (reply.round() != round_) return false;
  if (reply.result() == v1::AppendReply::RESULT_NO_COPY) {
    state_ = State::kNoCopy;
    synced_ = 0;
    return false;
  }
  if (std::exchange(nonce_, reply.nonce()) != reply.nonce()) {
    state_ = State::kProbing;
    return true;
  }
  if (reply.result() == v1::AppendReply::RESULT_RETRY) {
    // The follower may have discarded the entries in flight. Probe again for the end of its log.
    if (state_ != State::kReplicating) return false;
    probe();
    next_heartbeat_ = heard_at_ + context_.timeouts.tick() / 2;
    return false;
  }
  fresh_ = false;
  answered_ = std::min(TimePoint(Duration(reply.sent_at())), context_.lease_clock.now());
  if (reply.result() == v1::AppendReply::RESULT_MISMATCHED) {
    on_mismatch(reply);
    return false;
  }
  // After a snapshot, the follower is far ahead of `sent_`. Probe again from the end of the log.
  if (sent_.index < oldest_sendable() || (needs_wal() && sent_.index < reply.committed())) {
    restart(log_.last().index);
    return false;
  }
  if (std::exchange(state_, State::kReplicating) != State::kReplicating && reached_ == 0) {
    progress_at_ = heard_at_;
  }
  received_ = reply.last_index();
  synced_ = std::min(reply.synced(), sent_.index);
  if (synced_ > reached_) progress_at_ = heard_at_;
  reached_ = std::max(reached_, synced_);
  // The follower may have requested the snapshot based on an old record. Ignore the request if the
  // follower is in sync or joining, because its copy may be needed for a failover.
  if (wants_snapshot_ && !joining && !is_in_sync(record_, node_)) state_ = State::kTooFarBehind;
  update_feed();
  return false;
}

void FollowerProgress::on_mismatch(const v1::AppendReply& reply) {
  // If the follower's log is shorter, it may be a prefix of ours, so probe its last entry.
  // Otherwise probe its commit index, where the logs must agree. If we no longer have the entries
  // after that point, the follower needs a snapshot.
  const std::uint64_t previous = reply.last_index() < round_start_
                                     ? reply.last_index()
                                     : std::max(reply.committed(), oldest_sendable());
  if (previous < oldest_sendable() || previous >= round_start_) {
    state_ = State::kTooFarBehind;
  } else {
    restart(previous);
  }
}

std::uint64_t FollowerProgress::oldest_sendable() const {
  // An in-sync follower that needs entries from the WAL has lost committed data. Rebuild it
  // instead, because commits would have to wait while it catches up.
  return is_in_sync(record_, node_) ? log_.base().index : log_.oldest();
}

void FollowerProgress::update_feed() {
  const bool caught_up = state_ == State::kReplicating && sent_ == log_.last();
  if (caught_up) rebuilt_ = false;
  if (caught_up || state_ != State::kReplicating || !is_responsive()) return feed_.reset();
  if (!needs_wal()) return;
  if (sent_.index < oldest_sendable()) return restart(log_.last().index);
  if (feed_ != nullptr) return;
  // Do not compare the sizes right after a rebuild. On a busy shard with short queues, the log
  // written during a snapshot always exceeds the data, so the snapshot would repeat forever.
  if (!rebuilt_ && context_.catch_up.prefers_snapshot(shard_of(record_), sent_.index)) {
    state_ = State::kTooFarBehind;
    return;
  }
  feed_ = context_.catch_up.open(node_, shard_of(record_), sent_);
  counted_ = log_.last().index;
}

ReplicaLink* FollowerProgress::connected() {
  ReplicaLink* link = context_.link(node_);
  if (link != nullptr && std::exchange(connection_, link->connection()) != connection_) {
    sent_version_ = 0;
    probe();
  }
  update_feed();
  return link;
}

v1::Append& FollowerProgress::add_append(ReplicaLink& link, std::uint64_t keep_after) {
  if (std::exchange(sent_version_, record_.version()) != record_.version()) {
    *link.requests().add_records() = record_;
  }
  v1::Append& append = *link.requests().add_appends();
  append.set_shard(record_.shard());
  append.set_epoch(record_.epoch());
  append.set_nonce(nonce_);
  append.set_round(round_);
  append.set_sent_at(context_.lease_clock.now().time_since_epoch().count());
  append.set_previous_epoch(sent_.epoch);
  append.set_previous_index(sent_.index);
  append.set_committed(log_.applied());
  append.set_keep_after(keep_after);
  if (fresh_ && log_.base().index == 0) append.set_create_copy(copy_);
  if (link.health().disk_full()) *append.mutable_size() = shard_size();
  return append;
}

const v1::ShardSize& FollowerProgress::shard_size() {
  if (context_.now() < size_expires_) return size_;
  size_expires_ = context_.now() + context_.timeouts.lease();
  const MessageBytes messages = context_.host.message_bytes(shard_of(record_));
  size_.set_snapshot_bytes(context_.node.shard_bytes(shard_of(record_)));
  size_.set_queue_bytes(messages.queues);
  size_.set_stream_bytes(messages.streams);
  return size_;
}

bool FollowerProgress::has_next_entry() const {
  return needs_wal() ? feed_ != nullptr && !feed_->entries.empty() : sent_ != log_.last();
}

ReplicaLog::Entry FollowerProgress::take_next_entry() {
  if (!needs_wal()) return log_.entry(sent_.index + 1);
  ReplicaLog::Entry entry = std::move(feed_->entries.front());
  feed_->entries.pop_front();
  return entry;
}

bool FollowerProgress::defers_entries() const {
  // Send no new entries to a follower that is short of memory or disk space, unless commits wait
  // for it. Do resend the entries that it already has. They take no extra space, and it cannot
  // apply and free them until it knows that they match the leader's.
  const ReplicaLink* link = context_.link(node_);
  return link != nullptr && link->health().blocked() && !joining && !is_in_sync(record_, node_) &&
         sent_.index >= received_;
}

bool FollowerProgress::has_unsent() const {
  return state_ == State::kReplicating && has_next_entry() && context_.link(node_) != nullptr &&
         !defers_entries();
}

bool FollowerProgress::send_entries(std::uint64_t keep_after) {
  ReplicaLink* link = connected();
  if (!has_unsent() || !link->has_room()) return false;
  if (synced_ == sent_.index) progress_at_ = context_.now();
  v1::Append& append = add_append(*link, keep_after);
  std::uint64_t bytes = 0;
  while (bytes < kAppendBytes && has_next_entry()) {
    const ReplicaLog::Entry entry = take_next_entry();
    SEGUE_CHECK(entry.position.index == sent_.index + 1);
    sent_ = entry.position;
    v1::Append::Entry& described = *append.add_entries();
    described.set_command_bytes(static_cast<std::uint32_t>(entry.command.size()));
    described.set_body_bytes(static_cast<std::uint32_t>(entry.bodies.size()));
    link->add_bytes(entry.command);
    link->add_bytes(entry.bodies);
    bytes += entry.command.size() + entry.bodies.size();
  }
  if (feed_ != nullptr) feed_->convergence.on_sent(bytes);
  update_feed();
  return true;
}

void FollowerProgress::send_heartbeat(std::uint64_t keep_after) {
  ReplicaLink* link = connected();
  if (link == nullptr || (next_heartbeat_ != TimePoint() && context_.now() < next_heartbeat_))
    return;
  const bool catching_up = state_ != State::kReplicating && is_responsive();
  next_heartbeat_ =
      context_.now() + (catching_up ? context_.timeouts.tick() / 2 : context_.timeouts.heartbeat());
  add_append(*link, keep_after);
}

void FollowerProgress::send_handover(std::uint64_t token, const v1::ShardHandover* handover) {
  ReplicaLink* link = connected();
  if (link == nullptr) return;
  v1::Append& append = add_append(*link, 0);
  append.set_handover_token(token);
  if (handover != nullptr && handover->ByteSizeLong() <= kMaxHandoverBytes) {
    (void)handover->SerializeToString(append.mutable_handover());
  }
}

void FollowerProgress::on_tick() {
  if (feed_ != nullptr) {
    // Do not throttle publishers for an unhealthy follower. This includes a follower that makes no
    // progress because the shared WAL read has not reached its shard's entries yet.
    const std::uint64_t logged = log_.bytes_after(std::exchange(counted_, log_.last().index));
    if (is_healthy()) feed_->convergence.on_logged(logged);
  }
  // Deferred entries do not count as a stall. A stalled follower cannot join the in-sync set, and
  // the shard may need it to commit the acknowledgements that free its space.
  const bool awaits_joining = synced_ == sent_.index && !is_catching_up() && defers_entries();
  if (synced_ == log_.last().index || awaits_joining) progress_at_ = context_.now();
}

bool FollowerProgress::needs_snapshot() const {
  const ReplicaLink* link = context_.link(node_);
  return fresh_ && state_ == State::kNoCopy && known_version_ == record_.version() &&
         log_.base().index > 0 && is_responsive() && link != nullptr &&
         (!link->health().disk_full() || wants_snapshot_);
}

bool FollowerProgress::is_stalled() const {
  const Duration overdue = context_.now() - progress_at_ - context_.timeouts.lease();
  return overdue >= Duration::zero() && overdue >= context_.pace.extra_timeout(node_);
}

bool FollowerProgress::is_working() const {
  const auto link = context_.links.find(node_);
  return link != context_.links.end() && is_responsive() && !is_stalled() &&
         !link->second->health().leaving() && state_ <= State::kReplicating;
}

bool FollowerProgress::is_healthy() const {
  // A full disk makes a follower unhealthy, unless the leader's is full too. Removing the follower
  // would then cost a replica without letting any publish through.
  return is_working() &&
         (!context_.links.at(node_)->health().disk_full() || context_.health.disk_full());
}

Duration FollowerProgress::unanswered_for() const {
  return answered_ ? context_.lease_clock.now() - *answered_ : Duration::max();
}

}  // namespace segue::node
