#include "router/protocols/mqtt/context.h"

#include <fmt/core.h>

#include "common/names/mqtt_names.h"
#include "router/base/errors.h"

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
  // A client repeats a refused CONNECT by itself. Once it has left, a repetition would delay its
  // will, and could change the session of its next connection.
  requests.send(std::move(message), std::move(finish), [this] { return accepted && delivering; });
}

}  // namespace segue::router::mqtt
