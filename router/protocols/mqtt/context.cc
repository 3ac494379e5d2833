#include "router/protocols/mqtt/context.h"

#include <fmt/core.h>

#include "common/names/mqtt_names.h"
#include "router/base/errors.h"
#include "router/monitoring/router_peers.h"

namespace segue::router::mqtt {

std::string session_queue_name(std::string_view client_id) {
  return fmt::format("{}{}{}", kMqttSessionPrefix, client_id, kMqttSessionSuffix);
}

void Context::fail(Outcome error) {
  if (!failure) reason_ = error.reason;
  WireContext::fail(Status(Code::kConnectionForced, std::move(error.text)));
}

Outcome Context::failure_outcome() const {
  return reason_ ? Outcome{*reason_, failure->message()} : outcome_of(make_error(*failure, ""));
}

void Context::request(v1::Request message, OnReply on_reply) {
  ++pending_requests;
  auto finish = [this, next = std::move(on_reply)](const v1::Reply& reply,
                                                   const SharedBytes& body) {
    --pending_requests;
    if (!failure) next(reply, body);
  };
  // A late retry could change the session of the client's next connection. So retry only while the
  // client is connected, and only if this router cannot have missed a newer connection. Requests
  // for a CONNECT are not retried, because a refused client reconnects by itself.
  const auto may_send = [this, since = services.time.now](RequestQueue::Attempt attempt) {
    return attempt == RequestQueue::Attempt::kFirst ||
           (accepted && delivering && !services.peers.was_cut_off_since(since));
  };
  requests.send(std::move(message), std::move(finish), may_send);
}

}  // namespace segue::router::mqtt
