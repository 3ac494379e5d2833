#include "router/requests/reply_queues.h"

#include <fmt/format.h>

namespace segue::router {

void ReplyQueues::consume(const RequestContext& context, Session& session, v1::Consume& request) {
  if (!request.no_ack()) {
    return context.fail(
        Code::kPreconditionFailed, request.queue(),
        fmt::format("reply consumer cannot acknowledge; consume from {} with no_ack",
                    in_quotes(request.queue())));
  }
  Session::ReplyQueue& queue = session.reply_queue();
  if (queue.declaring) {
    return context.fail(
        Code::kAccessRefused, request.queue(),
        "the session is already starting a reply consumer; wait for that request to finish");
  }
  // A second consumer on the reply queue would take some of the replies.
  request.set_exclusive(true);
  if (!queue.name.empty()) return queues_.consume(context, session, request, queue.name);
  const bool per_consumer = session.dialect().reply_queue_per_consumer;
  queue.declaring = !per_consumer;
  v1::QueueDeclare declare;
  declare.set_exclusive(true);
  declare.set_auto_delete(per_consumer);
  const RequestContext declare_context(
      context.session(), context.vhost(), context.provisional_login(), /*fence=*/nullptr,
      [this, context, request](v1::Reply& declared, const SharedBytes*) mutable {
        on_declared(context, request, declared);
      });
  topology_.queue_declare(declare_context, declare);
}

void ReplyQueues::on_declared(const RequestContext& context, v1::Consume& request,
                              const v1::Reply& declared) {
  Session* session = sessions_.find(context.session());
  // If the session has closed, ExclusiveQueues deletes the new queue.
  if (session == nullptr || session->ended()) return context.done();
  session->reply_queue().declaring = false;
  if (declared.has_error()) return context.fail(declared.error());
  const std::string& name = declared.queue_declare_ok().name();
  if (!session->dialect().reply_queue_per_consumer) session->reply_queue().name = name;
  queues_.consume(context, *session, request, name);
}

}  // namespace segue::router
