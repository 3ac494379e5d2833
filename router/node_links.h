#pragma once

#include <cstddef>
#include <map>
#include <memory>
#include <string>

#include "common/catalog/membership.h"
#include "common/config/config.h"
#include "common/zmq/node_link.h"
#include "router/node_connection.h"
#include "router/router.h"

namespace segue::router {

/// Keeps a router connected to every member of the cluster. Starts with the configured nodes, and
/// then follows the router's catalog. Runs on the event loop thread.
class NodeLinks {
 public:
  /// Requires that `config` lists `router_id`. The other references must outlive this object, and
  /// `router` must receive no events after its destruction.
  NodeLinks(const ClusterConfig& config, const std::string& router_id, Router& router,
            LinkConnector connect, const Clock& clock, Random& random, Logger& log);

  /// Passes received frames to the router. Returns true if more may be waiting.
  bool poll(TimePoint now);
  /// Returns the latest time at which poll() must be called again.
  TimePoint next_timer() const;
  /// Closes all links permanently, and announces that the router leaves the cluster.
  void close(TimePoint now);
  std::size_t size() const { return links_.size(); }

 private:
  EndpointMap wanted_nodes() const;
  void add_missing();
  void remove_unwanted(TimePoint now);

  const EndpointMap configured_;
  const NodeLink::Options options_;
  Router& router_;
  const LinkConnector connect_;
  const Clock& clock_;
  Random& random_;
  Logger& log_;
  std::map<std::string, std::unique_ptr<NodeConnection>> links_;
  bool members_changed_ = false;
};

}  // namespace segue::router
