#pragma once

#include "router/nodes/node_requests.h"
#include "router/nodes/node_table.h"
#include "router/session/request_context.h"

namespace segue::router {

/// Forwards each backup request to the node that it names. Not thread-safe.
class BackupRequests {
 public:
  BackupRequests(NodeTable& nodes, NodeRequests& requests) : nodes_(nodes), requests_(requests) {}

  void node_backup(const RequestContext& context, const v1::NodeBackup& request);

 private:
  NodeTable& nodes_;
  NodeRequests& requests_;
};

}  // namespace segue::router
