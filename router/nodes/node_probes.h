#pragma once

#include <functional>
#include <list>
#include <string>

#include "common/base/loop_time.h"
#include "common/catalog/catalog_state.h"
#include "common/zmq/node_probe.h"

namespace segue::router {

/// Checks that nodes can join the cluster before they are added. Not thread-safe.
class NodeProbes {
 public:
  using Callback = std::function<void(const Status&)>;

  /// The references must outlive this object.
  NodeProbes(const CatalogState& catalog, const LoopTime& time) : catalog_(catalog), time_(time) {}

  /// Sets how nodes are reached. `link` is a template without the node's id and endpoint.
  void set_connector(NodeLink::Options link, LinkConnector connect);
  /// Calls `callback` once, possibly before returning. The status is SHARD_UNAVAILABLE if a later
  /// check may succeed, and PRECONDITION_FAILED if the node has another id, or another cluster's
  /// name, key or data.
  void check(const std::string& id, const std::string& endpoint, Callback callback);
  /// Completes finished checks. Call in every loop iteration.
  void poll(TimePoint now);

 private:
  struct Check {
    std::unique_ptr<NodeProbe> probe;
    Callback callback;
  };

  Status check_catalog(const v1::PeerHelloOk& hello) const;

  const CatalogState& catalog_;
  const LoopTime& time_;
  NodeLink::Options link_;
  LinkConnector connect_;
  std::list<Check> checks_;
};

}  // namespace segue::router
