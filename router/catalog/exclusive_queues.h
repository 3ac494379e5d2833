#pragma once

#include <cstdint>
#include <map>

#include "common/process/logging.h"
#include "router/catalog/catalog_requests.h"
#include "router/catalog/queue_lookup.h"
#include "router/session/session_table.h"

namespace segue::router {

/// Deletes the exclusive queues of closed sessions, retrying until it succeeds. Queues left over
/// from before a router restart are deleted by the catalog leader instead. Not thread-safe.
class ExclusiveQueues {
 public:
  ExclusiveQueues(const QueueLookup& lookup, CatalogRequests& leader, const SessionTable& sessions,
                  const LoopTime& time, Logger& log)
      : lookup_(lookup), leader_(leader), sessions_(sessions), time_(time), log_(log) {}

  /// Deletes the session's exclusive queues. Requires that SessionTable::owns_queues() is false
  /// for it.
  void on_session_ended(SessionId session);
  void on_queue_created(const v1::QueueDefinition& queue);
  void on_queue_deleted(QueueId queue) { deletions_.erase(queue); }
  void on_catalog_replaced();
  void on_tick();

  bool is_deleting_for(SessionId session) const;
  std::size_t retained_count() const { return deletions_.size(); }

 private:
  struct PendingDeletion {
    bool in_flight = false;
    TimePoint retry_at{};
  };

  bool is_orphan(const v1::QueueDefinition& queue) const;
  /// Does nothing if this tick has had too many requests. A later on_tick() then sends it.
  void request_deletion(QueueId queue, PendingDeletion& deletion);

  const QueueLookup& lookup_;
  CatalogRequests& leader_;
  const SessionTable& sessions_;
  const LoopTime& time_;
  Logger& log_;
  std::map<QueueId, PendingDeletion> deletions_;
  std::size_t requests_this_tick_ = 0;
};

}  // namespace segue::router
