#pragma once

#include <cstdint>
#include <list>
#include <optional>

#include "router/catalog/queue_lookup.h"
#include "router/delivery/get_path.h"
#include "router/publish/publish_path.h"
#include "router/session/request_context.h"

namespace segue::router {

/// Passes Get requests to GetPath. If one finds its queue empty while an earlier publish of the
/// same session has not been routed, or is on its way to that queue, it waits up to a second for
/// that publish and asks again. It does not wait for stalled publishes to other queues. Not
/// thread-safe.
class GetRequests {
 public:
  /// The references must outlive this object.
  GetRequests(const QueueLookup& lookup, GetPath& gets, const PublishPath& publishes,
              SessionTable& sessions, const LoopTime& time)
      : lookup_(lookup), gets_(gets), publishes_(publishes), sessions_(sessions), time_(time) {}

  /// The session's publishes before `end_seq` are the earlier ones.
  void get(const RequestContext& context, const Session& session, const v1::Get& request,
           std::uint64_t end_seq);
  /// Retries each waiting get whose earlier publish has been stored, or that has timed out.
  void end_iteration();

 private:
  struct Waiting {
    RequestContext context;
    v1::Get request;
    QueueId queue;
    std::uint64_t end_seq;
    TimePoint deadline;
    /// The InflightPublishes::mark() that covers the earlier publishes, once all are submitted.
    std::optional<std::uint64_t> mark;
    /// The session's PublishLedger::granted_bytes() at the last check. It grows with each outcome.
    std::uint64_t checked_at_bytes = 0;
  };

  /// Returns true if the request needs no further attention.
  bool try_again(Waiting& waiting);

  const QueueLookup& lookup_;
  GetPath& gets_;
  const PublishPath& publishes_;
  SessionTable& sessions_;
  const LoopTime& time_;
  std::list<Waiting> waiting_;
};

}  // namespace segue::router
