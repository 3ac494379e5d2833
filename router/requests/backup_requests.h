#pragma once

#include "router/nodes/node_requests.h"
#include "router/nodes/node_table.h"
#include "router/session/request_context.h"

namespace segue::router {

/// Requests about backups: each goes to the node that it names. One thread.
class BackupRequests {
 public:
  BackupRequests(NodeTable& nodes, NodeRequests& requests) : nodes_(nodes), requests_(requests) {}

  void node_backup(const RequestContext& context, const v1::NodeBackup& request);

 private:
  NodeTable& nodes_;
  NodeRequests& requests_;
};

}  // namespace segue::router
