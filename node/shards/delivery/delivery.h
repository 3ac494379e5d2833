#pragma once

#include <cstdint>
#include <memory>
#include <set>
#include <vector>

#include "common/base/loop_time.h"
#include "common/base/step.h"
#include "node/base/peer/peer_output.h"
#include "node/queues/queue_table.h"
#include "node/shards/delivery/delivery_frame.h"
#include "node/shards/delivery/delivery_rates.h"
#include "node/shards/delivery/group_reader.h"
#include "node/shards/delivery/queue_gets.h"
#include "node/shards/paging/read_ahead.h"
#include "node/shards/paging/stream_cache.h"
#include "node/shards/shard_table.h"

namespace segue::node {

/// Delivers ready messages to consumers that have credit. Each loop iteration batches the messages
/// per consumer and does a limited amount of work. A queue with more to deliver is served again in
/// a later iteration. Reactor thread only.
class Delivery {
 public:
  /// The references must outlive this object.
  Delivery(QueueTable& queues, ShardTable& shards, Subscriptions& subscriptions, PeerOutput& output,
           ReadAhead& read_ahead, StreamCache& streams, QueueGets& gets, DeliveryRates& rates,
           const LoopTime& clock)
      : queues_(queues),
        shards_(shards),
        subscriptions_(subscriptions),
        output_(output),
        read_ahead_(read_ahead),
        streams_(streams),
        gets_(gets),
        rates_(rates),
        clock_(clock),
        group_reader_(shards, queues.scans()) {}

  void end_iteration();
  /// Checks again the queues that had too many waiting messages, reached their rate limit, or
  /// waited for a grant.
  void on_tick();

 private:
  struct Open {
    Consumer* consumer = nullptr;
    DeliveryFrame frame;
    std::uint64_t bytes = 0;  // estimated size of the frame, including headers
    bool is_large = false;    // see starts_large()
  };

  /// Serves one queue. Returns kRetryLater if more could be delivered immediately.
  Step serve(Queue& queue);
  /// Returns how many messages one consumer gets before the round-robin moves on.
  std::uint64_t slice_for(Queue& queue) const;
  /// Serves the lanes in turn, as far as has_room() allows. Returns kDone if nothing more is
  /// deliverable now.
  Step serve_lanes(Queue& queue);
  /// Gives the next consumer its round-robin turn. Returns false if nothing is deliverable now.
  bool serve_slice(Queue& queue, const Queue::Turn& turn);
  /// Like serve_slice(), but first serves the consumers whose message groups have messages waiting.
  bool serve_groups(Queue& queue, const Queue::Turn& turn);
  bool serve_group_slice(Queue& queue, const Queue::Turn& turn, Consumer& consumer);
  /// Gives each consumer of a stream one turn. Returns kDone if nothing more is deliverable now.
  Step serve_stream(Queue& stream);
  /// Returns kRetryLater if the consumer has used up its share of `limit` messages.
  Step serve_reader(Queue& stream, Consumer& consumer, std::uint64_t limit);
  /// Returns the most messages that the next slice may have.
  std::uint32_t slice_limit(const Queue::Turn& turn) const;
  /// Prepares the lane's next deliveries.
  void look_ahead(Lane& lane, bool has_delivered);
  bool has_room() const;
  /// Defers deliveries until its next settle if the consumer has too many unacknowledged ranges.
  bool pause_if_scattered(Queue& queue, Consumer& consumer);
  void suspend(Queue& queue, Consumer& consumer);
  /// Handles a consumer that has not admitted the next message. Returns false if it keeps its turn,
  /// because its router is about to grant the credit.
  bool pass_over(Queue& queue, Consumer& consumer);
  void deliver_run(Lane& lane, Consumer& consumer, const MessageRun& run);
  /// Numbers the messages and adds them to the consumer's frame, sending it whenever it is full.
  void add_to_frames(const LaneMessages& messages, Consumer& consumer, MessageRun run);
  Open& frame_of(Consumer& consumer);
  /// `continues` is true if another frame for the same consumer follows at once.
  void send_frame(Open& open, bool continues);
  void send_frames();

  QueueTable& queues_;
  ShardTable& shards_;
  Subscriptions& subscriptions_;
  PeerOutput& output_;
  ReadAhead& read_ahead_;
  StreamCache& streams_;
  QueueGets& gets_;
  DeliveryRates& rates_;
  const LoopTime& clock_;
  GroupReader group_reader_;
  std::set<QueueId> paused_;  // the queues for on_tick()
  /// Frames under construction, one per consumer. Only the first `open_count_` are in use.
  std::vector<Open> open_;
  std::size_t open_count_ = 0;
  std::uint64_t iteration_messages_ = 0;
  std::uint64_t iteration_bytes_ = 0;
  std::uint64_t queue_limit_ = 0;  // for `queue_messages_`
  std::uint64_t queue_messages_ = 0;
  std::uint64_t queue_bytes_ = 0;
  std::uint64_t slice_ = 0;
};

}  // namespace segue::node
