#pragma once

// Derives health, alarms and progress from a router's status report. The CLI and the
// HTTP API both use these functions, so that they agree. Pointers and references in the results
// point into the arguments.

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "common/catalog/replica_sets.h"
#include "common/certificates/certificate_expiry.h"
#include "segue/v1/client.pb.h"

namespace segue {

// ---- shards

/// Returns true if the shard is replicated, or will be once replication has started.
bool has_replicas(const v1::ShardDescription& shard);
/// Returns the record with the highest version that the catalog or a node knows. Its version is 0
/// if the shard has none.
const v1::ReplicaSet& newest_replica_set(const v1::ShardDescription& shard);
/// Returns the leader's report on the replica on `node`, or an empty report if there is none.
const v1::ReplicaReport::Follower& follower_report(const v1::ShardDescription& shard,
                                                   std::string_view node);
/// Returns the sorted ids of the nodes that have every confirmed message of the shard.
std::vector<std::string> in_sync_nodes(const v1::ShardDescription& shard);
/// Returns true if the shard should be replicated, but has fewer in-sync replicas than the factor.
bool is_under_replicated(const v1::ShardDescription& shard);
/// Returns the node from which a move starts. That is the leader, except after a failover.
const std::string& home_of(const v1::ShardDescription& shard);

enum class MovePhase {
  kNone,
  kUnreported,  // the shard is to move, but its node has not reported how far it is
  kQueued,
  kCopying,
  kCatchingUp,
  kSwitching,  // the target has all data, and is about to lead
  kFinishing,  // the target leads, and the records or the source's copy are being cleaned up
};
MovePhase move_phase(const v1::ShardDescription& shard);
inline bool is_moving(const v1::ShardDescription& shard) {
  return move_phase(shard) != MovePhase::kNone;
}

// ---- progress

/// The work that is left for moves, or for replicas that are catching up or being rebuilt.
struct Progress {
  std::uint64_t bytes_left = 0;
  std::uint64_t bytes_per_second = 0;

  /// Returns the estimated time until the end, or nullopt while nothing is gained.
  std::optional<std::uint64_t> seconds_left() const;
  Progress& operator+=(const Progress& other);
};
/// Returns the progress of a snapshot if the follower needs one, and otherwise that of its log.
Progress progress_of(const v1::ReplicaReport::Follower& follower);
/// Returns the progress of the move that `report` describes.
Progress progress_of(const v1::ShardReport& report);
/// Returns the progress of the shard's move, if any.
Progress progress_of_move(const v1::ShardDescription& shard);
/// Returns the total progress of the replicas on `node` that are not in sync, except those that are
/// set aside.
Progress progress_of_recovery(const v1::ClusterStatusOk& cluster, const v1::NodeDescription& node);

// ---- nodes

/// Returns the node with `id`, or null.
const v1::NodeDescription* find_node(const v1::ClusterStatusOk& cluster, std::string_view id);
/// Returns the number of replicated shards that still need `node`.
std::size_t replicas_on(const v1::ClusterStatusOk& cluster, std::string_view node);
/// Returns true if `node` has finished draining and can be removed.
bool is_drained(const v1::ClusterStatusOk& cluster, const v1::NodeDescription& node);
/// Returns the problem and its remedy if the node's drain cannot end, because a move was cancelled
/// or given up. Otherwise returns an empty string.
std::string drain_problem(const v1::ClusterStatusOk& cluster, const v1::NodeDescription& node);

/// Returns true if the node's copy of `shard` has committed entries that the leader lacks.
bool is_set_aside(const v1::NodeDescription& node, std::uint32_t shard);
/// Returns the problem and its remedy if the node has data that the cluster has lost, or else an
/// empty string.
std::string set_aside_problem(const v1::NodeDescription& node);
/// Returns the problem and its remedy if one of the node's old partitions has been draining for two
/// minutes, or else an empty string. Names no queue, because every user may read the status.
std::string resize_problem(const v1::NodeDescription& node);
/// Returns a warning if a certificate has less than 31 days and less than a quarter of its lifetime
/// left. Otherwise returns an empty string.
std::string certificate_problem(Validity validity, std::int64_t now_ms);
/// Lists the members of each version, or returns an empty string if all run the same version.
std::string version_problem(const v1::ClusterStatusOk& cluster);

// ---- consumers

/// A consumer counts as stalled once its oldest unsettled delivery has stayed the same for this
/// long.
inline constexpr std::uint64_t kStalledConsumerMs = 60'000;
/// A delivery or upload that has waited this long for a router's memory raises an alarm.
inline constexpr std::uint64_t kLongMemoryWaitMs = 30'000;
/// Returns a sentence that names the holders, after a space. It is empty if there are none.
std::string holders_sentence(const google::protobuf::RepeatedPtrField<v1::MemoryHolder>& holders);

// ---- the cluster

/// Explains a replicated cluster whose running nodes are all empty. It names no member, because
/// routers also send it to clients that have not logged in.
inline constexpr std::string_view kEmptyNodesProblem =
    "no running node has any data, but etcd has records of this cluster. Start any node that is "
    "down, and check that the nodes' volumes are mounted. If all data is lost, restore a backup, "
    "or delete the cluster's keys in etcd and restart all nodes and routers to begin with an empty "
    "cluster (docs/how-to/respond-to-failures.md#all-data-directories-are-empty)";
/// Returns true if the connected nodes should all have replicas, and none of them has one. Needs
/// the nodes' reports, which only the reply to shard_status has.
bool nodes_are_empty(const v1::ClusterStatusOk& cluster);

struct Alarm {
  v1::AlarmKind kind;
  /// The node or router concerned. Empty for an alarm about shards or the catalog's size.
  std::string member;
  std::string reason;
  /// True if some publishes or declares fail or wait.
  bool affects_service;
};
/// Returns the active alarms. One about shards that cannot be served comes first.
std::vector<Alarm> alarms_of(const v1::ClusterStatusOk& cluster);

std::vector<std::uint32_t> under_replicated_shards(const v1::ClusterStatusOk& cluster);
/// Returns true if every router and node is up, every router reaches every node, and the catalog
/// and all shards are available.
bool healthy(const v1::ClusterStatusOk& cluster);
/// Returns true if a shard lacks an in-sync replica, or a node has a problem with etcd. A further
/// failure may then make shards unavailable. Also returns true while a copy is set aside, a node
/// blocks publishes or has stopped a queue, or a message has waited long for a router's memory.
bool degraded(const v1::ClusterStatusOk& cluster);

}  // namespace segue
