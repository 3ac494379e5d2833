#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <span>
#include <string>

#include "node/cluster/replication/replication_context.h"

namespace segue::node {

/// The follower's side of the protocol for one copy of a shard. Appends and acknowledges the
/// leader's entries. Each accepted request also promises not to support another leader for the
/// failure timeout, and the leader's lease relies on that promise. Reactor thread only.
class ReplicaFollower {
 public:
  /// The references must outlive this object, and the shard must stay open.
  ReplicaFollower(ReplicationContext& context, ReplicaLog& log);

  /// Handles an untrusted request from the leader of `record`. `parts` has the command and the
  /// bodies of each entry. Returns nullopt if new entries were accepted; take_acknowledgement()
  /// returns their reply after the sync.
  std::optional<v1::AppendReply> on_append(const v1::ReplicaSet& record, const v1::Append& append,
                                           std::span<const SharedBytes> parts);
  /// Handles an untrusted request that has a handover token. Its epoch may already have ended.
  void on_handover(const v1::Append& append);
  /// Returns a reply if more of the leader's log has been synced since the last one.
  std::optional<v1::AppendReply> take_acknowledgement();
  /// Chooses a new nonce, which invalidates this follower's earlier acknowledgements and all
  /// requests in flight. The leader must then collect new acknowledgements from every follower.
  void renew_nonce();
  /// Rejects the current leader's requests for two heartbeats, while a candidate writes its claim
  /// to etcd. Accepting one would renew the promise, and delay the new leader by another timeout.
  void await_claim() { quiet_until_ = context_.now() + 2 * context_.timeouts.heartbeat(); }

  /// Returns false while an earlier leader's lease may still rely on this node's promise.
  /// Acknowledging the leader of `record` during that time could let both leaders serve.
  bool may_support(const v1::ReplicaSet& record) const;
  /// Forgets the promises to all nodes except `leader` if its `epoch` has committed, because all
  /// earlier leaders have then stopped serving. Such a promise would delay the next leader.
  void release_promises(std::uint64_t epoch, const std::string& leader);

  /// Returns true if the log has had every committed entry at some point since the node started.
  /// Until then, the data may come from an old disk image, so this node cannot elect itself alone.
  bool is_complete() const { return complete_; }
  void set_complete() { complete_ = true; }
  /// Sets is_complete() if the log has caught up with the leader of `record`, and etcd confirms
  /// that this leader is current. `record` must be the newest known record.
  void check_complete(const v1::ReplicaSet& record);
  /// Returns true once a leader has sent entries that continue this log. The copy then needs no
  /// snapshot.
  bool has_matched() const { return has_matched_; }
  /// Returns the token of the etcd record that hands the shard over to this node, or 0.
  std::uint64_t handover_token() const { return handover_token_; }
  /// Returns the previous leader's state that is not in the log, such as its consumers. Returns
  /// nullopt if there is none, or if the log has changed since it arrived.
  std::optional<v1::ShardHandover> take_handover();

 private:
  bool may_answer(const v1::ReplicaSet& record);
  v1::AppendReply::Result accept(const std::string& leader, const v1::Append& append,
                                 std::span<const SharedBytes> parts);

  ReplicationContext& context_;
  ReplicaLog& log_;
  std::uint64_t nonce_ = 0;
  v1::AppendReply reply_;      // the reply to the latest request
  std::uint64_t matched_ = 0;  // the log agrees with the leader's through this index
  std::uint64_t acknowledged_ = 0;
  bool has_matched_ = false;
  bool complete_ = false;
  std::uint64_t caught_up_epoch_ = 0;
  std::uint64_t answered_epoch_;
  std::map<std::string, TimePoint> promises_;  // when the promise to each leader expires
  TimePoint quiet_until_{};
  std::uint64_t handover_token_ = 0;
  std::string handover_;
  LogPosition handover_position_;
  bool reported_refusal_ = false;
};

/// Returns a reply with `result` and the fields that are echoed from `append`.
v1::AppendReply reply_to(const v1::Append& append, v1::AppendReply::Result result);

}  // namespace segue::node
