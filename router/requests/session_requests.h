#pragma once

#include "router/monitoring/router_peers.h"
#include "router/requests/cluster_report.h"
#include "router/session/request_context.h"

namespace segue::router {

/// Handles requests about the clients of all routers, by combining the answers of each router's
/// LocalClients. Administrators and monitoring users see all sessions, and other users see their
/// own. Not thread-safe.
class SessionRequests {
 public:
  /// The references must outlive this object.
  SessionRequests(const CatalogView& catalog, SessionTable& sessions, RouterPeers& peers,
                  const ClusterReport& report, RoutingBudget& budget)
      : catalog_(catalog), sessions_(sessions), peers_(peers), report_(report), budget_(budget) {}

  /// Each requires a request of its own kind.
  void list_sessions(const RequestContext& context, const v1::Request& request);
  void close_session(const RequestContext& context, const v1::Request& request);
  void list_consumers(const RequestContext& context, const v1::Request& request);
  void list_publishers(const RequestContext& context, const v1::Request& request);
  void list_exchange_rates(const RequestContext& context, const v1::Request& request);
  /// Returns the cluster's status with the statistics of every router.
  void cluster_status(const RequestContext& context, const v1::Request& request);

 private:
  const CatalogView& catalog_;
  SessionTable& sessions_;
  RouterPeers& peers_;
  const ClusterReport& report_;
  RoutingBudget& budget_;
};

}  // namespace segue::router
