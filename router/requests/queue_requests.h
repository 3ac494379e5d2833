#pragma once

#include "router/catalog/queue_lookup.h"
#include "router/delivery/delivery_path.h"
#include "router/monitoring/router_peers.h"
#include "router/nodes/node_requests.h"
#include "router/session/request_context.h"

namespace segue::router {

/// Handles requests for a single queue. Passes Consume to DeliveryPath, and forwards the
/// others to the queue's node. Not thread-safe.
class QueueRequests {
 public:
  QueueRequests(const QueueLookup& lookup, NodeRequests& nodes, DeliveryPath& deliveries,
                RouterPeers& peers)
      : lookup_(lookup), nodes_(nodes), deliveries_(deliveries), peers_(peers) {}

  void purge(const RequestContext& context, const v1::QueuePurge& request);
  void status(const RequestContext& context, const Session& session,
              const v1::QueueStatus& request);
  void browse(const RequestContext& context, const v1::Browse& request);
  void cancel_delayed(const RequestContext& context, const v1::CancelDelayed& request);
  void change_position(const RequestContext& context, const v1::ChangePosition& request);
  void segments(const RequestContext& context, const v1::ListSegments& request);
  void collect_garbage(const RequestContext& context, const v1::CollectGarbage& request);
  /// `name` differs from the request's queue only for direct reply-to.
  void consume(const RequestContext& context, Session& session, const v1::Consume& request,
               const std::string& name);

 private:
  /// Fills in the reply to the client from the node's successful answer.
  using Convert = std::function<void(v1::QueueReply& answer, v1::Reply& reply)>;

  /// Sends `query` to the queue's node, and replies with the converted answer or with its error.
  void forward(const RequestContext& context, const v1::QueueDefinition& queue,
               v1::QueueRequest query, NodeRequests::Options options, Convert convert);
  void send(const v1::QueueDefinition& queue, v1::QueueRequest query, NodeRequests::Options options,
            NodeRequests::Callback callback);
  /// Completes a status reply with the diagnosis, and sends it.
  void add_diagnosis(const RequestContext& context, v1::Reply status, bool may_read);

  const QueueLookup& lookup_;
  NodeRequests& nodes_;
  DeliveryPath& deliveries_;
  RouterPeers& peers_;
};

}  // namespace segue::router
