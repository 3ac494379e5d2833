#pragma once

#include <set>

#include "common/base/step.h"
#include "node/base/peer/peer_output.h"
#include "node/queues/queue_table.h"
#include "node/shards/delivery/delivery_rates.h"
#include "node/shards/delivery/group_reader.h"
#include "node/shards/delivery/subscriptions.h"
#include "node/shards/paging/read_ahead.h"
#include "node/shards/shard_table.h"
#include "segue/v1/peer.pb.h"

namespace segue::node {

/// Serves get requests, one message each, ahead of subscribed consumers. A get that is waiting for
/// a disk read blocks later gets on that queue. Reactor thread only.
class QueueGets {
 public:
  /// The references must outlive this object.
  QueueGets(QueueTable& queues, ShardTable& shards, Subscriptions& subscriptions,
            ReadAhead& read_ahead, UnusedQueues& unused, DeliveryRates& rates, PeerOutput& output,
            const LoopTime& clock)
      : queues_(queues),
        shards_(shards),
        subscriptions_(subscriptions),
        read_ahead_(read_ahead),
        unused_(unused),
        rates_(rates),
        output_(output),
        clock_(clock),
        group_reader_(shards, queues.scans()) {}

  void on_get(PeerId peer, std::uint64_t request_id, Queue& queue, const v1::QueueGet& get);
  /// Replies to as many pending gets as possible. Returns kRetryLater if delivery must first wait
  /// for a disk read, a log commit, a requeue in progress or a router's prompt grant.
  Step serve(Queue& queue);
  /// Retries the gets that wait for a router's memory, because their message may be gone.
  void on_tick();
  /// Fails the pending gets of a queue that is being deleted.
  void end_gets_of(Queue& queue);

 private:
  LaneMessages::Next next(Lane& lane, Consumer& consumer);
  /// Returns true if the router has no memory yet for the large message in `run`. The get then
  /// stays queued.
  bool must_wait(Consumer& consumer, const Queue& queue, const MessageRun& run);
  void deliver(const WaitingGet& get, Consumer& consumer, Lane& lane, const MessageRun& run);
  void reply_too_large(const WaitingGet& get);
  void fail(PeerId peer, std::uint64_t request_id, v1::Error error);

  QueueTable& queues_;
  ShardTable& shards_;
  Subscriptions& subscriptions_;
  ReadAhead& read_ahead_;
  UnusedQueues& unused_;
  DeliveryRates& rates_;
  PeerOutput& output_;
  const LoopTime& clock_;
  GroupReader group_reader_;
  std::set<QueueId> blocked_;
};

}  // namespace segue::node
