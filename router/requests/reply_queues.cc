#include "router/requests/reply_queues.h"

#include <fmt/core.h>

#include "router/base/errors.h"

namespace segue::router {

void ReplyQueues::consume(const RequestContext& context, Session& session, v1::Consume& request) {
  if (!request.no_ack()) {
    return context.fail(
        make_error(Code::kPreconditionFailed, request.queue(),
                   fmt::format("direct replies cannot be acknowledged; consume from {} with no_ack",
                               in_quotes(request.queue()))));
  }
  Session::ReplyQueue& queue = session.reply_queue();
  if (queue.declaring) {
    return context.fail(make_error(
        Code::kAccessRefused, request.queue(),
        "the session is already starting a reply consumer; wait for that request to finish"));
  }
  if (!queue.name.empty()) {
    request.set_queue(queue.name);
    request.set_exclusive(true);
    return queues_.consume(context, session, request);
  }
  queue.declaring = true;
  v1::QueueDeclare declare;
  declare.set_exclusive(true);
  const RequestContext declare_context(
      context.session(), context.vhost(), context.provisional_login(),
      [this, context, request](v1::Reply& declared, const SharedBytes&, bool) mutable {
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
  session->reply_queue().name = declared.queue_declare_ok().name();
  request.set_queue(declared.queue_declare_ok().name());
  // Consume exclusively, because a second consumer on the reply queue would take some of the
  // replies.
  request.set_exclusive(true);
  queues_.consume(context, *session, request);
}

}  // namespace segue::router
