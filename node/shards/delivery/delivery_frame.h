#pragma once

#include <cstdint>
#include <utility>
#include <vector>

#include "common/messages/key_source.h"
#include "common/messages/message_batch.h"
#include "node/queues/consumer/consumer.h"
#include "node/queues/lane_messages.h"
#include "node/shards/shard_leader.h"
#include "segue/v1/peer.pb.h"

namespace segue::node {

/// Builds a NodeDelivery: messages with consecutive delivery numbers for one consumer. Reusable
/// after take().
class DeliveryFrame {
 public:
  bool empty() const { return builder_.empty(); }
  std::uint32_t count() const { return builder_.count(); }
  std::uint64_t body_bytes() const { return builder_.body_bytes(); }

  /// Appends the messages in `run`, with delivery numbers (tags) starting at `first_number`. Takes
  /// the redelivered flags and delivery counts from `messages`.
  void add(std::uint64_t first_number, const LaneMessages& messages, const MessageRun& run);
  /// Adds the stream offsets or queue positions of `run`, which is from `lane`. Call for each add()
  /// of a frame, or for none.
  void add_offsets(QueueId lane, const MessageRun& run);
  /// Adds the keys of `run`. Call for each add() of a frame, or for none.
  void add_keys(const KeySource& source, const MessageRun& run);

  struct Built {
    v1::NodeDelivery delivery;
    std::vector<SharedBytes> bodies;
  };
  /// `leader` is null if no router will reclaim the messages, because they need no settle.
  Built take(const Consumer& consumer, const ShardLeader* leader);

 private:
  MessageBatchBuilder builder_{MessageBatchBuilder::Reader::kConsumer};
  std::uint64_t first_number_ = 0;
  using Position = std::pair<QueueId, Sequence>;
  Position first_;
  Position next_;                     // of a message that would follow the last one
  std::vector<std::uint64_t> jumps_;  // see v1::NodeDelivery
  // Each message's redelivered flag and delivery count. A vector stays empty while all its values
  // would be false or 0.
  std::vector<bool> redelivered_;
  std::vector<std::uint32_t> counts_;
  std::vector<std::uint32_t> retry_counts_;
  std::vector<std::uint64_t> offsets_;
  std::vector<std::uint64_t> keys_;
  RangeSet suspects_;                 // delivery numbers
  std::uint32_t suspects_count_ = 0;  // the highest delivery count among them
};

}  // namespace segue::node
