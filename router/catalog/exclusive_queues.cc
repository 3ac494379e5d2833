#include "router/catalog/exclusive_queues.h"

namespace segue::router {

namespace {

constexpr Duration kDeletionRetryDelay = std::chrono::seconds(1);
constexpr std::size_t kMaxDeletionsPerTick = 2000;

}  // namespace

bool ExclusiveQueues::is_orphan(const v1::QueueDefinition& queue) const {
  const std::optional<SessionId> owner = lookup_.local_owner(queue);
  return owner && !sessions_.owns_queues(*owner);
}

void ExclusiveQueues::on_session_ended(SessionId session) {
  const CatalogState& state = lookup_.catalog().state();
  for (const QueueId id : state.queues_of_session(lookup_.router_id(), session.value)) {
    if (is_orphan(*state.find_queue(id))) request_deletion(id, deletions_[id]);
  }
}

bool ExclusiveQueues::is_deleting_for(SessionId session) const {
  const std::vector<QueueId> first =
      lookup_.catalog().state().queues_of_session(lookup_.router_id(), session.value, 1);
  return !first.empty() && deletions_.contains(first.front());
}

void ExclusiveQueues::on_queue_created(const v1::QueueDefinition& queue) {
  // The session that owns an exclusive queue may have closed while its declare was in flight.
  // Adding an entry to deletions_ makes on_tick() delete the queue.
  if (is_orphan(queue)) deletions_[QueueId(queue.id())];
}

void ExclusiveQueues::on_catalog_replaced() {
  deletions_.clear();
  for (const auto* queue : lookup_.catalog().state().queues_owned_by(lookup_.router_id())) {
    if (is_orphan(*queue)) deletions_[QueueId(queue->id())];
  }
}

void ExclusiveQueues::request_deletion(QueueId id, PendingDeletion& deletion) {
  if (requests_this_tick_ == kMaxDeletionsPerTick) return;
  ++requests_this_tick_;
  const v1::QueueDefinition* queue = lookup_.catalog().state().find_queue(id);
  if (queue == nullptr) return;
  const bool first_attempt = deletion.retry_at == TimePoint{};
  if (first_attempt) {
    log_.audit("queue_auto_deleted", {{"queue", queue->name()},
                                      {"queue_id", id},
                                      {"reason", "the session that owned it ended"}});
  }
  deletion.in_flight = true;
  leader_.send(deletion_of(*queue), [this, id](v1::CatalogOutcome& outcome) {
    const auto found = deletions_.find(id);
    if (found == deletions_.end()) return;
    if (outcome.has_error()) {
      log_.warn("exclusive_queue_not_deleted",
                {{"queue_id", id}, {"reason", outcome.error().text()}});
    }
    // The deletion is complete only when the queue disappears from this router's copy of the
    // catalog. Until then on_tick() keeps retrying, even after a successful reply.
    found->second.in_flight = false;
    found->second.retry_at = time_.now + kDeletionRetryDelay;
  });
}

void ExclusiveQueues::on_tick() {
  requests_this_tick_ = 0;
  for (auto deletion = deletions_.begin(); deletion != deletions_.end();) {
    if (lookup_.catalog().state().find_queue(deletion->first) == nullptr) {
      deletion = deletions_.erase(deletion);
      continue;
    }
    if (!deletion->second.in_flight && deletion->second.retry_at <= time_.now) {
      request_deletion(deletion->first, deletion->second);
    }
    ++deletion;
  }
}

}  // namespace segue::router
