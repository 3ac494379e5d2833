#pragma once

#include <string>
#include <utility>

#include "common/catalog/catalog_state.h"
#include "common/config/config.h"
#include "common/net/node_link.h"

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
  };

  /// The objects in `parts` must outlive this object.
  explicit CatalogFetcher(Parts parts) : parts_(std::move(parts)) {}

  /// On the catalog leader, returns the copy with the highest index among the other nodes. On any
  /// other node, returns the leader's catalog. Returns CATALOG_UNAVAILABLE if there is none.
  Result<FetchedCatalog> fetch();
  /// Repeats fetch() until it returns a catalog that is not stale.
  FetchedCatalog wait();

 private:
  Result<FetchedCatalog> fetch_from(const NodeConfig& node);

  Parts parts_;
};

}  // namespace segue::node
