#include "router/requests/queue_requests.h"

#include "router/base/errors.h"

namespace segue::router {

// Returns the queue if the session may use it. Otherwise fails the request and returns null.
const v1::QueueDefinition* QueueRequestsPath::usable(const RequestContext& context,
                                                     const std::string& name) const {
  const auto queue = lookup_.usable(context, name);
  if (queue) return queue.value();
  context.fail(make_error(queue.status(), name));
  return nullptr;
}

void QueueRequestsPath::purge(const RequestContext& context, const v1::QueuePurge& request) {
  const v1::QueueDefinition* queue = usable(context, request.name());
  if (queue == nullptr) return;
  v1::QueueRequest query;
  query.set_queue_id(queue->id());
  *query.mutable_purge() = request;
  NodeRequests::Options options;
  options.wait_for_node = true;
  nodes_.send(*queue, std::move(query), lookup_.catalog().required_index_for(QueueId(queue->id())),
              options, [context](v1::QueueReply& node_reply, const SharedBytes&) {
                if (node_reply.has_error()) return context.fail(node_reply.error());
                v1::Reply reply;
                reply.mutable_queue_purge_ok()->set_messages(node_reply.purged());
                context.reply(std::move(reply));
              });
}

void QueueRequestsPath::status(const RequestContext& context, const v1::QueueStatus& request) {
  const v1::QueueDefinition* queue =
      lookup_.catalog().state().find_queue(context.vhost(), request.name());
  if (queue == nullptr) {
    return context.fail(make_error(
        lookup_.catalog().not_found(no_such_object("queue", request.name())), request.name()));
  }
  v1::QueueRequest query;
  query.set_queue_id(queue->id());
  query.mutable_status();
  nodes_.send(*queue, std::move(query), lookup_.catalog().required_index_for(QueueId(queue->id())),
              {},
              [context, description = lookup_.describe(*queue)](v1::QueueReply& node_reply,
                                                                const SharedBytes&) {
                v1::Reply reply;
                v1::QueueDescription& full = *reply.mutable_queue_status_ok()->mutable_queue();
                full = description;
                if (!node_reply.has_error()) QueueLookup::add_counts(node_reply.queue(), full);
                context.reply(std::move(reply));
              });
}

void QueueRequestsPath::browse(const RequestContext& context, const v1::Browse& request) {
  const v1::QueueDefinition* queue = usable(context, request.queue());
  if (queue == nullptr) return;
  v1::QueueRequest query;
  query.set_queue_id(queue->id());
  *query.mutable_browse() = request;
  NodeRequests::Options options;
  options.idempotent = true;
  options.wait_for_node = true;
  nodes_.send(*queue, std::move(query), lookup_.catalog().required_index_for(QueueId(queue->id())),
              options, [context](v1::QueueReply& node_reply, const SharedBytes& bodies) {
                if (node_reply.has_error()) return context.fail(node_reply.error());
                v1::Reply reply;
                v1::BrowseOk& browsed = *reply.mutable_browse_ok();
                browsed = std::move(*node_reply.mutable_browse());
                if (!node_reply.has_delivery()) return context.reply(std::move(reply));
                if (!browsed.mutable_batch()->ParseFromString(node_reply.delivery().batch())) {
                  return context.fail(
                      make_error(Code::kInternalError, "", "cannot parse the node's reply"));
                }
                context.reply_with_body(std::move(reply), bodies);
              });
}

void QueueRequestsPath::cancel_delayed(const RequestContext& context,
                                       const v1::CancelDelayed& request) {
  const v1::QueueDefinition* queue = usable(context, request.queue());
  if (queue == nullptr) return;
  v1::QueueRequest query;
  query.set_queue_id(queue->id());
  *query.mutable_cancel_delayed() = request;
  NodeRequests::Options options;
  options.wait_for_node = true;
  nodes_.send(*queue, std::move(query), lookup_.catalog().required_index_for(QueueId(queue->id())),
              options, [context](v1::QueueReply& node_reply, const SharedBytes&) {
                if (node_reply.has_error()) return context.fail(node_reply.error());
                v1::Reply reply;
                reply.mutable_cancel_delayed_ok()->set_cancelled(node_reply.purged());
                context.reply(std::move(reply));
              });
}

void QueueRequestsPath::consume(const RequestContext& context, Session& session,
                                const v1::Consume& request, const std::string& name) {
  const v1::QueueDefinition* queue = usable(context, name);
  if (queue == nullptr) return;
  deliveries_.consume(session, request, *queue,
                      [context, name, number = request.consumer()](const v1::Error* error) {
                        if (error != nullptr) return context.fail(*error);
                        v1::Reply reply;
                        reply.mutable_consume_ok()->set_consumer(number);
                        reply.mutable_consume_ok()->set_queue(name);
                        context.reply(std::move(reply));
                      });
}

void QueueRequestsPath::cancel(const RequestContext& context, Session& session,
                               const v1::Cancel& request) {
  deliveries_.cancel(session, request, [context](const v1::Error* error) {
    error != nullptr ? context.fail(*error) : context.done();
  });
}

void QueueRequestsPath::qos(const RequestContext& context, Session& session,
                            const v1::Qos& request) {
  deliveries_.qos(session, request, [context](const v1::Error* error) {
    error != nullptr ? context.fail(*error) : context.done();
  });
}

void QueueRequestsPath::get(const RequestContext& context, Session& session,
                            const v1::Get& request) {
  const v1::QueueDefinition* queue = usable(context, request.queue());
  if (queue == nullptr) return;
  deliveries_.get(session, *queue, request.no_ack(),
                  [context](const v1::Error* error, v1::GetOk& result, const SharedBytes& body) {
                    if (error != nullptr) return context.fail(*error);
                    v1::Reply reply;
                    *reply.mutable_get_ok() = std::move(result);
                    if (!reply.get_ok().found()) return context.reply(std::move(reply));
                    context.reply_with_body(std::move(reply), body);
                  });
}

}  // namespace segue::router
