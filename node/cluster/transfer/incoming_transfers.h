#pragma once

#include <map>
#include <optional>
#include <string>
#include <vector>

#include "node/cluster/transfer/shard_learner.h"

namespace segue::node {

/// Admits the shards that other nodes offer to this one, one at a time and oldest link first.
/// A repair goes first, and interrupts a move, whose rate limit could delay it for hours. Reactor
/// thread only.
class IncomingTransfers {
 public:
  /// `context` must outlive this object.
  explicit IncomingTransfers(TransferContext& context) : context_(context) {}

  /// Admits the shards that `owner` expects. It must outlive the event loop.
  void add_owner(TransferOwner& owner) { owners_.push_back(&owner); }

  /// Handles an untrusted message. An invalid one ends its sender's attempt.
  void on_message(PeerId peer, const v1::Transfer& transfer, const SharedBytes& bytes);
  /// Discards the peer's offer or attempt.
  void forget(PeerId peer);
  /// Ends the running attempt if it is for `shard`.
  void abandon(ShardId shard);
  /// Advances the running attempt and reports its progress, or admits the next offer.
  void step();
  /// Abandons the running attempt for a shutdown, without notifying the owner.
  void close() { learner_.reset(); }

 private:
  /// Returns the owner that expects the shard, or why the offer must be refused.
  Result<TransferOwner*> check_offer(const v1::TransferOffer& offer) const;
  /// Returns true if `offer` would be accepted, and its shard lacks replicas.
  bool is_repair(const v1::TransferOffer& offer) const;
  void give_way_to_repair();
  void admit_next();
  void end_attempt();
  void refuse(PeerId peer, const Status& reason);

  TransferContext& context_;
  std::vector<TransferOwner*> owners_;
  std::map<PeerId, v1::TransferOffer> offers_;
  std::optional<ShardLearner> learner_;
  PeerId source_;         // the peer that feeds `learner_`
  std::string reported_;  // the serialized status that it received last
};

}  // namespace segue::node
