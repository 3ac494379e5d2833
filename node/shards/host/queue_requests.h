#pragma once

#include "common/base/step.h"
#include "node/base/incremental_task_queue.h"
#include "node/base/peer/peer_output.h"
#include "node/queues/policy_source.h"
#include "node/queues/queue_table.h"
#include "node/shards/delivery/queue_gets.h"
#include "node/shards/host/host_statistics.h"
#include "node/shards/host/key_scan.h"
#include "node/shards/host/manual_collection.h"
#include "node/shards/host/message_taker.h"
#include "node/shards/host/oldest_delivery.h"
#include "node/shards/host/queue_browse.h"
#include "node/shards/host/queue_sampler.h"
#include "node/shards/retention/unused_queues.h"
#include "node/shards/shard_table.h"
#include "segue/v1/peer.pb.h"
#include "storage/api/disk_data_center.h"

namespace segue::node {

/// Handles requests about a single queue, such as get, browse, purge and status. Also handles
/// node-wide requests: garbage collection, virtual host sizes, samples and traces. Reactor thread
/// only.
class QueueRequests {
 public:
  /// The references must outlive this object.
  QueueRequests(storage::DiskDataCenter& disk, QueueTable& queues, ShardTable& shards,
                QueueGets& gets, QueueBrowse& browse, MessageTaker& taker, const KeyScan& key_scan,
                OldestDelivery& oldest, ManualCollection& collection, UnusedQueues& unused,
                IncrementalTaskQueue& tasks, PeerOutput& output, const LoopTime& clock)
      : disk_(disk),
        queues_(queues),
        shards_(shards),
        gets_(gets),
        browse_(browse),
        taker_(taker),
        key_scan_(key_scan),
        oldest_(oldest),
        collection_(collection),
        unused_(unused),
        tasks_(tasks),
        output_(output),
        clock_(clock) {}

  void on_request(PeerId peer, const v1::QueueRequest& request);
  /// Sets the source of the effective settings shown in a queue's status. It must outlive this
  /// object.
  void follow_policies(const PolicySource& policies) { policies_ = &policies; }
  QueueStatistics statistics(const Queue& queue) const;

 private:
  struct Purge;
  void purge(PeerId peer, std::uint64_t request_id, Queue& queue);
  Step advance_purge(Purge& purge, std::size_t& budget);
  void cancel_delayed(PeerId peer, const v1::QueueRequest& request, Queue& queue);
  void change_position(PeerId peer, const v1::QueueRequest& request, Queue& queue);
  /// Answers a request about the entire node. Returns false if it is of another kind.
  bool answer_for_node(const v1::QueueRequest& request, v1::QueueReply& reply);
  void check_delete(const v1::QueueDelete& conditions, Queue& queue, v1::QueueReply& reply);
  void list_segments(const Queue& queue, const v1::ListSegments& wanted,
                     v1::QueueReply& reply) const;
  /// Acts on the entire node if `queue` is null.
  void collect_garbage(const v1::CollectGarbage& wanted, const Queue* queue, v1::QueueReply& reply);
  void add_vhost_bytes(const v1::VhostBytes& wanted, v1::VhostBytesOk& bytes);
  void describe(const Queue& queue, v1::QueueDescription& description) const;

  storage::DiskDataCenter& disk_;
  QueueTable& queues_;
  ShardTable& shards_;
  QueueGets& gets_;
  QueueBrowse& browse_;
  MessageTaker& taker_;
  const KeyScan& key_scan_;
  OldestDelivery& oldest_;
  ManualCollection& collection_;
  UnusedQueues& unused_;
  IncrementalTaskQueue& tasks_;
  PeerOutput& output_;
  const LoopTime& clock_;
  const PolicySource* policies_ = nullptr;
  TimePoint next_measurement_{};
  QueueSampler sampler_;
};

}  // namespace segue::node
