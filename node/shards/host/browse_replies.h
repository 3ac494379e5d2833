#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "common/proto_helpers/message_state.h"
#include "node/base/peer/credit_claim.h"
#include "node/base/peer/peer_output.h"
#include "node/queues/queue_table.h"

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
  std::string through_key = {};
  std::uint64_t following = 0;  // see v1::BrowseOk
};

/// Answers browse requests. Reactor thread only.
class BrowseReplies {
 public:
  /// The references must outlive this object.
  BrowseReplies(QueueTable& queues, PeerOutput& output) : queues_(queues), output_(output) {}

  /// See v1::BrowseOk for `through` and `more`. If `claim` is set, it pays for the messages.
  void send(const BrowsePage& page, const std::vector<MessageRun>& runs, std::uint64_t through,
            bool more, CreditClaim* claim = nullptr);
  void fail(const BrowsePage& page, const Status& status);

 private:
  QueueTable& queues_;
  PeerOutput& output_;
};

}  // namespace segue::node
