#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "node/cluster/replication/replication_context.h"

namespace segue::node {

/// The leader's view of one follower. Finds the last entry on which their logs agree, sends the
/// later entries, and tracks the replies. Lives for one epoch and one copy id. Reactor thread only.
class FollowerProgress {
 public:
  enum class State {
    kProbing,      // waiting to learn where the follower's log ends
    kReplicating,  // sending entries
    kNoCopy,
    kTooFarBehind,  // the entries that the follower needs are gone, or a snapshot is smaller
  };

  /// `record` is the shard's current etcd record. `first_index` is the first entry of the leader's
  /// epoch. `fresh` means that this leader assigned the copy id, so a missing copy is new rather
  /// than lost. The references must outlive this object.
  FollowerProgress(ReplicationContext& context, const ReplicaLog& log, const v1::ReplicaSet& record,
                   const v1::ReplicaSet::Replica& replica, std::uint64_t first_index, bool fresh);

  /// Handles a reply. Returns true if the follower's nonce has changed. The caller must then call
  /// start_round() for every follower.
  bool on_reply(const v1::AppendReply& reply);
  /// Discards the follower's acknowledgements, and asks for a new one.
  void start_round();
  /// Sends the next entries if the link has room. Returns true if it sent any.
  bool send_entries(std::uint64_t keep_after);
  bool has_unsent() const;
  /// Sends a heartbeat if one is due.
  void send_heartbeat(std::uint64_t keep_after);
  /// Sends the handover message that makes this follower the next leader. The follower ignores it
  /// if its nonce has changed since it synced the log.
  void send_handover(std::uint64_t token, const v1::ShardHandover* handover);
  /// Updates the timers. Call on every tick.
  void on_tick();

  const std::string& node() const { return node_; }
  std::uint64_t copy() const { return copy_; }
  State state() const { return state_; }
  /// Returns the last index that the follower has acknowledged in this round.
  std::uint64_t synced() const { return synced_; }
  /// Returns the highest index that the follower has acknowledged in any round, or 0.
  std::uint64_t reached() const { return reached_; }
  /// Returns true if the follower's copy id is new, and it has yet to create or receive that copy.
  bool is_fresh() const { return fresh_; }
  /// Returns true if the follower is ready to receive its new copy, and needs a snapshot because
  /// the start of the log is no longer in memory.
  bool needs_snapshot() const;
  /// Returns true if the follower has needed the WAL, and has yet to be sent the entire log.
  bool is_catching_up() const { return feed_ != nullptr || needs_wal(); }
  /// Returns true if publishers must wait, so that the follower's lag shrinks.
  bool pauses_publishers() const {
    return feed_ != nullptr && feed_->convergence.pauses_publishers() && is_healthy() &&
           !context_.pace.is_slow(node_);
  }
  bool is_responsive() const { return silent_for() < context_.timeouts.lease(); }
  Duration silent_for() const { return context_.now() - heard_at_; }
  /// Returns true if the follower has a usable copy, replies, syncs and is not stopping.
  bool is_working() const;
  /// Returns true if is_working(), unless the follower's disk is full and the leader's is not.
  bool is_healthy() const;
  /// Returns the time since the leader sent the last request that the follower accepted. The lease
  /// is based on this time.
  Duration unanswered_for() const;

  /// Set while commits wait for a follower that is not in the in-sync set yet.
  bool joining = false;
  /// Set from when this leader adds a replica on a further node, until it starts to send a
  /// snapshot.
  bool is_added = false;
  /// When the follower entered or left the in-sync set, or began to catch up.
  TimePoint changed_at;
  /// The catalog index that a follower of shard 0 must have saved before it joins.
  std::optional<CatalogIndex> catalog_goal;

 private:
  /// Moves the send position to `previous`, and probes whether the follower has that entry.
  void restart(std::uint64_t previous);
  void probe();
  void on_mismatch(const v1::AppendReply& reply);
  /// Returns the lowest index from which the follower can catch up without a snapshot.
  std::uint64_t oldest_sendable() const;
  /// Starts or stops reading the WAL for the follower. Sets kTooFarBehind if a snapshot is smaller.
  void update_feed();
  /// Returns true if the next entries to send are no longer in memory.
  bool needs_wal() const { return sent_.index < log_.base().index; }
  bool has_next_entry() const;
  /// Returns true if the follower is short of memory or disk space, and commits do not wait for it.
  bool defers_entries() const;
  ReplicaLog::Entry take_next_entry();
  /// Returns true if the follower has had entries to sync, but has made no progress for much longer
  /// than the other nodes need.
  bool is_stalled() const;
  /// Returns the size of the leader's copy. Measures it at most once per lease.
  const v1::ShardSize& shard_size();
  /// Returns null if the link is down.
  ReplicaLink* connected();
  v1::Append& add_append(ReplicaLink& link, std::uint64_t keep_after);

  ReplicationContext& context_;
  const ReplicaLog& log_;
  const v1::ReplicaSet& record_;
  const std::string node_;
  const std::uint64_t copy_;
  bool fresh_;
  bool rebuilt_ = fresh_;  // true until a fresh copy has caught up for the first time
  bool wants_snapshot_ = false;
  State state_ = State::kProbing;
  std::uint64_t connection_ = 0;
  std::uint64_t nonce_ = 0;
  std::uint64_t round_ = 0;
  std::uint64_t round_start_ = 0;  // Append.previous_index of the round's first request
  LogPosition sent_;               // the last entry sent, which may no longer be in memory
  /// Supplies entries from the WAL. Kept until the follower has been sent the entire log.
  std::shared_ptr<CatchUp::Feed> feed_;
  std::uint64_t counted_ = 0;  // the last entry reported to `feed_->convergence`
  std::uint64_t synced_ = 0;
  std::uint64_t received_ = 0;  // the follower's last index, whether or not that entry matches
  std::uint64_t reached_ = 0;
  std::uint64_t sent_version_ = 0;   // the last record version sent on this connection
  std::uint64_t known_version_ = 0;  // the record version that the follower last reported
  TimePoint next_heartbeat_{};
  TimePoint heard_at_;
  TimePoint progress_at_;
  std::optional<TimePoint> answered_;  // see unanswered_for(); uses the lease clock
  v1::ShardSize size_;
  TimePoint size_expires_{};
};

}  // namespace segue::node
