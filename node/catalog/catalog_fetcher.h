#pragma once

#include <functional>
#include <string>
#include <utility>

#include "common/catalog/catalog_state.h"
#include "common/config/config.h"
#include "common/zmq/node_link.h"

namespace segue::node {

/// A copy of another node's catalog.
struct FetchedCatalog {
  std::string node = {};
  CatalogState state = {};
  bool stale = false;  // `node` leads the catalog, but knows that its copy is outdated
};

/// Reads the catalog from other running nodes, for a node that has not started yet. Calls block.
class CatalogFetcher {
 public:
  struct Parts {
    const ClusterConfig& config;
    NodeLink::Options link;  // its `hello` identifies this node
    ZmqSocket::Options socket;
    ZmqContext& context;
    const Clock& clock;
    Random& random;
    Logger& log;
    bool was_removed;  // see CatalogFollow.was_removed
  };

  /// The objects in `parts` must outlive this object.
  explicit CatalogFetcher(Parts parts) : parts_(std::move(parts)) {}

  /// Returns the leader's catalog, or the copy with the highest index if the leader does not
  /// answer. Asks the configured nodes and the members that they know. If none has a catalog,
  /// returns NOT_ALLOWED if one refused this node's key or configuration, and otherwise
  /// CATALOG_UNAVAILABLE.
  Result<FetchedCatalog> fetch_any();
  /// Like fetch_any(), but accepts a follower's copy only if this node is the leader.
  Result<FetchedCatalog> fetch();

  /// Blocks for the given time after an attempt has failed with the given status.
  using Pause = std::function<void(const Status&, Duration)>;
  /// Repeats fetch() until it returns a catalog that is not stale.
  FetchedCatalog wait(const Pause& pause);

 private:
  Result<FetchedCatalog> fetch_from(const std::string& node, const std::string& endpoint);

  Parts parts_;
};

}  // namespace segue::node
