#pragma once

#include <cstdint>
#include <unordered_map>

#include "router/audit/audit_log.h"
#include "router/memory/request_pool.h"
#include "router/monitoring/cluster_history.h"
#include "router/monitoring/queue_attention.h"
#include "router/monitoring/route_explainer.h"
#include "router/monitoring/trace_requests.h"
#include "router/requests/cluster_requests.h"
#include "router/requests/get_requests.h"
#include "router/requests/job_requests.h"
#include "router/requests/list_requests.h"
#include "router/requests/queue_requests.h"
#include "router/requests/removal_totals.h"
#include "router/requests/reply_queues.h"
#include "router/requests/session_requests.h"
#include "router/requests/take_requests.h"
#include "router/requests/topology_requests.h"
#include "router/session/session_table.h"

namespace segue::router {

/// Checks the permissions for each client request, dispatches it to its handler and sends the
/// reply. Limits the number of pending requests per session. Not thread-safe.
class RequestPath {
 public:
  struct Handlers {
    TopologyRequests& topology;
    QueueRequests& queues;
    TakeRequests& takes;
    JobRequests& jobs;
    GetRequests& gets;
    DeliveryPath& delivery;
    ListRequests& lists;
    ClusterRequests& cluster;
    SessionRequests& sessions;
    ClusterHistory& history;
    TraceRequests& traces;
    RouteExplainer& routes;
    QueueAttention& attention;
  };

  RequestPath(std::uint32_t max_in_flight, RequestPool& pool, CatalogView& catalog,
              SessionTable& sessions, const Handlers& handlers, RoutingBudget& budget,
              AuditLog& audit, const LoopTime& time)
      : max_in_flight_(max_in_flight),
        pool_(pool),
        catalog_(catalog),
        sessions_(sessions),
        handlers_(handlers),
        budget_(budget),
        audit_(audit),
        removals_(audit, handlers.history, time),
        replies_(handlers.topology, handlers.queues, sessions) {}

  void set_max_in_flight(std::uint32_t requests) { max_in_flight_ = requests; }

  /// Handles a request. May move from `request`. `end_seq` is the session's
  /// PublishLedger::received_end() when the request arrived.
  void on_request(Session& session, v1::Request& request, std::uint64_t end_seq);
  void on_tick() { removals_.on_tick(); }
  void end_session(const Session& session) { in_flight_.erase(session.id()); }
  /// Returns true if the session has pending requests.
  bool has_pending(const Session& session) const { return in_flight_.contains(session.id()); }
  /// Returns the number of sessions with pending requests.
  std::size_t retained_count() const { return in_flight_.size(); }

 private:
  RequestContext begin(Session& session, const RequestPool::Reservation& memory,
                       const v1::Request& request, bool allowed);
  void record(const AuditRecord& audit, SessionId session, const v1::Reply& reply);
  void send_reply(SessionId session, std::uint64_t request_id, v1::Reply& reply,
                  const SharedBytes* body);
  void dispatch(const RequestContext& context, Session& session, v1::Request& request,
                std::uint64_t end_seq);

  std::uint32_t max_in_flight_;
  RequestPool& pool_;
  CatalogView& catalog_;
  SessionTable& sessions_;
  const Handlers handlers_;
  RoutingBudget& budget_;
  AuditLog& audit_;
  RemovalTotals removals_;
  ReplyQueues replies_;
  std::unordered_map<SessionId, std::uint32_t> in_flight_;
};

}  // namespace segue::router
