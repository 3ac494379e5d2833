#include "router/catalog/queue_lookup.h"

#include <fmt/format.h>

#include "common/rules/catalog_checks.h"
#include "router/base/errors.h"
#include "router/catalog/stopped_queues.h"

namespace segue::router {

namespace {

void remove_keys_and_ids(v1::QueueDescription& queue) {
  queue.clear_busiest_keys();
  if (queue.has_crowded_key()) queue.mutable_crowded_key()->clear_key();
  if (queue.has_oldest_delivery()) {
    queue.mutable_oldest_delivery()->clear_key();
    queue.mutable_oldest_delivery()->clear_message_id();
  }
  if (queue.has_repeated_timeout()) {
    queue.mutable_repeated_timeout()->clear_key();
    queue.mutable_repeated_timeout()->clear_message_id();
  }
  queue.clear_blocked_keys();
  for (v1::ResizeBlocker& blocker : *queue.mutable_resize_blockers()) blocker.clear_key();
}

}  // namespace

Result<const v1::QueueDefinition*> QueueLookup::find(const RequestContext& context,
                                                     const std::string& name) const {
  const v1::QueueDefinition* queue = catalog_.state().find_queue(context.vhost(), name);
  if (queue == nullptr) return catalog_.not_found(no_such_object("queue", name));
  return queue;
}

Result<const v1::QueueDefinition*> QueueLookup::usable(const RequestContext& context,
                                                       const std::string& name) const {
  SEGUE_ASSIGN_OR_RETURN(queue, find(context, name));
  if (!queue->exclusive() || local_owner(*queue) == context.session()) return queue;
  const std::string object = "queue " + quoted_name(name);
  return with_cause(Status(Code::kResourceLocked, object + " is exclusive to another session"),
                    Cause::EXCLUSIVE_QUEUE, {object});
}

std::optional<SessionId> QueueLookup::local_owner(const v1::QueueDefinition& queue) const {
  const v1::SessionOwner& session = queue.owner();
  if (!queue.exclusive() || session.router_id() != router_id_ ||
      session.router_incarnation() != incarnation_) {
    return std::nullopt;
  }
  return SessionId(session.session_id());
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
  if (std::string node = stopping_node(leaders_.nodes(), QueueId(queue.id())); !node.empty())
    description.set_stopped_on(std::move(node));
  description.set_durable(queue.durable());
  description.set_exclusive(queue.exclusive());
  description.set_auto_delete(queue.auto_delete());
  description.set_had_exclusive_consumer(queue.had_exclusive_consumer());
  description.set_bindings(catalog_.state().bindings_to(queue.vhost(), queue.name()).size());
  *description.mutable_arguments() = queue.arguments();
  if (const v1::VhostDefinition* vhost = catalog_.state().find_vhost(queue.vhost())) {
    *description.mutable_implied_arguments() = implied_arguments(queue, *vhost);
  }
  for (const v1::Partition& partition : queue.partitions()) {
    v1::PartitionDescription& described = *description.add_partitions();
    *described.mutable_partition() = partition;
    described.set_node(node_id(*catalog_.state().find_queue(QueueId(partition.id()))));
  }
  return description;
}

void QueueLookup::add_counts(v1::QueueDescription& counts, v1::QueueDescription& to,
                             bool may_read) {
  if (!may_read) remove_keys_and_ids(counts);
  // The node reports these too, but the catalog is the authority on them.
  counts.clear_name();
  counts.clear_id();
  counts.clear_shard();
  counts.clear_durable();
  counts.clear_auto_delete();
  for (const v1::PartitionDescription& counted : counts.partitions()) {
    for (v1::PartitionDescription& partition : *to.mutable_partitions()) {
      if (partition.partition().id() == counted.partition().id()) partition.MergeFrom(counted);
    }
  }
  counts.clear_partitions();
  // The sums of only some partitions would make the queue look shorter than it is.
  if (!to.partitions().empty() && !counts.available()) return;
  to.MergeFrom(counts);
  to.set_available(true);
}

v1::CatalogOperation deletion_of(const v1::QueueDefinition& queue) {
  v1::CatalogOperation operation;
  operation.mutable_delete_queue()->set_vhost(queue.vhost());
  operation.mutable_delete_queue()->set_name(queue.name());
  operation.mutable_delete_queue()->set_id(queue.id());
  return operation;
}

}  // namespace segue::router
