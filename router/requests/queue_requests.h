#pragma once

#include "router/catalog/queue_lookup.h"
#include "router/delivery/delivery_path.h"
#include "router/nodes/node_requests.h"
#include "router/session/request_context.h"

namespace segue::router {

/// Handles requests for a single queue. Forwards purge, status, browse and cancel-delayed requests
/// to the queue's node, and consumer and Get requests to DeliveryPath. Not thread-safe.
class QueueRequestsPath {
 public:
  QueueRequestsPath(const QueueLookup& lookup, NodeRequests& nodes, DeliveryPath& deliveries)
      : lookup_(lookup), nodes_(nodes), deliveries_(deliveries) {}

  void purge(const RequestContext& context, const v1::QueuePurge& request);
  void status(const RequestContext& context, const v1::QueueStatus& request);
  void browse(const RequestContext& context, const v1::Browse& request);
  void cancel_delayed(const RequestContext& context, const v1::CancelDelayed& request);
  /// `name` differs from the request's queue only for direct reply-to.
  void consume(const RequestContext& context, Session& session, const v1::Consume& request,
               const std::string& name);
  void cancel(const RequestContext& context, Session& session, const v1::Cancel& request);
  void qos(const RequestContext& context, Session& session, const v1::Qos& request);
  void get(const RequestContext& context, Session& session, const v1::Get& request);

 private:
  const v1::QueueDefinition* usable(const RequestContext& context, const std::string& name) const;

  const QueueLookup& lookup_;
  NodeRequests& nodes_;
  DeliveryPath& deliveries_;
};

}  // namespace segue::router
