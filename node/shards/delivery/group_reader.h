#pragma once

#include <cstdint>
#include <vector>

#include "node/queues/consumer/consumer.h"
#include "node/queues/consumer/message_groups.h"
#include "node/queues/queue_table.h"
#include "node/shards/shard_table.h"

namespace segue::node {

/// Selects the next messages and their consumer in a queue with message groups. Skips messages
/// whose group is blocked, or owned by a consumer without credit. Reactor thread only.
class GroupReader {
 public:
  /// The references must outlive this object.
  GroupReader(ShardTable& shards, ScanBudget& scans) : shards_(shards), scans_(scans) {}

  struct Next {
    /// The messages to deliver, or the reason why there are none. Has neither if the recipient
    /// lacks the credit for the first message.
    LaneMessages::Next next;
    Consumer* recipient = nullptr;  // the consumer that must receive the messages
  };
  /// Selects the next consecutive messages to deliver. They go to `consumer`, unless another
  /// consumer owns their message group. `limit` caps their count, and `room` caps their total body
  /// size. The first message may exceed `room`.
  Next next_for(Lane& lane, Consumer& consumer, std::uint32_t limit, std::uint64_t room);
  /// Returns one message for a get, skipping all groups owned by other consumers.
  LaneMessages::Next next_for_get(Lane& lane, Consumer& consumer);
  /// Assigns the message groups in `run` to `consumer`. The consumer owns them until it settles
  /// these messages. `run` must be the last result of next_for() or next_for_get(), or a prefix of
  /// it.
  void on_delivered(Lane& lane, Consumer& consumer, const MessageRun& run);

 private:
  enum class Mode : std::uint8_t { kPush, kGet };
  Next next(Lane& lane, Consumer& consumer, std::uint32_t limit, std::uint64_t room, Mode mode);
  /// Passes the keys of the messages from LaneMessages::next_unkeyed() to the lane's groups.
  void learn_keys(Lane& lane, MessageRun run);
  static Consumer* recipient_of(const Lane& lane, MessageGroups::Key key, Consumer& consumer,
                                Mode mode);
  /// Shortens the selection in `next` to fit the recipient's credit. `room` additionally limits its
  /// body bytes.
  static void admit(Next& next, std::uint64_t room, Mode mode);
  /// Ends the selection in `next` before the first message that cannot go to the same consumer.
  /// Records the groups of the selected messages in `keys_`.
  void truncate_to_recipient(const Lane& lane, Next& next, Consumer& consumer, Mode mode);

  ShardTable& shards_;
  ScanBudget& scans_;
  /// The group key of each message that next() last selected. on_delivered() assigns these groups
  /// to the consumer.
  std::vector<MessageGroups::Key> keys_;
};

}  // namespace segue::node
