#pragma once

#include <memory>

#include "common/base/random.h"
#include "common/monitoring/trace_table.h"
#include "router/monitoring/router_peers.h"
#include "router/nodes/node_requests.h"

namespace segue::router {

/// Runs a trace on all routers and nodes. Each request renews it, and collects the events that the
/// user may see. The asking router keeps no state between requests, so any router can take the next
/// one. Not thread-safe.
class TraceRequests {
 public:
  /// `local` holds this router's traces. The references must outlive this object.
  TraceRequests(std::string mqtt_exchange, TraceTable& local, const CatalogView& catalog,
                SessionTable& sessions, RouterPeers& peers, NodeTable& nodes,
                NodeRequests& requests, Random& random, const LoopTime& time)
      : mqtt_exchange_(std::move(mqtt_exchange)),
        local_(local),
        catalog_(catalog),
        sessions_(sessions),
        peers_(peers),
        nodes_(nodes),
        requests_(requests),
        random_(random),
        time_(time) {}

  void collect(const RequestContext& context, const v1::Trace& request);
  /// Returns true if a request with these terms would only collect the events of a running trace.
  bool is_running(const v1::Trace& terms, const std::string& vhost) const;
  /// Returns this router's events for collect() on any router.
  v1::Reply answer(const v1::Trace& terms);

 private:
  /// The events of one request so far.
  struct Collection {
    RequestContext context;
    bool is_new;
    int missing = 2;  // the answers of the routers, and those of the nodes
    v1::Reply reply{};

    void add(const std::string& member, const v1::Error& error, v1::TraceOk& output);
  };

  void finish_one(const std::shared_ptr<Collection>& collection);
  void hide_forbidden(const RequestContext& context, v1::TraceOk& output) const;

  const std::string mqtt_exchange_;
  TraceTable& local_;
  const CatalogView& catalog_;
  SessionTable& sessions_;
  RouterPeers& peers_;
  NodeTable& nodes_;
  NodeRequests& requests_;
  Random& random_;
  const LoopTime& time_;
};

}  // namespace segue::router
