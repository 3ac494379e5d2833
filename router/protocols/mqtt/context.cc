#include "router/protocols/mqtt/context.h"

#include <fmt/core.h>

#include "common/names/mqtt_names.h"

namespace segue::router::mqtt {

std::string session_queue_name(std::string_view client_id) {
  return fmt::format("{}{}{}", kMqttSessionPrefix, client_id, kMqttSessionSuffix);
}

void Context::request(v1::Request message, OnReply on_reply) {
  ++pending_requests;
  if (link.session() == nullptr) return;  // the connection is about to close
  if (!link.can_request()) {
    --pending_requests;
    return fail(
        {Reason::kQuotaExceeded, "MQTT needs a limits.max_requests_in_flight of 2 or more"});
  }
  link.request(message,
               [this, next = std::move(on_reply)](const v1::Reply& reply, const SharedBytes& body) {
                 --pending_requests;
                 if (!failure) next(reply, body);
               });
}

const v1::QueueDefinition* Context::find_queue(std::string_view name) const {
  return services.catalog.state().find_queue(client.vhost, name);
}

}  // namespace segue::router::mqtt
