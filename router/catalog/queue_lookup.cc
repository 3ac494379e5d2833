#include "router/catalog/queue_lookup.h"

#include <fmt/core.h>

#include "common/rules/catalog_checks.h"
#include "router/base/errors.h"

namespace segue::router {

Result<const v1::QueueDefinition*> QueueLookup::usable(const RequestContext& context,
                                                       const std::string& name) const {
  const v1::QueueDefinition* queue = catalog_.state().find_queue(context.vhost(), name);
  if (queue == nullptr) return catalog_.not_found(no_such_object("queue", name));
  if (queue->exclusive()) {
    const v1::SessionOwner& queue_owner = queue->owner();
    if (queue_owner.router_id() != router_id_ || queue_owner.router_incarnation() != incarnation_ ||
        queue_owner.session_id() != context.session().value) {
      const std::string object = "queue " + in_quotes(name);
      return with_cause(Status(Code::kResourceLocked, object + " is exclusive to another session"),
                        Cause::EXCLUSIVE_QUEUE, {object});
    }
  }
  return queue;
}

v1::SessionOwner QueueLookup::owner(SessionId session) const {
  v1::SessionOwner owner;
  owner.set_router_id(router_id_);
  owner.set_router_incarnation(incarnation_);
  owner.set_session_id(session.value);
  return owner;
}

v1::QueueDescription QueueLookup::describe(const v1::QueueDefinition& queue) const {
  v1::QueueDescription description;
  description.set_name(queue.name());
  description.set_vhost(queue.vhost());
  description.set_id(queue.id());
  description.set_shard(queue.shard());
  description.set_node(node_id(queue));
  description.set_durable(queue.durable());
  description.set_exclusive(queue.exclusive());
  description.set_auto_delete(queue.auto_delete());
  *description.mutable_arguments() = queue.arguments();
  if (const v1::VhostDefinition* vhost = catalog_.state().find_vhost(queue.vhost())) {
    *description.mutable_implied_arguments() = implied_arguments(queue, *vhost);
  }
  return description;
}

void QueueLookup::add_counts(const v1::QueueDescription& counts, v1::QueueDescription& to) {
  to.set_available(true);
  to.set_ready(counts.ready());
  to.set_unacked(counts.unacked());
  to.set_consumers(counts.consumers());
  to.set_bytes(counts.bytes());
  to.set_disk_bytes(counts.disk_bytes());
  to.set_memory_bytes(counts.memory_bytes());
  to.set_enqueued_total(counts.enqueued_total());
  to.set_delivered_total(counts.delivered_total());
  to.set_settled_total(counts.settled_total());
  to.set_dead_lettering(counts.dead_lettering());
  to.set_dead_letter_dropped(counts.dead_letter_dropped());
  to.set_expired_total(counts.expired_total());
  to.set_dropped_total(counts.dropped_total());
  to.set_deduplicated_total(counts.deduplicated_total());
  to.set_dedupe_entries(counts.dedupe_entries());
  to.set_dedupe_bytes(counts.dedupe_bytes());
  to.set_groups(counts.groups());
  *to.mutable_effective() = counts.effective();
  if (counts.has_policies()) *to.mutable_policies() = counts.policies();
  to.set_delayed(counts.delayed());
  *to.mutable_traffic() = counts.traffic();
  to.set_head_age_ms(counts.head_age_ms());
  *to.mutable_discards() = counts.discards();
}

}  // namespace segue::router
