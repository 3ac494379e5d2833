#pragma once

#include <cstdint>
#include <functional>
#include <list>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "node/cluster/replication/follower_progress.h"
#include "node/cluster/replication/replica_choice.h"

namespace segue::node {

/// Tracks all followers of one leader. Computes the commit index and the lease from their replies.
/// Also decides which nodes should have replicas, and which replicas are in sync. A "member" is a
/// replica in the in-sync set. Reactor thread only.
class FollowerSet {
 public:
  /// `record` is the shard's current etcd record. `first_index` is the first entry of the leader's
  /// epoch. The references must outlive this object.
  FollowerSet(ReplicationContext& context, const ReplicaLog& log, const v1::ReplicaSet& record,
              std::uint64_t first_index);

  /// Adds and removes followers to match the record. Call after the record has changed.
  void follow_record();
  std::list<FollowerProgress>& all() { return followers_; }
  const std::list<FollowerProgress>& all() const { return followers_; }
  FollowerProgress* find(const std::string& node);

  /// Returns true if commits must wait for `follower`.
  bool is_required(const FollowerProgress& follower) const;
  /// Returns the last index that the leader and all required followers have synced. Returns 0 if
  /// the in-sync set is too small to commit.
  std::uint64_t synced_everywhere() const;
  /// Returns the nodes that limit synced_everywhere(). They may include this node.
  std::set<std::string> slowest_replicas() const;
  /// Returns true if no other node can be serving the shard.
  bool has_lease() const;
  /// Returns the number of healthy followers in the in-sync set.
  std::uint32_t healthy_members() const;
  /// Like healthy_members(), but also counts followers whose only problem is a full disk.
  std::uint32_t working_members() const;
  /// Returns how much longer a commit timeout must be, to allow for the slowest required replica.
  Duration commit_time() const;
  /// Returns true if all replicas are in sync, have the entire log and have answered recently.
  bool is_idle() const;
  /// Returns the index up to which the log can be trimmed. Some replica may need the later entries.
  std::uint64_t keep_after() const;
  /// Returns why publishers must wait, if they must: a required follower is short of memory or disk
  /// space, or a follower is catching up too slowly.
  std::optional<v1::Throttle> throttle() const;

  /// Decides which out-of-sync followers are joining, so that commits wait for them. Requires that
  /// no compare-and-swap of the record is pending.
  void update_joining();
  /// Returns the next record to write to etcd, or nullopt if nothing needs to change. `rebuilding`
  /// is the id of the copy that is receiving a snapshot, or 0.
  std::optional<v1::ReplicaSet> plan(std::uint64_t rebuilding);
  /// Returns the nodes that should have replicas. The first is the best leader.
  std::vector<std::string> wanted_nodes() const;

 private:
  bool can_join(FollowerProgress& follower) const;
  bool is_candidate(const std::string& node) const;
  /// Returns the state of `node` for choose_replicas(). The caller must set its zone.
  ReplicaCandidate describe_candidate(const std::string& node) const;
  /// Returns about how many bytes a new copy takes. Measures that at most once per lease.
  std::uint64_t copy_bytes() const;
  void remove_slow_members(v1::ReplicaSet& next);
  void plan_in_sync(v1::ReplicaSet& next, std::uint64_t rebuilding);
  void plan_replicas(v1::ReplicaSet& next);
  std::uint64_t new_copy_id();
  void log_changes() const;

  ReplicationContext& context_;
  const ReplicaLog& log_;
  const v1::ReplicaSet& record_;
  const std::uint64_t first_index_;
  v1::ReplicaSet previous_;  // the record as of the last follow_record()
  std::list<FollowerProgress> followers_;
  std::set<std::uint64_t> planned_copies_;  // the new copy ids in the last plan
  mutable std::uint64_t copy_bytes_ = 0;
  mutable TimePoint copy_bytes_expire_{};
};

}  // namespace segue::node
