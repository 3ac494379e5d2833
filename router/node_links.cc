#include "router/node_links.h"

#include <algorithm>
#include <utility>

#include "common/zmq/cluster_protocol.h"
#include "router/catalog/catalog_view.h"
#include "router/nodes/node_probes.h"

namespace segue::router {
namespace {

NodeLink::Options link_options(const ClusterConfig& config, const RouterConfig& self,
                               std::uint64_t incarnation) {
  NodeLink::Options options;
  options.hello.set_protocol_version(kClusterProtocolVersion);
  options.hello.set_cluster(config.cluster);
  options.hello.set_kind(v1::PEER_KIND_ROUTER);
  options.hello.set_id(self.id);
  options.hello.set_endpoint(self.endpoint);
  options.hello.set_memory_limit(self.memory_limit);
  options.hello.set_remembered_body_bytes(remembered_body_bytes(self.memory_limit));
  options.hello.set_incarnation(incarnation);
  options.heartbeat = config.timeouts.link_heartbeat;
  options.reconnect_min = config.timeouts.reconnect_min;
  options.reconnect_max = config.timeouts.reconnect_max;
  options.announces_reconnects = true;
  return options;
}

}  // namespace

NodeLinks::NodeLinks(const ClusterConfig& config, const std::string& router_id, Router& router,
                     LinkConnector connect, const Clock& clock, Random& random, Logger& log)
    : configured_(configured_nodes(config)),
      options_(link_options(config, *config.find_router(router_id), router.incarnation())),
      router_(router),
      connect_(std::move(connect)),
      clock_(clock),
      random_(random),
      log_(log) {
  router_.probes().set_connector(options_, connect_);
  // New nodes are added at once, because the next catalog change may place a shard on them.
  // Removal waits for poll(), because the change may have arrived on the link to be removed.
  router_.set_members_listener([this] {
    add_missing();
    members_changed_ = true;
  });
  add_missing();
}

EndpointMap NodeLinks::wanted_nodes() const {
  const CatalogView& catalog = router_.catalog();
  return catalog.complete() ? member_nodes(catalog.state(), configured_)
                            : seed_nodes(catalog.state(), configured_);
}

void NodeLinks::add_missing() {
  for (const auto& [id, endpoint] : wanted_nodes()) {
    auto& link = links_[id];
    if (link != nullptr) continue;
    NodeLink::Options options = options_;
    options.node_id = id;
    options.endpoint = endpoint;
    link = std::make_unique<NodeConnection>(std::move(options), connect_, router_, clock_, random_,
                                            log_);
    router_.add_node(id, endpoint, *link);
  }
}

void NodeLinks::remove_unwanted(TimePoint now) {
  const EndpointMap wanted = wanted_nodes();
  std::erase_if(links_, [&](const auto& entry) {
    NodeLink& link = entry.second->link();
    const auto found = wanted.find(entry.first);
    if (found != wanted.end() && found->second == link.endpoint()) return false;
    link.close(now);
    router_.remove_node(entry.first);
    return true;
  });
}

bool NodeLinks::poll(TimePoint now) {
  bool more = false;
  for (const auto& [id, node] : links_) more |= node->poll(now);
  router_.probes().poll(now);
  if (std::exchange(members_changed_, false)) {
    remove_unwanted(now);
    add_missing();  // reconnects to nodes whose endpoint has changed
  }
  return more;
}

TimePoint NodeLinks::next_timer() const {
  TimePoint next = TimePoint::max();
  for (const auto& [id, node] : links_) next = std::min(next, node->link().next_timer());
  return next;
}

void NodeLinks::close(TimePoint now) {
  for (const auto& [id, node] : links_) node->link().close(now, /*leaves=*/true);
}

}  // namespace segue::router
