#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <string>

#include "router/catalog/access.h"
#include "router/catalog/queue_lookup.h"
#include "router/catalog/vhost_usage.h"
#include "router/nodes/node_requests.h"
#include "router/session/request_context.h"
#include "router/session/session_table.h"

namespace segue::router {

/// Serves paginated lists of queues, exchanges, bindings, policies, virtual hosts and users. The
/// message counts for a page of queues are fetched from the nodes in parallel, for a limited number
/// of pages at a time. Not thread-safe.
///
/// A list omits the objects that the user may not see. A page can therefore be short, but only the
/// last can be empty, because clients continue after a page's last entry. The search for a visible
/// object proceeds in bounded steps.
class ListRequests {
 public:
  ListRequests(const QueueLookup& lookup, NodeRequests& nodes, VhostUsage& usage,
               SessionTable& sessions, RoutingBudget& budget)
      : lookup_(lookup), nodes_(nodes), usage_(usage), sessions_(sessions), budget_(budget) {}

  void queues(const RequestContext& context, const v1::ListQueues& request);
  void exchanges(const RequestContext& context, const v1::ListExchanges& request);
  void bindings(const RequestContext& context, const v1::ListBindings& request);
  void policies(const RequestContext& context, const v1::ListPolicies& request);
  void vhosts(const RequestContext& context, const v1::ListVhosts& request);
  void users(const RequestContext& context, const v1::ListUsers& request);
  /// Continues some of the unfinished searches, round-robin by session.
  void on_tick();
  /// Starts waiting queue listings in place of those that have finished, round-robin by session.
  void end_iteration();

 private:
  /// A page of queues that is waiting for message counts from the nodes.
  struct PendingPage {
    RequestContext context;
    v1::ListQueuesOk list;
    std::size_t pending = 0;
  };

  /// Postponed requests. They hold no results, so their RequestPool reservations cover their
  /// memory.
  struct Backlog {
    std::multimap<SessionId, std::function<void()>> steps;
    SessionId last_served;
  };

  /// Runs the oldest step of the next session. Requires that `backlog` is not empty.
  void run_next(Backlog& backlog);
  /// Requires that the request's session still exists.
  Visibility visibility(const RequestContext& context) const;
  bool shows_queue(const RequestContext& context, const std::string& name) const;
  /// Searches the queues after `position`, which can differ from the client's cursor.
  void search_queues(const RequestContext& context, const v1::ListQueues& request,
                     const std::string& position);
  void fetch_counts(const std::shared_ptr<PendingPage>& page);
  void finish_one(const std::shared_ptr<PendingPage>& page);

  const QueueLookup& lookup_;
  NodeRequests& nodes_;
  VhostUsage& usage_;
  SessionTable& sessions_;
  RoutingBudget& budget_;
  Backlog searches_;
  Backlog waiting_;  // for one of the running pages to finish
  std::size_t running_ = 0;
};

}  // namespace segue::router
