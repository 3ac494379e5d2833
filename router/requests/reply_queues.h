#pragma once

#include "router/requests/queue_requests.h"
#include "router/requests/topology_requests.h"
#include "router/session/request_context.h"
#include "router/session/session_table.h"

namespace segue::router {

/// Implements direct reply-to. A session that consumes from the pseudo-queue amq.reply-to actually
/// consumes from its own exclusive queue. That queue is declared on first use. In a session with
/// channels, each reply consumer gets a queue that ends with it. Replies are ordinary publishes, so
/// routers need no links to each other. Not thread-safe.
class ReplyQueues {
 public:
  ReplyQueues(TopologyRequests& topology, QueueRequests& queues, SessionTable& sessions)
      : topology_(topology), queues_(queues), sessions_(sessions) {}

  void consume(const RequestContext& context, Session& session, v1::Consume& request);

 private:
  void on_declared(const RequestContext& context, v1::Consume& request, const v1::Reply& declared);

  TopologyRequests& topology_;
  QueueRequests& queues_;
  SessionTable& sessions_;
};

}  // namespace segue::router
