#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "common/proto_helpers/message_state.h"
#include "node/base/peer/credit_claim.h"
#include "node/base/peer/peer_output.h"
#include "node/queues/queue_table.h"
#include "node/shards/host/message_taker.h"
#include "node/shards/shard_table.h"

namespace segue::node {

/// The state of one browse request.
struct BrowsePage {
  /// A browse position identifies a message in a queue. The high 16 bits select the lane: first
  /// the priorities from the highest down, and then the fair lanes. The low 48 bits hold the
  /// sequence.
  static constexpr int kLanesShift = kBrowseSequenceBits;

  PeerId peer;
  std::uint64_t request_id = 0;
  QueueId queue;
  Sequence after;
  std::uint64_t max_bytes = 0;
  std::uint64_t generation = 0;
  std::uint64_t corrupt = 0;
  /// The priority level being read, counted from the top. 0 means the queue's highest priority.
  std::uint64_t lanes_before = 0;
  bool more_lanes = false;
  bool delayed = false;
  bool omits_bodies = false;
  std::string through_key = {};
  std::uint64_t following = 0;  // see v1::BrowseOk
};

/// Answers browse requests. Reactor thread only.
class BrowseReplies {
 public:
  /// The references must outlive this object.
  BrowseReplies(QueueTable& queues, ShardTable& shards, const MessageTaker& taker,
                PeerOutput& output)
      : queues_(queues), shards_(shards), taker_(taker), output_(output) {}

  /// Returns the messages at the front of `runs` that fill one page. Omitted bodies count too,
  /// because the node still has to read them.
  std::vector<MessageRun> fitting(const BrowsePage& page,
                                  const std::vector<MessageRun>& runs) const;
  /// See v1::BrowseOk for `through` and `more`. If `claim` is set, it pays for the messages.
  void send(const BrowsePage& page, const std::vector<MessageRun>& runs, std::uint64_t through,
            bool more, CreditClaim* claim = nullptr);
  void fail(const BrowsePage& page, const Status& status);

 private:
  /// Returns the page's lane, or null unless its messages have states.
  const Lane* lane_with_states(const BrowsePage& page) const;
  std::string reason_of(const Lane& lane, Sequence sequence) const;
  /// Adds each message's state, delivery count, next attempt and failure reason.
  void add_states(const BrowsePage& page, const Lane& lane, const std::vector<MessageRun>& runs,
                  v1::BrowseOk& browsed) const;

  QueueTable& queues_;
  ShardTable& shards_;
  const MessageTaker& taker_;
  PeerOutput& output_;
};

}  // namespace segue::node
