#pragma once

#include <map>

#include "common/base/loop_time.h"
#include "router/catalog/queue_lookup.h"
#include "router/nodes/node_requests.h"
#include "router/session/request_context.h"
#include "router/session/session_table.h"

namespace segue::router {

/// Forwards requests to reserve, remove or retry selected messages. Renews each session's latest
/// reservation for as long as the session lasts. Not thread-safe.
class TakeRequests {
 public:
  /// The references must outlive this object.
  TakeRequests(const QueueLookup& lookup, NodeRequests& nodes, ShardRoutes& routes,
               SessionTable& sessions, const LoopTime& time)
      : lookup_(lookup), nodes_(nodes), routes_(routes), sessions_(sessions), time_(time) {}

  void take(const RequestContext& context, const v1::TakeMessages& request);
  void remove_one(const RequestContext& context, const v1::RemoveMessage& request);
  /// Passes `request` to the node of its lane. Unlike take(), leaves the session's reservation
  /// alone. Requires valid positions.
  void forward(const RequestContext& context, const v1::QueueDefinition& queue,
               const v1::TakeMessages& request);
  /// Renews the reservations that are due, and ends those of closed sessions.
  void on_tick();

 private:
  struct Reservation {
    const ShardRoute* route;
    v1::QueueRequest query;
    TimePoint sent_at;
  };

  /// Returns `queue` or its partition, whichever has the request's lane, or else null.
  const v1::QueueDefinition* owner_of_lane(const v1::QueueDefinition& queue,
                                           const v1::TakeMessages& request) const;
  /// Ends the session's reservation, and has its node release the messages.
  void release(SessionId session);

  const QueueLookup& lookup_;
  NodeRequests& nodes_;
  ShardRoutes& routes_;
  SessionTable& sessions_;
  const LoopTime& time_;
  std::map<SessionId, Reservation> reservations_;
};

}  // namespace segue::router
