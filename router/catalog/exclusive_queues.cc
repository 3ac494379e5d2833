#include "router/catalog/exclusive_queues.h"

namespace segue::router {

namespace {

constexpr Duration kDeletionRetryDelay = std::chrono::seconds(1);

}  // namespace

bool ExclusiveQueues::is_orphan(const v1::QueueDefinition& queue) const {
  return queue.exclusive() && queue.owner().router_id() == lookup_.router_id() &&
         queue.owner().router_incarnation() == lookup_.incarnation() &&
         !sessions_.contains(SessionId(queue.owner().session_id()));
}

void ExclusiveQueues::on_session_ended(SessionId session) {
  for (const auto* queue : lookup_.catalog().state().queues_owned_by(lookup_.router_id())) {
    if (queue->owner().session_id() != session.value || !is_orphan(*queue)) continue;
    const QueueId id(queue->id());
    request_deletion(id, deletions_[id]);
  }
}

bool ExclusiveQueues::is_deleting_for(SessionId session) const {
  for (const auto& [id, deletion] : deletions_) {
    const v1::QueueDefinition* const queue = lookup_.catalog().state().find_queue(id);
    if (queue != nullptr && queue->owner().session_id() == session.value) return true;
  }
  return false;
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
  const v1::QueueDefinition* queue = lookup_.catalog().state().find_queue(id);
  if (queue == nullptr) return;
  const bool first_attempt = deletion.retry_at == TimePoint{};
  if (first_attempt) {
    log_.audit("queue_auto_deleted", {{"queue", queue->name()},
                                      {"queue_id", id},
                                      {"reason", "the session that owned it ended"}});
  }
  deletion.in_flight = true;
  v1::CatalogOperation operation;
  operation.mutable_delete_queue()->set_vhost(queue->vhost());
  operation.mutable_delete_queue()->set_name(queue->name());
  operation.mutable_delete_queue()->set_id(queue->id());
  leader_.send(std::move(operation), [this, id](v1::CatalogOutcome& outcome) {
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
