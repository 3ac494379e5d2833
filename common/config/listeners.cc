#include "common/config/listeners.h"

#include <algorithm>

namespace segue {
namespace {

WebSocketSettings mqtt_over_websocket(const ClusterConfig& config) {
  return {.subprotocols = {"mqtt", "mqttv3.1"},
          .is_text = false,
          .allowed_origins = config.mqtt.allowed_origins,
          .allows_anonymous = !config.mqtt.anonymous_user.empty()};
}

WebSocketSettings stomp_over_websocket(const ClusterConfig& config) {
  return {.subprotocols = {"v12.stomp", "v11.stomp", "v10.stomp"},
          .is_text = true,
          .allowed_origins = config.stomp.allowed_origins,
          .allows_anonymous = !config.stomp.anonymous_user.empty()};
}

// clang-format off
constexpr auto kListenerTypes = std::to_array<ListenerType>({
    {.name = "amqp", .protocol = "amqp", .second_protocol = "amqp10", .reported_name = "amqp",
     .aliases = {"amqp091", "amqp10"}, .port = 5672,
     .description = "Address for AMQP 0-9-1 and 1.0, without TLS. Beyond loopback it requires "
                    "security.require_login."},
    {.name = "amqps", .protocol = "amqp", .second_protocol = "amqp10", .reported_name = "amqp/ssl",
     .aliases = {"amqps"}, .port = 5671, .tls = true, .in_local_cluster = false,
     .description = "Address for AMQP 0-9-1 and 1.0, with TLS. Requires tls.certificate_file and "
                    "tls.key_file."},

    {.name = "mqtt", .protocol = "mqtt", .reported_name = "mqtt", .port = 1883,
     .description = "Address for MQTT clients, without TLS."},
    {.name = "mqtts", .protocol = "mqtt", .reported_name = "mqtt/ssl",
     .aliases = {"mqtts"}, .port = 8883, .tls = true,
     .description = "Address for MQTT clients, with TLS."},
    {.name = "web_mqtt", .protocol = "mqtt", .reported_name = "http/web-mqtt",
     .aliases = {"webmqtt"}, .port = 15675, .websocket = mqtt_over_websocket,
     .description = "Address for MQTT over WebSocket at /ws, /mqtt or /, without TLS."},
    {.name = "web_mqtts", .protocol = "mqtt", .reported_name = "https/web-mqtt",
     .port = 15676, .tls = true, .websocket = mqtt_over_websocket,
     .description = "Address for MQTT over WebSocket at /ws, /mqtt or /, with TLS."},

    {.name = "stomp", .protocol = "stomp", .reported_name = "stomp", .port = 61613,
     .description = "Address for STOMP clients, without TLS."},
    {.name = "stomps", .protocol = "stomp", .reported_name = "stomp/ssl",
     .aliases = {"stomps"}, .port = 61614, .tls = true,
     .description = "Address for STOMP clients, with TLS."},
    {.name = "web_stomp", .protocol = "stomp", .reported_name = "http/web-stomp",
     .aliases = {"webstomp"}, .port = 15674, .websocket = stomp_over_websocket,
     .description = "Address for STOMP over WebSocket at /ws or /, without TLS."},
    {.name = "web_stomps", .protocol = "stomp", .reported_name = "https/web-stomp",
     .port = 15673, .tls = true, .websocket = stomp_over_websocket,
     .description = "Address for STOMP over WebSocket at /ws or /, with TLS."},

    {.name = "http", .protocol = "http", .reported_name = "http",
     .aliases = {"management", "httpapi"}, .port = 15672,
     .description = "Address of the management API and the web console, without TLS. Beyond "
                    "loopback it requires security.require_login."},
    {.name = "https", .protocol = "http", .reported_name = "https",
     .port = 15671, .tls = true, .in_local_cluster = false,
     .description = "Address of the management API and the web console, with TLS. Requires "
                    "tls.certificate_file and tls.key_file."},
});
// clang-format on

}  // namespace

std::span<const ListenerType> listener_types() {
  return kListenerTypes;
}

const ListenerType& listener_type(std::string_view name) {
  const auto found = std::ranges::find(kListenerTypes, name, &ListenerType::name);
  SEGUE_CHECK(found != kListenerTypes.end());
  return *found;
}

std::vector<ListenerConfig> enabled_listeners(const RouterConfig& router) {
  std::vector<ListenerConfig> enabled;
  for (const ListenerType& type : kListenerTypes) {
    std::string address = listen_address(router, type.name);
    if (!address.empty()) enabled.push_back({type, std::move(address)});
  }
  return enabled;
}

std::string listen_address(const RouterConfig& router, std::string_view name) {
  const auto found = router.listen_addresses.find(listener_type(name).name);
  return found == router.listen_addresses.end() ? "" : found->second;
}

std::string_view anonymous_user(const ClusterConfig& config, std::string_view protocol) {
  if (protocol == "amqp") return config.amqp.anonymous_user;
  if (protocol == "mqtt") return config.mqtt.anonymous_user;
  return protocol == "stomp" ? config.stomp.anonymous_user : std::string_view();
}

bool uses_tls(const RouterConfig& router) {
  return std::ranges::any_of(enabled_listeners(router), &ListenerConfig::tls);
}

}  // namespace segue
