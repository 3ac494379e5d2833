#pragma once

#include "common/base/step.h"
#include "node/base/peer/peer_handler.h"
#include "node/catalog/node_catalog.h"
#include "node/cluster/history/node_history.h"
#include "node/cluster/placement/placement_controller.h"
#include "node/cluster/replication/replicator.h"
#include "node/fence_keeper.h"
#include "node/shards/host/memory_data_center.h"

namespace segue::node {

/// Dispatches the frames received from routers and other nodes. Queue operations go to
/// MemoryDataCenter, which hosts this node's queues. Catalog operations go to CatalogLeader or
/// CatalogFeed, shard transfers to PlacementController, and log entries to Replicator. Validates
/// each frame's type and body size, and refuses the writes of displaced MQTT connections. Reactor
/// thread only.
class PeerDispatch final : public PeerHandler {
 public:
  struct Parts {
    MemoryDataCenter& memory;
    NodeCatalog& catalog;
    PlacementController& placement;
    Replicator& replicator;
    NodeHistory& history;
    PeerOutput& output;
    FenceKeeper& fences;
    const LoadMeter& load;
  };

  /// The objects in `parts` must outlive this object.
  explicit PeerDispatch(Parts parts) : parts_(parts) {}

  void on_peer_up(PeerId peer, const PeerIdentity& identity) override;
  void on_peer_lost(PeerId peer, const PeerIdentity& identity) override;
  /// Applies pending policy changes to the queues that the frame uses.
  void on_peer_deferred(PeerId peer, bool deferred) override;
  Step prepare(const v1::PeerFrame& frame) override;
  Status on_peer_frame(PeerId peer, v1::PeerFrame& frame, SharedBytes bodies) override;

 private:
  Status on_publishes(PeerId peer, const v1::ShardPublishes& publishes, const SharedBytes& bodies);
  void on_publish(PeerId peer, const v1::ShardPublish& publish, SharedBytes bodies);
  void on_consumer_command(PeerId peer, const v1::ConsumerCommand& command);
  void on_router_resumed(PeerId peer, const v1::ConsumerCommands& commands);
  void on_queue_request(PeerId peer, const v1::QueueRequest& request);
  v1::ShardReports report_shards();
  void on_catalog_request(PeerId peer, const v1::CatalogRequest& request);
  /// Returns the id and version of `peer` if it is a node, and otherwise null.
  const PeerIdentity* find_node(PeerId peer) const;
  /// Returns an error if the leader cannot accept `operation` from `peer`.
  Status check_request(PeerId peer, const v1::CatalogOperation& operation);
  void on_follow(PeerId peer, const v1::CatalogFollow& follow);

  Parts parts_;
};

}  // namespace segue::node
