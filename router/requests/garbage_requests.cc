#include "router/requests/garbage_requests.h"

#include <utility>

#include "router/base/errors.h"

namespace segue::router {

void GarbageRequests::forward_to_node(const RequestContext& context, const std::string& name,
                                      v1::QueueRequest query, ConvertReply convert) {
  const v1::QueueDefinition* queue = lookup_.catalog().state().find_queue(context.vhost(), name);
  if (queue == nullptr) {
    return context.fail(
        make_error(lookup_.catalog().not_found(no_such_object("queue", name)), name));
  }
  query.set_queue_id(queue->id());
  const std::string node = lookup_.node_id(*queue);
  requests_.send(*queue, std::move(query),
                 lookup_.catalog().required_index_for(QueueId(queue->id())), {},
                 [context, node, convert](v1::QueueReply& node_reply, const SharedBytes&) {
                   if (node_reply.has_error()) return context.fail(node_reply.error());
                   v1::Reply reply;
                   convert(node_reply, node, reply);
                   context.reply(std::move(reply));
                 });
}

void GarbageRequests::segments(const RequestContext& context, const v1::ListSegments& request) {
  v1::QueueRequest query;
  *query.mutable_list_segments() = request;
  forward_to_node(context, request.queue(), std::move(query),
                  [](v1::QueueReply& node_reply, const std::string& node, v1::Reply& reply) {
                    v1::ListSegmentsOk& list = *reply.mutable_list_segments_ok();
                    list = std::move(*node_reply.mutable_segments());
                    list.set_node(node);
                  });
}

void GarbageRequests::collect(const RequestContext& context, const v1::CollectGarbage& request) {
  if (!request.queue().empty()) return collect_queue(context, request);
  auto gather = std::make_shared<ScatterGather>(ScatterGather{context, {}, 1});
  for (const auto& [id, node] : nodes_.all()) {
    ++gather->pending;
    v1::QueueRequest query;
    *query.mutable_collect_garbage() = request;
    const int position = gather->all.nodes_size();
    gather->all.add_nodes()->set_node(id);
    requests_.send(node.get(), id, std::move(query), {}, {},
                   [gather, position](v1::QueueReply& node_reply, const SharedBytes&) {
                     v1::GarbageDescription& entry = *gather->all.mutable_nodes(position);
                     const std::string name = entry.node();
                     entry = std::move(*node_reply.mutable_garbage());
                     entry.set_node(name);
                     if (node_reply.has_error()) *entry.mutable_error() = node_reply.error();
                     finish_one(gather);
                   });
  }
  finish_one(gather);
}

void GarbageRequests::finish_one(const std::shared_ptr<ScatterGather>& gather) {
  if (--gather->pending > 0) return;
  v1::Reply reply;
  *reply.mutable_collect_garbage_ok() = std::move(gather->all);
  gather->context.reply(std::move(reply));
}

void GarbageRequests::collect_queue(const RequestContext& context,
                                    const v1::CollectGarbage& request) {
  v1::QueueRequest query;
  *query.mutable_collect_garbage() = request;
  forward_to_node(context, request.queue(), std::move(query),
                  [](v1::QueueReply& node_reply, const std::string& node, v1::Reply& reply) {
                    v1::GarbageDescription& entry =
                        *reply.mutable_collect_garbage_ok()->add_nodes();
                    entry = std::move(*node_reply.mutable_garbage());
                    entry.set_node(node);
                  });
}

}  // namespace segue::router
