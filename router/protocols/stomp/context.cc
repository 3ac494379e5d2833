#include "router/protocols/stomp/context.h"

#include "router/rabbitmq/wording.h"

namespace segue::router::stomp {

void Context::fail(const v1::Error& error) {
  fail(rabbitmq::translate_error(error, vhost));
}

void Context::request(v1::Request request, OnSuccess on_success) {
  requests.send(std::move(request),
                [this, done = std::move(on_success)](const v1::Reply& reply, const SharedBytes&) {
                  if (reply.has_error()) return fail(reply.error());
                  done(reply);
                });
}

Result<Step> Context::declare_queue(const Frame& frame, const Destination& destination) {
  // Forgetting a queue only costs another declare.
  constexpr std::size_t kMaxDeclaredQueues = 4096;
  if (destination.kind != Destination::Kind::kQueue ||
      (declared_queues.contains(destination.key) && find_queue(destination.key) != nullptr)) {
    return Step::kDone;
  }
  SEGUE_ASSIGN_OR_RETURN(declare, declare_request(frame, destination));
  if (declared_queues.size() >= kMaxDeclaredQueues) declared_queues.clear();
  declared_queues.insert(destination.key);
  request(std::move(declare), [](const v1::Reply&) {});
  return Step::kRetryLater;
}

}  // namespace segue::router::stomp
