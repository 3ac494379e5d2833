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
  // A repetition could change the session of the client's next connection. So it requires that the
  // client is still here, and that this router would have heard of such a connection. A client
  // repeats a refused CONNECT by itself.
  const auto may_send = [this, since = services.time.now](RequestQueue::Attempt attempt) {
    return attempt == RequestQueue::Attempt::kFirst ||
           (accepted && delivering && !services.peers.was_cut_off_since(since));
  };
  requests.send(std::move(message), std::move(finish), may_send);
}

}  // namespace segue::router::mqtt
