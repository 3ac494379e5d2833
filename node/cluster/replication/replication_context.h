#pragma once

#include <algorithm>
#include <chrono>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>

#include "common/config/config.h"
#include "common/zmq/cluster_protocol.h"
#include "node/base/peer/link_server.h"
#include "node/base/shard_layout.h"
#include "node/catalog/node_catalog.h"
#include "node/cluster/replication/catch_up.h"
#include "node/cluster/replication/full_disks.h"
#include "node/cluster/replication/pace_monitor.h"
#include "node/cluster/replication/placement_records.h"
#include "node/cluster/replication/replica_link.h"
#include "node/cluster/transfer/transfer_context.h"
#include "node/shards/host/replica_host.h"
#include "storage/api/disk_log.h"

namespace segue::node {

/// The protocol's timeouts, as fractions of replication.failure_timeout. The comments give the
/// defaults. See docs/design/replication.md for how they depend on each other.
struct ReplicationTimeouts {
  /// Followers replace a leader that has been silent for this long: 1.5 s.
  Duration failure{};

  /// The interval between checks of the timeouts: 50 ms.
  Duration tick() const { return std::min(failure / 30, idle_tick_min()); }
  /// The tick and heartbeat interval on an idle node: 350 to 450 ms. It is shorter than the largest
  /// step of RunningClock, so that a suspended process ticks and checks its leases on resuming.
  Duration idle_tick_max() const {
    return std::min<Duration>(failure * 3 / 10, std::chrono::milliseconds(450));
  }
  Duration idle_tick_min() const { return idle_tick_max() * 7 / 9; }
  /// The interval between messages to an idle follower: 200 ms.
  Duration heartbeat() const { return failure * 2 / 15; }
  /// The length of a leader's lease: 1 s. A follower that is silent for this long is out of sync.
  Duration lease() const { return failure * 2 / 3; }
  /// A leader that cannot commit stops serving after this long: 3 s.
  Duration stall() const { return failure * 2; }
  /// The time after which any previous leader has stopped serving: 3.5 s.
  Duration predecessor() const { return failure * 7 / 3; }
};

struct ReplicationStatistics {
  std::uint64_t failovers = 0;  // epochs that this node has claimed
  std::uint64_t handovers = 0;  // shards that this node has handed over
  std::uint64_t rebuilds = 0;   // snapshots that this node has sent
  std::uint64_t damaged_copies = 0;
  std::uint64_t out_of_sync = 0;  // replicas on this node that are unusable or not in sync
  std::uint64_t set_aside_copies = 0;
  std::uint64_t retained_bytes = 0;  // committed entries in memory
  bool etcd_reachable = false;
  std::uint64_t frozen_shards = 0;
  PaceMonitor::Cause slow = PaceMonitor::Cause::kNone;
  std::map<std::string, Duration> round_trips = {};  // by peer
};

/// The collaborators of Replicator.
struct ReplicationParts {
  TransferContext& node;
  PlacementRecords& records;
  /// Ends any transfer of a shard from or to this node. Call before replacing or dropping a copy.
  std::function<void(ShardId)> end_transfers;
  /// Removes and returns the consumers and deliveries that were saved when a move sealed the shard.
  /// The first leader restores them if the move is cancelled and replication starts before the
  /// shard is unsealed.
  std::function<std::optional<v1::ShardHandover>(ShardId)> take_handover;
  ReplicaHost& host;
  storage::HeldLog& held_log;
  NodeCatalog& catalog;
  LinkServer& server;
  /// Keeps running while the process is suspended, so that a suspended leader's lease expires.
  const Clock& lease_clock;
  storage::DiskLog& wal;
};

/// The collaborators, settings and state that the parts of Replicator share.
struct ReplicationContext : ReplicationParts {
  ReplicationConfig config = {};
  std::uint64_t move_bytes_per_second = 0;  // the setting moves.bytes_per_second
  ReplicationTimeouts timeouts = {};
  NodeZones zones = {};  // from the configuration
  ReplicaLayout layout = {};
  std::map<std::string, std::unique_ptr<ReplicaLink>> links = {};
  v1::ReplicaHealth health = {};
  bool disk_stalled = false;
  FullDisks full_disks = {};
  PaceMonitor pace{node.options.node_id, node.log};
  ReplicationStatistics counted = {};
  CatchUp catch_up{node, host, held_log};

  const std::string& self() const { return node.options.node_id; }
  TimePoint now() const { return node.clock.now(); }
  /// Returns null unless the link to `id` is up.
  ReplicaLink* link(const std::string& id) const {
    const auto found = links.find(id);
    return found != links.end() && found->second->is_up() ? found->second.get() : nullptr;
  }
  /// Returns the remedy for missing replicas, which is `usual` unless a node may be missing because
  /// of its version. Such a node still has its data, so forcing a leader would lose messages.
  std::string remedy(std::string usual) const {
    for (const auto& [id, peer] : links) {
      if (peer->is_up() || peer->version().empty() || peer->version() == member_version()) continue;
      return "Node " + id + " has another version than " + self() +
             ". Start all nodes with the newest version";
    }
    return usual;
  }
  /// Returns the shard's placement in the catalog. It is empty until the node has a catalog.
  const v1::ShardPlacement& placement(ShardId shard) const {
    return catalog.state().placement(shard);
  }
};

}  // namespace segue::node
