#pragma once

#include <memory>
#include <string>

#include "common/catalog/catalog_state.h"
#include "router/nodes/node_probes.h"
#include "router/nodes/node_requests.h"
#include "router/nodes/node_table.h"
#include "router/requests/cluster_balancer.h"
#include "router/requests/cluster_report.h"
#include "router/requests/topology_requests.h"
#include "router/session/request_context.h"

namespace segue::router {

/// Handles requests about entire nodes and shard placement. The router only gathers facts from the
/// nodes; the catalog leader validates and plans each change. Not thread-safe.
class ClusterRequests {
 public:
  ClusterRequests(ClusterBalancer& balancer, SessionTable& sessions, const CatalogState& catalog,
                  NodeTable& nodes, NodeRequests& requests, NodeProbes& probes,
                  TopologyRequests& topology, const ClusterReport& cluster)
      : balancer_(balancer),
        sessions_(sessions),
        catalog_(catalog),
        nodes_(nodes),
        requests_(requests),
        probes_(probes),
        topology_(topology),
        cluster_(cluster) {}

  void cluster_status(const RequestContext& context);
  void shard_status(const RequestContext& context);
  void change_cluster(const RequestContext& context, const v1::ClusterChange& change);
  /// Forwards the request to all nodes in parallel.
  void collect_garbage(const RequestContext& context, const v1::CollectGarbage& request);
  /// These forward the request to the node that it names. They need no catalog leader.
  void node_backup(const RequestContext& context, const v1::NodeBackup& request);
  void override_placement(const RequestContext& context, const v1::OverridePlacement& request);

 private:
  using SharedChange = std::shared_ptr<const v1::ClusterChange>;

  /// Sends `query` to one node, and replies with its error or with the state of its backup.
  void forward(const RequestContext& context, const std::string& id, v1::QueueRequest query);
  void remove_router(const RequestContext& context, const v1::ClusterChange& change);
  /// Checks the nodes to add, one at a time from position `next`, and then calls submit().
  void probe(const RequestContext& context, const SharedChange& change, int next);
  void submit(const RequestContext& context, const SharedChange& change);

  ClusterBalancer& balancer_;
  SessionTable& sessions_;
  const CatalogState& catalog_;
  NodeTable& nodes_;
  NodeRequests& requests_;
  NodeProbes& probes_;
  TopologyRequests& topology_;
  const ClusterReport& cluster_;
};

}  // namespace segue::router
