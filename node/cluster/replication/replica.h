#pragma once

#include <cstdint>
#include <optional>
#include <span>
#include <string>

#include "common/base/step.h"
#include "node/cluster/replication/election.h"
#include "node/cluster/replication/replica_follower.h"
#include "node/cluster/replication/replica_leader.h"
#include "node/cluster/replication/stale_copy.h"

namespace segue::node {

/// This node's replica of one shard. Creates and deletes the local copy to match the shard's record
/// in etcd, and switches between follower, candidate and leader. Reactor thread only.
class Replica {
 public:
  /// `context` must outlive the replica. Stop the disk before destroying it.
  Replica(ReplicationContext& context, ShardId shard)
      : context_(context), shard_(shard), heard_at_(context.now()) {}

  /// Acts on a change of the record or of the log.
  void step();
  void on_tick();
  /// Returns true if no timeout can expire within ReplicationTimeouts::idle_tick_max().
  bool is_idle() const;
  /// Stops the replica permanently, and ends its leadership.
  void close();

  /// These handle untrusted messages from `node`. See ReplicaFollower::on_append().
  std::optional<v1::AppendReply> on_append(const std::string& node, const v1::Append& append,
                                           std::span<const SharedBytes> parts);
  v1::Vote on_poll(const std::string& node, const v1::Poll& poll);
  void on_vote(const std::string& node, const v1::Vote& vote);
  std::optional<v1::AppendReply> take_acknowledgement();

  /// Returns null unless this node leads the shard.
  ReplicaLeader* leader() { return leader_ ? &*leader_ : nullptr; }
  const ReplicaLeader* leader() const { return leader_ ? &*leader_ : nullptr; }
  /// Returns the id of the copy that may arrive as a snapshot, or 0.
  std::uint64_t awaited_copy() const;
  /// Returns true if the record lists this node, but its copy is unusable or not in sync.
  bool is_out_of_sync() const;
  const StaleCopy& stale_copy() const { return stale_; }
  /// Deletes the copy if it has been set aside.
  void discard_set_aside_copy();
  /// Makes this node the leader and only replica, with whatever data it has. Can lose messages.
  Status force_leader();
  /// Returns true if a stopping node should keep running for this shard: to hand it over, to be
  /// removed from its in-sync set, or to acknowledge a new leader's first entry.
  bool delays_shutdown() const;
  /// Stops leading, and writes the end of the committed log to etcd. Call on every tick in the last
  /// phase of a shutdown. Returns kRetryLater while the node should wait for that write.
  Step record_shutdown();

  /// Returns nullopt if there is nothing to announce to routers.
  std::optional<v1::ShardNotice> notice() const;
  /// Returns nullopt if the record does not list this node.
  std::optional<v1::ReplicaReport> report() const;

 private:
  enum class Role {
    kNoCopy,     // the record does not name an intact copy on this node
    kFollower,   // has `follower_`, as do kCandidate and kLeader
    kCandidate,  // has `election_`
    kLeader,     // has `leader_`
    kClosed,     // final
  };

  /// Changes the role, and destroys the state of the old one. Every transition starts or ends at
  /// kFollower, except the one to kClosed.
  void become(Role next);
  const v1::ReplicaSet* record() const { return context_.records.find(shard_); }
  /// Returns null unless this node has an intact copy with the id that the record names.
  ReplicaLog* usable_log() const;
  void follow_record();
  /// Returns true if this node has won an election or received a handover, but is not leading yet.
  bool has_won() const;
  void end_leadership(Role next = Role::kFollower);
  void end_election();
  /// Marks a copy with damaged messages as unusable, so that it is rebuilt. Does nothing while the
  /// shard depends on this copy. Requires that this node leads, or has just heard from the leader.
  void give_up_defective_copy();
  /// Reverses give_up_defective_copy() if no other replica has become the leader in time.
  void keep_unreplaced_copy();
  /// Deletes a partial snapshot that no transfer will continue. Also deletes a stale copy that is
  /// damaged, or whose node is no longer a replica.
  void drop_unneeded_files();
  void drop_copy();
  bool is_changing_copy() const {
    return changing_copy_ || context_.node.dropping.contains(shard_);
  }
  /// Stores the copy's id and opens the copy. Creates an empty copy if none exists.
  void create_copy(std::uint64_t id, std::uint64_t version);
  void create_record();
  void claim_alone(v1::ReplicaSet first);
  /// Returns true if the leader has been silent for so long that this node may vote to replace it.
  bool suspects_leader(Duration extra = {}) const;
  /// Returns true if this replica is in sync, and its log provably has every committed entry.
  bool has_proof() const;
  void run_election();
  /// Claims the next epoch in etcd if the votes suffice. Requires a running election.
  void claim_if_elected();
  std::string problem() const;

  ReplicationContext& context_;
  const ShardId shard_;
  std::uint64_t seen_version_ = 0;
  std::uint64_t seen_epoch_ = 0;
  std::uint64_t led_epoch_ = 0;
  bool elected_ = false;  // led_epoch_ began with an election, not with a handover
  TimePoint heard_at_;
  bool leader_restarted_ = false;  // if true, an election starts without the failure timeout
  std::uint64_t claim_token_ = 0;  // the token of this node's last claim to the leadership
  bool changing_copy_ = false;
  bool forcing_ = false;
  bool counted_damage_ = false;
  Role role_ = Role::kNoCopy;
  StaleCopy stale_{context_, shard_};
  std::optional<ReplicaFollower> follower_;
  std::optional<Election> election_;
  std::optional<ReplicaLeader> leader_;
};

}  // namespace segue::node
