#pragma once

#include <cstdint>
#include <optional>
#include <vector>

#include "common/base/bytes.h"
#include "common/base/clock.h"
#include "common/base/ids.h"
#include "common/catalog/catalog_state.h"
#include "router/nodes/node_channel.h"
#include "segue/v1/peer.pb.h"

namespace segue::router {

/// Batches one loop iteration's output for a node into as few frames as possible. Preserves order
/// where it matters, such as between a publish and a purge, or a settle and an unsubscribe. Not
/// thread-safe.
class NodeOutbox {
 public:
  /// Queues a publish. The node processes it only after applying the catalog up to
  /// `required_index`. Its (message, queue) `pairs` count towards the size of a frame, because
  /// a node handles each frame in one step.
  void publish(const v1::ShardPublish& publish, const SharedBytes& bodies,
               CatalogIndex required_index, std::uint64_t pairs = 0);
  /// Delays the flush until `time` or until more output is queued. Does nothing unless exactly one
  /// publish is queued.
  void defer_until(TimePoint time);
  void consumer_command(v1::ConsumerCommand command, CatalogIndex required_index = {});
  /// Notifies the node that the router has resubscribed its consumers, except on `pending` shards.
  void consumers_resumed(const std::vector<ShardId>& pending);
  void grant(v1::CreditGrant grant);
  void recall(const std::string& vhost, std::uint64_t bytes);
  /// Queues a settle. It waits briefly for further settles, which saves the node wake-ups, unless
  /// more than `max_waiting` deliveries would be settled late. Only publishes overtake it.
  void settle(v1::PeerSettle settle, std::uint64_t max_waiting = 0);
  void queue_request(v1::QueueRequest request, CatalogIndex required_index);
  void catalog_request(v1::CatalogRequest request);
  void relay(v1::Relay message);
  void catalog_follow(const CatalogPosition& after);
  /// See v1::CatalogApplied for `reported`.
  void catalog_applied(CatalogIndex index, std::optional<CatalogIndex> reported = std::nullopt);

  bool empty() const { return frames_.empty(); }
  /// Ends the delays that are over, and returns true if there are frames to flush. Call again by
  /// next_timer().
  bool release_due(TimePoint now);
  TimePoint next_timer() const;
  /// Discards all unsent output.
  void clear() { *this = {}; }
  /// Sends the queued frames. Each names the version of `catalog` that it depends on, so that a
  /// node with a conflicting catalog can reject it.
  void flush(NodeChannel& channel, const CatalogState& catalog);

 private:
  using Kind = v1::PeerFrame::BodyCase;
  struct Frame {
    v1::PeerFrame frame;
    std::vector<SharedBytes> bodies;
    std::size_t bytes = 0;
    bool sealed = false;  // if true, nothing more may be batched into this frame
  };

  Frame& frame_for(Kind kind, std::size_t bytes, CatalogIndex required_index);
  /// Moves the waiting settles into frames.
  void release_settles();

  std::vector<Frame> frames_;
  std::optional<TimePoint> deferred_until_;
  std::vector<v1::PeerSettle> waiting_;
  std::uint64_t waiting_deliveries_ = 0;
  std::optional<TimePoint> waiting_since_;
};

}  // namespace segue::router
