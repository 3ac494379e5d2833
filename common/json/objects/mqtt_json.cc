#include "common/json/objects/mqtt_json.h"

#include "common/json/objects/object_json.h"

namespace segue {

namespace {

/// Returns a value that is written as null unless it `is_known`.
template <typename T>
std::optional<T> known_if(bool is_known, const T& value) {
  return is_known ? std::optional(value) : std::nullopt;
}

const v1::SessionDescription& connection_or_empty(const MqttClient& client) {
  return client.connection ? *client.connection : v1::SessionDescription::default_instance();
}

const v1::QueueDescription& queue_or_empty(const MqttClient& client) {
  return client.queue ? *client.queue : v1::QueueDescription::default_instance();
}

std::string subscription_json(const v1::MqttSubscription& subscription) {
  JsonWriter json;
  json.begin_object().field("filter", subscription.filter()).field("qos", subscription.qos());
  json.field("no_local", subscription.no_local());
  json.field("retain_as_published", subscription.retain_as_published());
  json.field("suspended", known_if(!subscription.suspension().empty(), subscription.suspension()));
  return json.end_object().take();
}

}  // namespace

std::string mqtt_client_json(const MqttClient& client, const std::string& vhost) {
  const v1::QueueDescription& queue = queue_or_empty(client);
  JsonWriter json;
  json.begin_object().field("client_id", client.id).field("vhost", vhost);
  json.field("connected", client.is_connected());
  json.field("queue", known_if(client.queue.has_value(), queue.name()));
  json.field("kept", client.is_kept()).field("session_expiry_seconds", client.expiry_seconds());
  json.field("expires_in_ms", known_if(queue.has_expires_in_ms(), queue.expires_in_ms()));
  json.field("messages", client.backlog()).field("subscription_count", client.subscription_count());
  const v1::SessionDescription& connection = connection_or_empty(client);
  const bool is_shown = client.connection.has_value();
  json.field("connection", known_if(is_shown, std::to_string(connection.id())));
  json.field("user", known_if(is_shown, connection.user()));
  json.field("peer_host", known_if(is_shown, connection.address()));
  json.field("protocol", known_if(is_shown, protocol_name(connection)));
  json.field("connected_at", known_if(is_shown, connection.opened_ms()));
  return json.end_object().take();
}

std::string mqtt_client_details_json(const MqttClient& client, const std::string& vhost) {
  const v1::MqttConnection& state = connection_or_empty(client).mqtt();
  JsonWriter json = extend_object(mqtt_client_json(client, vhost));
  json.field("keep_alive_seconds",
             known_if(client.connection.has_value(), state.keep_alive_seconds()));
  json.key("will");
  if (const v1::MqttConnection::Will& will = state.will(); state.has_will()) {
    json.begin_object().field("topic", will.topic()).field("qos", will.qos());
    json.field("retain", will.retain()).field("delay_seconds", will.delay_seconds());
    json.field("payload_bytes", will.payload_bytes()).end_object();
  } else {
    json.null();
  }
  json.key("subscriptions").raw(json_array(client.subscriptions, subscription_json));
  json.field("messages_unacknowledged",
             known_if(client.backlog().has_value(), queue_or_empty(client).unacked()));
  const MqttDiagnosis diagnosis = diagnose_mqtt_client(client);
  json.key("diagnosis").begin_object().field("cause", diagnosis.cause);
  return json.field("text", diagnosis.text).end_object().end_object().take();
}

}  // namespace segue
