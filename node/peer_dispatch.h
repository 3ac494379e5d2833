#pragma once

#include <map>
#include <string>

#include "common/base/clock.h"
#include "node/catalog/catalog_feed.h"
#include "node/catalog/catalog_leader.h"
#include "node/catalog/stale_leader_detector.h"
#include "node/host/memory_data_center.h"
#include "node/peer/peer_handler.h"

namespace segue::node {

/// Dispatches the frames received from routers and other nodes. Queue operations go to
/// MemoryDataCenter, which hosts this node's queues. Catalog operations go to CatalogLeader or
/// CatalogFeed. Validates each frame's type and body size. Reactor thread only.
class PeerDispatch final : public PeerHandler {
 public:
  struct Parts {
    MemoryDataCenter& memory;
    CatalogFeed& feed;
    // `leader` and `stale_detector` are null unless this node is the catalog leader.
    CatalogLeader* leader;
    StaleLeaderDetector* stale_detector;
    const Clock& clock;
    std::string leader_id;
  };

  /// The objects in `parts` must outlive this object.
  explicit PeerDispatch(Parts parts) : parts_(std::move(parts)) {}

  void on_peer_up(PeerId peer, const PeerIdentity& identity) override;
  void on_peer_lost(PeerId peer, const PeerIdentity& identity) override;
  Status on_peer_frame(PeerId peer, v1::PeerFrame& frame, SharedBytes bodies) override;

 private:
  Status on_publishes(PeerId peer, const v1::ShardPublishes& publishes, const SharedBytes& bodies);
  void on_catalog_request(PeerId peer, const v1::CatalogRequest& request);
  void on_follow(PeerId peer, const v1::CatalogFollow& follow);

  Parts parts_;
  std::map<PeerId, std::string> nodes_;  // ids of the connected nodes
};

}  // namespace segue::node
