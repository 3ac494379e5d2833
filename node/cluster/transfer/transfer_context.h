#pragma once

#include <algorithm>
#include <cstdint>
#include <functional>
#include <set>
#include <string>
#include <string_view>

#include "common/zmq/node_link.h"
#include "node/base/peer/peer_output.h"
#include "node/shards/host/shard_host.h"
#include "storage/api/disk_maintenance.h"
#include "storage/api/shard_copies.h"

namespace segue::node {

/// A larger v1::ShardHandover may not fit in a frame, so it is not sent. The shard's next leader
/// then starts as after a restart.
inline constexpr std::size_t kMaxHandoverBytes = 128 << 20;

/// The reason why the snapshot of a move was interrupted, on either node.
inline constexpr std::string_view kRepairGoesFirst = "the repair of another shard goes first";

struct TransferOptions {
  std::string node_id = {};
  NodeLink::Options link = {};  // for links to targets, without their id and endpoint
  /// Limits each of three buffers: the data in flight from this node, the data in flight to it, and
  /// the log entries that wait to be sent.
  std::uint64_t window_bytes = 8 << 20;
  /// An attempt fails if its target falls further behind than this much WAL.
  std::uint64_t held_wal_bytes = 1ull << 30;
  /// The disk space that arriving shards must leave free, in bytes.
  std::uint64_t free_disk_limit = 0;
};

/// The settings and collaborators with which a node sends, receives and drops copies of shards, in
/// either cluster mode.
struct TransferContext {
  TransferOptions options;
  ShardHost& host;
  storage::ShardCopies& copies;
  const storage::DiskMaintenance& disk;
  LinkConnector connect;
  /// Answers the source of an incoming transfer. Must not call back into IncomingTransfers.
  std::function<void(PeerId, const v1::TransferStatus&)> reply;
  /// Stands still while the process is suspended, so that a pause here times out no other node.
  const Clock& clock;
  Random& random;
  Logger& log;
  /// The shards whose files are being deleted. They must not be opened until that has ended.
  std::set<ShardId> dropping = {};
  /// Replaces the progress in the report on a replicated shard that has a move. Replicator sets it.
  std::function<void(v1::ShardReport&)> describe_replicated_move = {};

  /// Closes the shard, and replaces its copy with a tombstone of the record `version`. Requires
  /// that no transfer uses the copy. Logs the outcome and passes it to `done`; retry after an
  /// error. With `recycles`, the next transfer to this node continues from the copy's files.
  void drop_copy(ShardId shard, std::uint64_t version, std::function<void(const Status&)> done,
                 bool recycles = false);

  bool serves(ShardId shard) const { return host.status(shard).value_or(ShardStatus()).serving; }
  /// Returns about how many bytes a transfer of the shard would copy.
  std::uint64_t shard_bytes(ShardId shard) const {
    return copies.bytes(shard) + (host.status(shard) ? host.unstored_bytes(shard) : 0);
  }
  /// Returns the free disk space above free_disk_limit, which an incoming shard must fit into.
  std::uint64_t available_bytes() const {
    return std::max(disk.stats().free_bytes, options.free_disk_limit) - options.free_disk_limit;
  }
};

}  // namespace segue::node
