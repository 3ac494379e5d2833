#pragma once

#include <cstdint>

#include "common/monitoring/cluster_health.h"
#include "node/cluster/replication/placement_records.h"
#include "node/cluster/single_copy/local_shards.h"
#include "node/cluster/single_copy/outgoing_moves.h"
#include "node/cluster/transfer/incoming_transfers.h"

namespace segue::node {

/// Decides whether each shard is managed as a single copy (docs/design/shard-moves.md) or through
/// etcd. Runs the moves of single copies, and receives the snapshots of both kinds.
///
/// A shard leaves the single-copy protocol at the first sign that it is replicated, so the two
/// protocols never need to coordinate. Its Replica then creates or awaits the etcd record. A copy
/// that is being served keeps serving until then. Reactor thread only.
class PlacementController {
 public:
  /// `joins` means that this node is joining a replicated cluster, even if its own catalog does not
  /// show that. `etcd` and the objects in `context` must outlive the controller. Call close()
  /// before stopping the disk, and stop the disk before destroying the controller.
  PlacementController(SingleCopyContext context, const PlacementRecords& etcd, bool joins = false);
  PlacementController(const PlacementController&) = delete;
  PlacementController& operator=(const PlacementController&) = delete;

  /// Returns true if any shard has left the single-copy protocol, so that the node needs etcd.
  bool needs_etcd() const { return needs_etcd_; }

  /// Does all the work that is due. Call once per loop iteration, between polling and flushing the
  /// disk.
  void step();
  /// Returns true if the catalog's placement records may have changed since step(). Requests that
  /// depend on the change must wait for another step().
  bool has_new_records() const { return seen_ != context_.store.position().index; }
  TimePoint next_timer() const { return outgoing_.next_timer(); }
  /// Abandons the running transfers. step() must not be called afterwards.
  void close();

  /// Ends any move of the shard from this node, and any transfer of it to this node.
  void end_transfers(ShardId shard);

  TransferContext& context() { return context_; }
  IncomingTransfers& incoming() { return incoming_; }
  LocalShards& local() { return local_; }
  /// Describes the shards that are placed on this node.
  v1::ShardReports report() const;

  struct Statistics {
    std::uint64_t placed = 0;  // shards placed on this node
    std::uint64_t serving = 0;
    std::uint64_t outgoing = 0;  // queued or running moves
    std::uint64_t incoming = 0;
    std::uint64_t failed = 0;  // placed shards whose last move failed
    Progress progress;         // the total progress of the outgoing moves
  };
  /// Unlike report(), does not visit the shards' queues.
  Statistics statistics() const;

 private:
  /// Prepares the data directory for shards that were added to the catalog.
  void add_shards();
  /// Decides which shards belong to the single-copy protocol.
  void assign_shards();
  /// Adds the progress of the move in `record` to `report`.
  void describe_move(const v1::ShardPlacement& record, v1::ShardReport& report) const;

  SingleCopyContext context_;
  const PlacementRecords& etcd_;
  const bool joins_;
  bool needs_etcd_ = false;
  TimePoint next_addition_{};  // TimePoint::max() while add_shards() waits for the disk
  LocalShards local_{context_};
  IncomingTransfers incoming_{context_};
  OutgoingMoves outgoing_{context_, local_};
  CatalogIndex seen_;
  std::size_t seen_etcd_records_ = 0;
};

}  // namespace segue::node
