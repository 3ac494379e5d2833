#pragma once

#include <cstdint>
#include <vector>

#include "node/single_copy/local_shards.h"
#include "node/single_copy/outgoing_moves.h"
#include "node/transfer/incoming_transfers.h"

namespace segue::node {

class Replicator;

/// Names the protocol that decides where a shard is served.
enum class ShardMode {
  kUnknown,     // the node has no catalog yet, so nothing touches the shard
  kSingleCopy,  // LocalShards and OutgoingMoves follow the record in the catalog
  /// The catalog no longer decides, but no record from etcd is known yet. The shard's Replica
  /// creates or awaits one. A copy that is already being served keeps serving until then.
  kAwaitingRecord,
  kReplicated,  // the shard's Replica follows the record in etcd
};

/// Gives each shard to one of the two protocols, so that neither has to ask about the other. Runs
/// the single-copy protocol (docs/design/shard-moves.md), and receives the transfers of both.
/// Reactor thread only.
class PlacementController final : public TransferOwner {
 public:
  /// `joins` means that the cluster is known to be replicated, whatever the node's catalog says.
  /// The objects in `context` must outlive the controller. Call close() before stopping the disk,
  /// and stop the disk before destroying the controller.
  PlacementController(SingleCopyContext context, std::uint32_t shard_count, bool joins = false);
  PlacementController(const PlacementController&) = delete;
  PlacementController& operator=(const PlacementController&) = delete;

  /// Sets the owner of the replicated shards, which must outlive the event loop.
  void set_replicator(Replicator& replicator) { replicator_ = &replicator; }
  /// Returns true if any shard has left the single-copy protocol, so that the node needs etcd.
  bool needs_etcd() const;

  /// Does all the work that is due. Call once per loop iteration, between polling and flushing the
  /// disk.
  void step();
  /// Returns true if the records may have changed since step(). Requests that depend on the change
  /// must wait for another step().
  bool has_new_records() const { return seen_ != context_.store.position().index; }
  TimePoint next_timer() const { return outgoing_.next_timer(); }
  /// Abandons the running transfers. step() must not be called afterwards.
  void close();

  std::optional<storage::ShardCopy> arriving_copy(ShardId shard) const override;
  Status append(const storage::ReplayedRecord& entry) override;
  void keep_handover(ShardId shard, v1::ShardHandover handover) override;
  void on_transfer_ended(ShardId shard) override { local_.review(shard); }
  void end_transfers(ShardId shard) override;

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
    std::uint64_t failed = 0;           // placed shards whose last move was given up
    std::uint64_t remaining_bytes = 0;  // of the running outgoing move
  };
  /// Unlike report(), does not visit the shards' queues.
  Statistics statistics() const;

 private:
  ShardMode decide_mode(ShardId shard) const;
  void update_modes();

  SingleCopyContext context_;
  const bool joins_;
  std::vector<ShardMode> modes_;  // by shard; only update_modes() changes them
  Replicator* replicator_ = nullptr;
  LocalShards local_{context_};
  IncomingTransfers incoming_{context_, *this};
  OutgoingMoves outgoing_{context_, local_};
  CatalogIndex seen_;
  std::size_t seen_etcd_records_ = 0;
};

}  // namespace segue::node
