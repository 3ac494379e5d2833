#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "node/cluster/replication/outdated_copies.h"
#include "node/cluster/replication/pace_meter.h"
#include "node/cluster/replication/rebuild.h"
#include "node/cluster/replication/recovery_progress.h"
#include "node/cluster/replication/replica.h"
#include "node/cluster/replication/shutdown_sequence.h"
#include "node/cluster/transfer/transfer_owner.h"

namespace segue::node {

/// Runs all replicas on one node. Dispatches messages, etcd records and timers to them, and batches
/// their output. See docs/design/replication.md. Does nothing until configure() supplies a store.
/// Reactor thread only.
class Replicator final : public TransferOwner {
 public:
  /// The objects in `parts` must outlive the replicator. Call close() before stopping the disk, and
  /// stop the disk before destroying the replicator.
  explicit Replicator(ReplicationParts parts);

  /// Adopts the replication settings and zones of `config`. `store` replaces the current one unless
  /// it is null.
  void configure(const ClusterConfig& config, std::unique_ptr<RecordStore> store);
  const ReplicationConfig& config() const { return context_.config; }
  /// Marks every local copy as defective, so that it is rebuilt if another replica is in sync.
  void distrust_copies(const std::string& reason);

  // ---- Event loop

  /// Reads replies and runs the timers. Call first in each loop iteration, so that a node without a
  /// lease handles no requests. Returns true if more replies may be waiting.
  bool poll();
  /// Does the work that is due and sends the output. Call after taking commits from the disk, and
  /// before flushing it. Returns true if it may have given the disk something to write.
  bool step();
  TimePoint next_timer() const;
  /// Returns and clears whether the state that describe() reports to routers may have changed.
  bool take_state_changed() { return std::exchange(state_changed_, false); }

  /// Starts a graceful shutdown (see ShutdownSequence).
  void leave();
  /// Returns true once the shutdown has nothing left to wait for. Requires leave().
  bool has_left() const { return shutdown_.is_finished(); }
  /// Stops serving. Only the report methods may be called afterwards.
  void close();

  // ---- Peers

  void on_peer_up(PeerId peer, const PeerIdentity& identity);
  void on_peer_lost(PeerId peer) { callers_.erase(peer); }
  /// Handles an untrusted frame of requests. An error closes the link.
  Status on_requests(PeerId peer, const std::string& requests, const SharedBytes& bytes);
  Status override_placement(const v1::OverridePlacement& request);

  // ---- Transfers

  std::optional<storage::ShardCopy> arriving_copy(ShardId shard) const override;
  bool replaces_copy(ShardId shard) const override {
    return replicas_.at(shard.value).stale_copy().is_replaceable();
  }
  bool needs_repair(ShardId shard) const override { return lacks_replicas(context_, shard); }
  Status append(const storage::ReplayedRecord& /*entry*/) override {
    return Status(Code::kFrameError, "a replica takes log entries only in replication requests");
  }
  /// Stops sending a snapshot of `shard`, if this node is doing so.
  void abandon_rebuild(ShardId shard);

  // ---- Reports

  void describe(v1::NodeState& state) const;
  std::vector<v1::ReplicaReport> reports() const;
  /// Returns the nodes that the shard's next commit waits for, or nothing unless this node leads
  /// it.
  std::set<std::string> slowest_replicas(ShardId shard) const;
  /// Returns nullopt if replication is not configured.
  std::optional<ReplicationStatistics> statistics() const;
  /// Returns why the replicas keep the node from being ready, or an empty string.
  std::string readiness_problem();
  /// Returns true once this node takes part in replication.
  bool is_active() const { return !replicas_.empty(); }

 private:
  /// A node that sends requests to this one.
  struct Caller {
    std::string node;
    v1::ReplicationReplies replies = {};
    bool has_replies = false;
    std::uint64_t reported_bytes = 0;
  };

  Replica* find(std::uint32_t shard);
  void on_replies(const std::string& node, const v1::ReplicationReplies& replies);
  void tick();
  /// Switches an idle node back to the normal tick interval.
  void on_activity();
  void choose_next_tick();
  void update_links();
  void update_health();
  void update_full_disks();
  void read_other_sources();
  bool is_ready() const;
  /// Returns true if this node has no catalog, and a shard has no leader to copy its data from.
  bool lacks_source() const;
  std::uint32_t shard_count() const { return static_cast<std::uint32_t>(replicas_.size()); }
  /// Creates a Replica for each shard of the data directory that has none yet.
  void add_replicas();
  void choose_catalog_source();
  void step_replica(ShardId shard);
  void send_entries();
  void send_replies();
  void step_rebuild();
  /// Ends the running rebuild if it is complete or has failed.
  void continue_rebuild();
  /// Returns a shard with a follower that waits for a snapshot, and for which `suits` is true.
  std::optional<ShardId> find_rebuild(const std::function<bool(ShardId)>& suits);
  void end_rebuild(const Status& outcome = {});
  std::uint64_t count_out_of_sync() const;
  std::uint64_t count_set_aside() const;

  PlacementRecords& records_;
  ReplicationContext context_;
  PaceMeter pace_meter_{context_};
  std::deque<Replica> replicas_;  // by shard
  std::map<PeerId, Caller> callers_;
  std::vector<PeerId> leader_peers_;  // by shard: the link of the last accepted request
  std::set<ShardId> changed_;
  std::deque<ShardId> unsent_;  // shards whose entries wait for room on a link, served round-robin
  std::optional<Rebuild> rebuild_;
  RecoveryProgress progress_{context_, rebuild_};
  OutdatedCopies outdated_{context_};
  ShutdownSequence shutdown_{context_};
  TimePoint next_rebuild_{};
  /// Repairs lose their priority for a growing time after each failure, so that one that keeps
  /// failing cannot starve the moves.
  Duration repair_backoff_{};
  TimePoint repairs_first_at_{};
  TimePoint next_tick_ = TimePoint::max();  // no tick runs without a store
  TimePoint polled_at_{};
  TimePoint active_at_{};
  CatalogIndex seen_catalog_index_;
  std::uint64_t seen_record_changes_ = 0;
  bool active_ = false;  // true if there was activity since the last tick
  bool idle_ = false;
  TimePoint had_space_at_{};
  bool awaits_etcd_ = false;  // true from configure() until the first request to etcd ends
  bool was_ready_ = false;
  std::uint32_t known_shards_ = 0;  // the catalog's shard count when `was_ready_` was set
  bool lacked_source_ = false;
  bool health_changed_ = false;
  bool state_changed_ = false;
};

}  // namespace segue::node
