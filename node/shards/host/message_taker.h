#pragma once

#include <cstdint>
#include <map>
#include <utility>
#include <vector>

#include "common/base/loop_time.h"
#include "node/queues/queue_table.h"
#include "node/shards/delivery/subscriptions.h"
#include "node/shards/shard_table.h"
#include "segue/v1/peer.pb.h"
#include "storage/api/message_store.h"

namespace segue::node {

/// Reserves, removes or retries the messages that a client has selected, wherever they are in their
/// queue.
///
/// A reserved message is in a retry backoff that is not logged. It therefore keeps its position and
/// its delivery count, its message group waits for it, and it returns by itself if the router stops
/// renewing the reservation. Reactor thread only.
class MessageTaker {
 public:
  /// The references must outlive this object.
  MessageTaker(const storage::MessageStore& disk, QueueTable& queues, ShardTable& shards,
               Subscriptions& subscriptions, const LoopTime& clock)
      : disk_(disk),
        queues_(queues),
        shards_(shards),
        subscriptions_(subscriptions),
        clock_(clock) {}

  /// Requires that the router has checked the positions.
  void on_request(PeerId peer, std::uint64_t request_id, Queue& queue,
                  const v1::TakeMessages& wanted);
  /// Returns the reserved messages of `lane`, with the ends of their own backoffs, or with 0.
  RetrySchedule reserved_in(const Lane& lane) const;

 private:
  struct Reservation {
    std::uint64_t generation = 0;
    std::int64_t until_ms = 0;
    std::vector<RetrySchedule::Part> messages;  // with their backoffs before the reservation
  };

  /// These return the sequences of the messages that they have taken, and set the counts in
  /// `result`.
  RangeSet take(Lane& lane, RangeSet sequences, const v1::TakeMessages& wanted,
                v1::TakeMessagesOk& result);
  RangeSet retry(Lane& lane, const RangeSet& sequences, v1::TakeMessagesOk& result);
  /// Returns the sequences of the delayed messages that it has found or removed.
  RangeSet take_delayed(Lane& lane, const RangeSet& sequences, const v1::TakeMessages& wanted);
  void reserve(Lane& lane, NumberRange sequences, std::int64_t until_ms);
  /// Gives the messages of a reservation their earlier backoffs again.
  void release(Lane& lane, std::uint64_t id);
  /// Returns the part of `sequences` that no reservation holds.
  RangeSet unreserved(const Lane& lane, RangeSet sequences) const;
  /// Counts the messages in `sequences` that have not left the lane, and are not cancelled.
  std::uint64_t count_present(const Lane& lane, RangeSet sequences) const;

  const storage::MessageStore& disk_;
  QueueTable& queues_;
  ShardTable& shards_;
  Subscriptions& subscriptions_;
  const LoopTime& clock_;
  std::map<std::pair<QueueId, std::uint64_t>, Reservation> reservations_;  // by lane and id
};

}  // namespace segue::node
