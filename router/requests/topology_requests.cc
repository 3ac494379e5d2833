#include "router/requests/topology_requests.h"

#include <fmt/core.h>

#include "router/base/errors.h"

namespace segue::router {

namespace {

v1::CatalogOperation deletion_of(const v1::QueueDefinition& queue) {
  v1::CatalogOperation operation;
  operation.mutable_delete_queue()->set_vhost(queue.vhost());
  operation.mutable_delete_queue()->set_name(queue.name());
  operation.mutable_delete_queue()->set_id(queue.id());
  return operation;
}

}  // namespace

void TopologyRequests::change(const RequestContext& context, v1::CatalogOperation operation,
                              Done callback) {
  *operation.mutable_asker() = lookup_.owner(context.session());
  // A router that knows of no users admits sessions without authentication (a provisional login).
  // Its user list may be outdated, so such a session must not change the catalog.
  const bool no_op_only = context.provisional_login();
  leader_.send(
      std::move(operation),
      [this, context, callback = std::move(callback)](v1::CatalogOutcome& outcome) {
        if (outcome.has_error()) return context.fail(outcome.error());
        const CatalogIndex index(outcome.index());
        const auto on_reached = [context, callback, outcome](bool reached) {
          if (reached) return callback(outcome);
          context.fail(make_error(Code::kTimeout, "",
                                  fmt::format("the change was applied at catalog index {}, which "
                                              "this router has not reached yet",
                                              outcome.index())));
        };
        catalog_.when_reached(index, time_.now + view_timeout_, on_reached);
      },
      no_op_only);
}

void TopologyRequests::change(const RequestContext& context, v1::CatalogOperation operation) {
  change(context, std::move(operation), [context](const v1::CatalogOutcome& outcome) {
    v1::Reply reply;
    reply.set_catalog_index(outcome.index());
    reply.set_created(outcome.created());
    context.reply(std::move(reply));
  });
}

void TopologyRequests::exchange_declare(const RequestContext& context,
                                        v1::ExchangeDeclare& request) {
  if (request.passive()) {
    if (catalog_.state().find_exchange(context.vhost(), request.name()) != nullptr) {
      return context.done();
    }
    return context.fail(
        make_error(catalog_.not_found(no_such_object("exchange", request.name())), request.name()));
  }
  v1::CatalogOperation operation;
  v1::ExchangeDefinition& exchange = *operation.mutable_declare_exchange()->mutable_exchange();
  exchange.set_vhost(context.vhost());
  exchange.set_name(std::move(*request.mutable_name()));
  exchange.set_type(std::move(*request.mutable_type()));
  exchange.set_durable(request.durable());
  exchange.set_auto_delete(request.auto_delete());
  exchange.set_internal(request.internal());
  exchange.mutable_arguments()->swap(*request.mutable_arguments());
  operation.mutable_declare_exchange()->set_ignore_unknown_arguments(
      request.ignore_unknown_arguments());
  change(context, std::move(operation));
}

void TopologyRequests::exchange_delete(const RequestContext& context,
                                       const v1::ExchangeDelete& request) {
  v1::CatalogOperation operation;
  operation.mutable_delete_exchange()->set_vhost(context.vhost());
  operation.mutable_delete_exchange()->set_name(request.name());
  operation.mutable_delete_exchange()->set_if_unused(request.if_unused());
  change(context, std::move(operation));
}

void TopologyRequests::queue_declare(const RequestContext& context, v1::QueueDeclare& request) {
  if (request.passive()) {
    const auto queue = lookup_.usable(context, request.name());
    if (!queue) {
      return context.fail(make_error(queue.status(), request.name()));
    }
    return reply_declared(context, *queue.value(), {}, 0, nullptr);
  }
  v1::CatalogOperation operation;
  v1::QueueDefinition& queue = *operation.mutable_declare_queue()->mutable_queue();
  queue.set_vhost(context.vhost());
  queue.set_name(std::move(*request.mutable_name()));
  queue.set_durable(request.durable());
  queue.set_exclusive(request.exclusive());
  queue.set_auto_delete(request.auto_delete());
  queue.mutable_arguments()->swap(*request.mutable_arguments());
  if (request.exclusive()) *queue.mutable_owner() = lookup_.owner(context.session());
  operation.mutable_declare_queue()->set_update(request.update());
  operation.mutable_declare_queue()->set_ignore_unknown_arguments(
      request.ignore_unknown_arguments());
  declare_queue(context, operation, true);
}

void TopologyRequests::declare_queue(const RequestContext& context,
                                     const v1::CatalogOperation& operation, bool may_repeat) {
  std::function<void()> again;
  if (may_repeat) again = [this, context, operation] { declare_queue(context, operation, false); };
  change(context, operation, [this, context, again](const v1::CatalogOutcome& outcome) {
    v1::QueueDeclareOk declared;
    declared.set_created(outcome.created());
    declared.set_updated(outcome.updated());
    reply_declared(context, outcome.queue(), std::move(declared), outcome.index(), again);
  });
}

void TopologyRequests::reply_declared(const RequestContext& context,
                                      const v1::QueueDefinition& queue, v1::QueueDeclareOk known,
                                      std::uint64_t index, std::function<void()> declare_again) {
  v1::Reply reply;
  reply.set_catalog_index(index);
  const bool created = known.created();
  // If the declare changed the queue's arguments, the node must apply them before the reply.
  const CatalogIndex needed = std::max(catalog_.required_index_for(QueueId(queue.id())),
                                       CatalogIndex(known.updated() ? index : 0));
  v1::QueueDeclareOk& declared = *reply.mutable_queue_declare_ok();
  declared = std::move(known);
  declared.set_name(queue.name());
  declared.set_shard(queue.shard());
  declared.set_node(lookup_.node_id(queue));
  if (created) return context.reply(std::move(reply));  // a new queue's counts are all zero

  v1::QueueRequest request;
  request.set_queue_id(queue.id());
  request.mutable_status()->set_declared(true);
  NodeRequests::Options options;
  options.wait_for_node = true;
  options.idempotent = true;
  nodes_.send(queue, std::move(request), needed, options,
              [this, context, reply, deletion = deletion_of(queue),
               again = std::move(declare_again)](v1::QueueReply& counts, const SharedBytes&) {
                const bool deleted =
                    counts.error().code() == static_cast<std::uint32_t>(Code::kNotFound);
                if (again && deleted) return again();
                if (again && counts.deleting()) {
                  return change(context, deletion, [again](const v1::CatalogOutcome&) { again(); });
                }
                if (deleted || counts.deleting()) {
                  const std::string& name = reply.queue_declare_ok().name();
                  return context.fail(make_error(no_such_object("queue", name), name));
                }
                if (counts.has_error()) return context.fail(counts.error());
                v1::Reply full = reply;
                full.mutable_queue_declare_ok()->set_ready(counts.queue().ready());
                full.mutable_queue_declare_ok()->set_consumers(counts.queue().consumers());
                context.reply(std::move(full));
              });
}

void TopologyRequests::queue_delete(const RequestContext& context, const v1::QueueDelete& request) {
  const auto found = lookup_.usable(context, request.name());
  if (!found && found.status().code() == Code::kNotFound) {
    // Deleting a missing queue succeeds, as in RabbitMQ.
    v1::Reply reply;
    reply.mutable_queue_delete_ok();
    return context.reply(std::move(reply));
  }
  if (!found) {
    return context.fail(make_error(found.status(), request.name()));
  }
  const v1::QueueDefinition& queue = *found.value();
  const bool conditional = request.if_unused() || request.if_empty();
  v1::QueueRequest query;
  query.set_queue_id(queue.id());
  *query.mutable_check_delete() = request;
  NodeRequests::Options options;
  options.wait_for_node = conditional;
  options.idempotent = true;
  nodes_.send(queue, std::move(query), catalog_.required_index_for(QueueId(queue.id())), options,
              [this, context, queue, conditional](v1::QueueReply& node_reply, const SharedBytes&) {
                // An unconditional delete needs the node only for the message count, so it can
                // proceed while the node is down.
                const bool node_down = node_reply.has_error() &&
                                       node_reply.error().code() ==
                                           static_cast<std::uint32_t>(Code::kShardUnavailable);
                if (node_reply.has_error() && (conditional || !node_down)) {
                  return context.fail(node_reply.error());
                }
                delete_queue(context, queue,
                             node_down ? std::nullopt : std::optional(node_reply.queue().ready()));
              });
}

void TopologyRequests::delete_queue(const RequestContext& context, const v1::QueueDefinition& queue,
                                    std::optional<std::uint64_t> messages) {
  change(context, deletion_of(queue), [context, messages](const v1::CatalogOutcome& outcome) {
    v1::Reply reply;
    reply.set_catalog_index(outcome.index());
    reply.mutable_queue_delete_ok()->set_messages(messages.value_or(0));
    reply.mutable_queue_delete_ok()->set_messages_unknown(!messages);
    context.reply(std::move(reply));
  });
}

void TopologyRequests::bind(const RequestContext& context, v1::Bind& request) {
  v1::CatalogOperation operation;
  v1::BindingDefinition& binding = *operation.mutable_bind();
  binding.set_vhost(context.vhost());
  binding.set_exchange(std::move(*request.mutable_exchange()));
  binding.set_queue(std::move(*request.mutable_queue()));
  binding.set_to_exchange(std::move(*request.mutable_to_exchange()));
  binding.set_routing_key(std::move(*request.mutable_routing_key()));
  binding.mutable_arguments()->swap(*request.mutable_arguments());
  change(context, std::move(operation));
}

void TopologyRequests::unbind(const RequestContext& context, v1::Unbind& request) {
  v1::CatalogOperation operation;
  v1::BindingDefinition& binding = *operation.mutable_unbind();
  binding.set_vhost(context.vhost());
  binding.set_exchange(std::move(*request.mutable_exchange()));
  binding.set_queue(std::move(*request.mutable_queue()));
  binding.set_to_exchange(std::move(*request.mutable_to_exchange()));
  binding.set_routing_key(std::move(*request.mutable_routing_key()));
  binding.mutable_arguments()->swap(*request.mutable_arguments());
  change(context, std::move(operation));
}

void TopologyRequests::set_policy(const RequestContext& context, v1::PolicyDefinition& request) {
  v1::CatalogOperation operation;
  operation.mutable_set_policy()->Swap(&request);
  operation.mutable_set_policy()->set_vhost(context.vhost());
  change(context, std::move(operation));
}

void TopologyRequests::delete_policy(const RequestContext& context,
                                     const v1::PolicyDelete& request) {
  v1::CatalogOperation operation;
  operation.mutable_delete_policy()->set_vhost(context.vhost());
  operation.mutable_delete_policy()->set_name(request.name());
  operation.mutable_delete_policy()->set_is_operator(request.is_operator());
  change(context, std::move(operation));
}

void TopologyRequests::vhost_declare(const RequestContext& context, v1::VhostDeclare& request) {
  v1::CatalogOperation operation;
  operation.mutable_declare_vhost()->mutable_vhost()->Swap(request.mutable_vhost());
  operation.mutable_declare_vhost()->set_update(request.update());
  change(context, std::move(operation));
}

void TopologyRequests::vhost_delete(const RequestContext& context, const v1::VhostDelete& request) {
  v1::CatalogOperation operation;
  operation.set_delete_vhost(request.name());
  change(context, std::move(operation));
}

void TopologyRequests::set_user(const RequestContext& context, v1::UserChange& request) {
  v1::CatalogOperation operation;
  operation.mutable_set_user()->Swap(&request);
  change(context, std::move(operation));
}

void TopologyRequests::delete_user(const RequestContext& context, const v1::UserDelete& request) {
  v1::CatalogOperation operation;
  operation.set_delete_user(request.name());
  change(context, std::move(operation));
}

void TopologyRequests::set_permission(const RequestContext& context,
                                      v1::PermissionDefinition& request) {
  v1::CatalogOperation operation;
  if (request.vhost().empty()) request.set_vhost(context.vhost());
  operation.mutable_set_permission()->Swap(&request);
  change(context, std::move(operation));
}

void TopologyRequests::delete_permission(const RequestContext& context,
                                         const v1::PermissionDelete& request) {
  v1::CatalogOperation operation;
  v1::PermissionKey& key = *operation.mutable_delete_permission();
  key.set_vhost(request.vhost().empty() ? context.vhost() : request.vhost());
  key.set_user(request.user());
  change(context, std::move(operation));
}

}  // namespace segue::router
