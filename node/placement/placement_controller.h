#pragma once

#include <utility>

#include "node/single_copy/local_shards.h"
#include "node/single_copy/outgoing_moves.h"
#include "node/transfer/incoming_transfers.h"
#include "node/transfer/transfer_context.h"

namespace segue::node {

/// Carries out the placement records on one node: serves the shards that are placed on it, and
/// sends and receives those that move. See docs/design/shard-moves.md. Reactor thread only.
class PlacementController {
 public:
  /// The objects in `context` must outlive the mover. Call close() before stopping the disk, and
  /// stop the disk before destroying the mover.
  explicit PlacementController(TransferContext context) : context_(std::move(context)) {}

  void set_free_disk_limit(std::uint64_t bytes) { context_.options.free_disk_limit = bytes; }
  PlacementController(const PlacementController&) = delete;
  PlacementController& operator=(const PlacementController&) = delete;

  /// Does all the work that is due. Call once per loop iteration, between polling and flushing the
  /// disk.
  void step();
  /// Returns true if the records may have changed since step(). Requests that depend on the change
  /// must wait for another step().
  bool has_new_records() const { return seen_ != context_.store.position().index; }
  TimePoint next_timer() const { return outgoing_.next_timer(); }
  /// Abandons the running moves. step() must not be called afterwards.
  void close();

  TransferContext& context() { return context_; }
  IncomingTransfers& incoming() { return incoming_; }
  OutgoingMoves& outgoing() { return outgoing_; }
  LocalShards& local() { return local_; }
  /// Describes the shards that are placed on this node.
  v1::ShardReports report() const;

  struct Statistics {
    std::uint64_t placed = 0;  // shards placed on this node
    std::uint64_t serving = 0;
    std::uint64_t outgoing = 0;  // queued or running moves
    std::uint64_t incoming = 0;
    std::uint64_t failed = 0;           // placed shards whose last move was given up
    std::uint64_t remaining_bytes = 0;  // of the running outgoing move
  };
  /// Unlike report(), does not visit the shards' queues.
  Statistics statistics() const;

 private:
  TransferContext context_;
  LocalShards local_{context_};
  IncomingTransfers incoming_{context_, local_};
  OutgoingMoves outgoing_{context_, local_};
  CatalogIndex seen_;
};

}  // namespace segue::node
