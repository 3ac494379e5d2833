#pragma once

#include <cstddef>
#include <vector>

#include "common/base/loop_time.h"
#include "node/queues/queue_table.h"
#include "node/shards/damage_detector.h"
#include "node/shards/shard_table.h"
#include "segue/v1/peer.pb.h"

namespace segue::node {

/// Returns true if a last-value queue cannot answer the request while it rebuilds its index.
inline bool needs_index(const v1::QueueRequest& request) {
  return request.has_browse() || request.has_purge() || request.has_take_messages() ||
         request.has_retry_messages();
}

/// Rebuilds and prunes the indexes of last-value queues in bounded steps, and defers the
/// requests that need a complete index (docs/decisions/0089). Reactor thread only.
class LastValueIndexer {
 public:
  struct DeferredRequest {
    PeerId peer;
    v1::QueueRequest request;
    Sequence end;  // of the messages that the queue had accepted when the request arrived
  };

  /// The references must outlive this object and its pending disk reads.
  LastValueIndexer(const storage::MessageStore& disk, DamageDetector& damage, QueueTable& queues,
                   ShardTable& shards, const LoopTime& clock, Logger& log)
      : disk_(disk), damage_(damage), queues_(queues), shards_(shards), clock_(clock), log_(log) {}

  /// Returns true if the request must wait. end_iteration() returns it later.
  bool defer_if_needed(PeerId peer, const v1::QueueRequest& request);
  void on_peer_lost(PeerId peer);
  /// Repeats the reads that have failed.
  void on_tick();
  /// Returns the deferred requests that need not wait any longer, in their original order.
  std::vector<DeferredRequest> end_iteration();
  bool has_pending_work() const;

 private:
  bool must_wait(const v1::QueueRequest& request, Sequence end) const;
  void rebuild(Queue& queue, std::size_t& budget);
  void read(Queue& queue);
  void add(Queue& queue, const MessageRun& run);

  const storage::MessageStore& disk_;
  DamageDetector& damage_;
  QueueTable& queues_;
  ShardTable& shards_;
  const LoopTime& clock_;
  Logger& log_;
  std::vector<DeferredRequest> deferred_;
  std::vector<QueueId> failed_;
  TimePoint next_retry_{};
  std::size_t reads_ = 0;
};

}  // namespace segue::node
