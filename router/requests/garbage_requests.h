#pragma once

#include <cstddef>
#include <memory>
#include <string>

#include "router/catalog/queue_lookup.h"
#include "router/nodes/node_requests.h"
#include "router/nodes/node_table.h"
#include "router/session/request_context.h"

namespace segue::router {

/// Handles segment listing and garbage collection requests. A request that names a queue goes to
/// that queue's node, and any other goes to all nodes in parallel. Not thread-safe.
class GarbageRequests {
 public:
  GarbageRequests(const QueueLookup& lookup, NodeTable& nodes, NodeRequests& requests)
      : lookup_(lookup), nodes_(nodes), requests_(requests) {}

  void segments(const RequestContext& context, const v1::ListSegments& request);
  void collect(const RequestContext& context, const v1::CollectGarbage& request);

 private:
  /// Collects the replies to a request that was sent to all nodes.
  struct ScatterGather {
    RequestContext context;
    v1::CollectGarbageOk all;
    std::size_t pending = 0;
  };

  void collect_queue(const RequestContext& context, const v1::CollectGarbage& request);
  static void finish_one(const std::shared_ptr<ScatterGather>& gather);
  /// Converts a node's successful reply into the reply for the client.
  using ConvertReply = void (*)(v1::QueueReply& node_reply, const std::string& node,
                                v1::Reply& reply);
  /// Forwards a request to the queue's node and replies to the client. Replies with an error if the
  /// queue does not exist.
  void forward_to_node(const RequestContext& context, const std::string& name,
                       v1::QueueRequest query, ConvertReply convert);

  const QueueLookup& lookup_;
  NodeTable& nodes_;
  NodeRequests& requests_;
};

}  // namespace segue::router
