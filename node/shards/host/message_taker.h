#pragma once

#include <cstdint>
#include <map>
#include <utility>
#include <vector>

#include "common/base/loop_time.h"
#include "node/queues/queue_table.h"
#include "node/shards/shard_table.h"
#include "segue/v1/peer.pb.h"
#include "storage/api/message_store.h"

namespace segue::node {

/// Reserves or removes the messages that an operator has selected, wherever they are in their
/// queue.
///
/// A reserved message is in a retry backoff that is not logged. It therefore keeps its position and
/// its delivery count, its message group waits for it, and it returns by itself if the router stops
/// renewing the reservation. Reactor thread only.
class MessageTaker {
 public:
  /// The references must outlive this object.
  MessageTaker(const storage::MessageStore& disk, QueueTable& queues, ShardTable& shards,
               const LoopTime& clock)
      : disk_(disk), queues_(queues), shards_(shards), clock_(clock) {}

  /// Requires that the router has checked the positions.
  void on_request(PeerId peer, std::uint64_t request_id, Queue& queue,
                  const v1::TakeMessages& wanted);

 private:
  struct Reservation {
    std::uint64_t generation = 0;
    std::int64_t until_ms = 0;
    std::vector<RetrySchedule::Part> messages;  // with their backoffs before the reservation
  };

  /// Returns the sequences of the messages that it has reserved or removed.
  RangeSet take(Lane& lane, const RangeSet& sequences, const v1::TakeMessages& wanted);
  RangeSet take_delayed(Lane& lane, const RangeSet& sequences, const v1::TakeMessages& wanted);
  void reserve(Lane& lane, NumberRange sequences, std::int64_t until_ms);
  /// Gives the messages of a reservation their earlier backoffs again.
  void release(Lane& lane, std::uint64_t id);
  /// Returns the part of `sequences` that no reservation holds.
  RangeSet unreserved(const Lane& lane, RangeSet sequences) const;
  /// Counts the messages in `sequences` that have not left the lane.
  std::uint64_t count_present(const Lane& lane, const RangeSet& sequences) const;

  const storage::MessageStore& disk_;
  QueueTable& queues_;
  ShardTable& shards_;
  const LoopTime& clock_;
  std::map<std::pair<QueueId, std::uint64_t>, Reservation> reservations_;  // by lane and id
};

}  // namespace segue::node
