#pragma once

#include <cstdint>
#include <optional>
#include <set>
#include <string>

#include "node/cluster/replication/follower_set.h"

namespace segue::node {

/// Leads one shard for one epoch. Commits log entries, serves clients while the lease holds,
/// updates the shard's record in etcd, and hands over the leadership. Reactor thread only.
class ReplicaLeader {
 public:
  /// `record` is the shard's current etcd record, and must name this node as the leader. `handover`
  /// is the previous leader's consumer state, and requires that this node has its entire log. The
  /// references must outlive this object, and the shard must stay open.
  ReplicaLeader(ReplicationContext& context, ReplicaLog& log, const v1::ReplicaSet& record,
                std::optional<v1::ShardHandover> handover);
  /// Stops serving, and makes the shard a follower.
  ~ReplicaLeader();
  ReplicaLeader(const ReplicaLeader&) = delete;
  ReplicaLeader& operator=(const ReplicaLeader&) = delete;

  std::uint64_t epoch() const { return epoch_; }
  /// Call when the record has changed within the epoch.
  void follow_record();
  /// Returns true if `record`, of a later epoch, is the result of this leader's handover.
  bool has_handed_over_with(const v1::ReplicaSet& record) const {
    return record.token() == handover_token_;
  }
  void on_reply(const std::string& node, const v1::AppendReply& reply);

  /// Advances the commit index from the followers' replies, and sends the heartbeats that are due.
  /// Starts serving or continues a handover if possible.
  void step();
  /// Sends each follower its next entries. Returns true if it sent any.
  bool send();
  bool has_unsent() const;
  /// Checks the lease and the timeouts, updates the record in etcd, and may start a handover.
  void on_tick();
  /// Returns true if this node must stop leading, although the record still names it. The followers
  /// then miss its heartbeats and elect another leader.
  bool must_resign() const { return resigned_; }
  /// Returns true if the shard is served, and needs nothing but heartbeats.
  bool is_idle() const { return followers_ && is_serving() && followers_->is_idle(); }

  /// Returns the nodes that the next commit waits for. They may include this node.
  std::set<std::string> slowest_replicas() const {
    return followers_ ? followers_->slowest_replicas() : std::set<std::string>();
  }
  /// Returns a follower that waits for a snapshot, or null.
  const FollowerProgress* find_snapshot_target() const;
  /// Returns the follower whose copy id is `copy`, or null.
  const FollowerProgress* find_copy(std::uint64_t copy) const;
  /// Sets the copy that is receiving a snapshot (0 for none), and whether publishers must wait.
  void set_rebuilding(std::uint64_t copy, bool pauses_publishers);
  /// Returns true if a handover is in progress, or a follower could take over now.
  bool can_hand_over() const { return !successor_.empty() || !choose_successor().empty(); }

  /// Returns an upper bound on the committed entries of this epoch and all earlier ones. Returns
  /// nullopt until the epoch's first entry is synced, because that entry fences earlier leaders.
  std::optional<LogPosition> committed_bound() const;

  bool is_serving() const { return context_.node.serves(shard_); }
  /// Returns why the shard is not served, or an empty string if it is served or briefly paused.
  std::string problem() const;
  void describe(v1::ReplicaReport& report) const;

 private:
  bool begin();
  bool can_serve() const;
  void stop_serving();
  bool predecessors_have_stopped();
  void change_record();
  std::string choose_successor() const;
  /// Returns true if this node should not lead, because it is stopping, slow or out of disk space.
  bool wants_to_hand_over() const;
  /// Returns the number of routers connected to `follower`, minus those connected to this node.
  int compare_routers(const FollowerProgress& follower) const;
  /// Returns true if a healthy follower has had more routers than this node for some time.
  bool is_cut_off_from_routers() const;
  void start_handover();
  void continue_handover();

  ReplicationContext& context_;
  ReplicaLog& log_;
  const v1::ReplicaSet& record_;
  const ShardId shard_;
  const std::uint64_t epoch_;
  const TimePoint began_;
  std::optional<v1::ShardHandover> handover_;  // consumer state for the next node to serve
  std::uint64_t first_index_ = 0;              // 0 until the epoch's first entry is logged
  std::optional<FollowerSet> followers_;       // set once that entry is synced
  std::uint64_t rebuilding_ = 0;
  bool pauses_publishers_ = false;
  TimePoint commit_progress_at_;
  TimePoint had_most_routers_at_;
  std::uint64_t committed_at_last_tick_ = 0;
  std::string successor_;  // set during a handover
  TimePoint handover_deadline_{};
  std::uint64_t handover_token_ = 0;
  /// Set from a handover's timeout until one more entry is logged. The write to etcd may still take
  /// effect. The extra entry then makes the successor discard the outdated consumer state.
  bool must_revoke_handover_ = false;
  TimePoint next_handover_{};
  bool resigned_ = false;
};

}  // namespace segue::node
