#pragma once

#include <string>
#include <string_view>

#include "common/json/reader/field_json.h"
#include "common/json/writer/json_output.h"
#include "segue/v1/client.pb.h"

namespace segue {

// These functions return objects in the JSON format of RabbitMQ's management API, for the HTTP API
// and the CLI. router/api/openapi.yaml describes the fields. A template accepts both the object's
// description and its definition in the catalog.

/// The RabbitMQ release whose API this one follows. Tools select features by it.
inline constexpr const char* kRabbitMqVersion = "4.2.0";

/// Returns the disk space of a queue as it is shown to users, who expect it to include the WAL.
inline std::uint64_t bytes_on_disk(const v1::QueueDescription& queue) {
  return queue.disk_bytes() + queue.wal_bytes();
}

/// Writes the member `vhost`, unless `vhost` is empty, as it is in the export of one virtual host.
inline JsonWriter& write_vhost(JsonWriter& json, const std::string& vhost) {
  return vhost.empty() ? json : json.field("vhost", vhost);
}

/// Returns only the fields that define the queue.
template <typename Queue>
std::string queue_definition_json(const Queue& queue) {
  JsonWriter json;
  write_vhost(json.begin_object().field("name", queue.name()), queue.vhost());
  json.field("durable", queue.durable()).field("auto_delete", queue.auto_delete());
  return json.key("arguments").raw(json_of(queue.arguments())).end_object().take();
}
/// Also returns the queue's location, and its statistics if they are available. `queried` is true
/// if the queue's node was asked for them.
std::string queue_json(const v1::QueueDescription& queue, bool queried = true);
std::string setting_json(const v1::EffectiveSetting& setting);

/// Returns only the fields that define the exchange.
template <typename Exchange>
std::string exchange_definition_json(const std::string& vhost, const Exchange& exchange) {
  JsonWriter json;
  write_vhost(json.begin_object().field("name", exchange.name()), vhost);
  json.field("type", exchange.type()).field("durable", exchange.durable());
  json.field("auto_delete", exchange.auto_delete()).field("internal", exchange.internal());
  return json.key("arguments").raw(json_of(exchange.arguments())).end_object().take();
}
/// Also returns the number of bindings, and the `rates` unless they are null.
std::string exchange_json(const std::string& vhost, const v1::ExchangeDescription& exchange,
                          const v1::ExchangeRates* rates);

/// Escapes everything except letters, digits, '-', '.' and '_'.
std::string percent_encode(std::string_view text);
/// Returns the key that identifies a binding among those with the same source and destination.
std::string properties_key(const std::string& routing_key, const FieldMap& arguments);
/// Returns only the fields that define the binding.
template <typename Binding>
std::string binding_definition_json(const std::string& vhost, const Binding& binding) {
  const bool to_queue = binding.to_exchange().empty();
  JsonWriter json;
  write_vhost(json.begin_object().field("source", binding.exchange()), vhost);
  json.field("destination", to_queue ? binding.queue() : binding.to_exchange());
  json.field("destination_type", to_queue ? "queue" : "exchange");
  json.field("routing_key", binding.routing_key());
  return json.key("arguments").raw(json_of(binding.arguments())).end_object().take();
}
template <typename Binding>
std::string binding_json(const std::string& vhost, const Binding& binding) {
  JsonWriter json = extend_object(binding_definition_json(vhost, binding));
  json.field("properties_key", properties_key(binding.routing_key(), binding.arguments()));
  return json.end_object().take();
}

std::string policy_json(const v1::PolicyDefinition& policy);
/// Returns an operator policy as an entry of `parameters` in a definitions document.
std::string operator_policy_parameter_json(const v1::PolicyDefinition& policy);
/// Returns only the fields that define the virtual host, as `rabbitmqctl` exports them.
std::string vhost_definition_json(const v1::VhostDefinition& vhost);
/// Also repeats the metadata as separate fields, as the management API exports them.
std::string labeled_vhost_json(const v1::VhostDefinition& vhost);
/// Also returns the numbers of objects and connections.
std::string vhost_json(const v1::VhostDescription& vhost);
std::string vhost_limits_json(const v1::VhostDefinition& vhost);
std::string user_json(const v1::UserDefinition& user);
/// Differs from user_json() in that an Argon2id hash is base64 too, or RabbitMQ would refuse it.
std::string user_definition_json(v1::UserDefinition user);
std::string user_json_without_hash(const v1::UserDefinition& user);
std::string user_limits_json(const v1::UserDefinition& user);
std::string permission_json(const v1::PermissionDefinition& permission);
std::string topic_permission_json(const std::string& user, const v1::TopicPermission& topic);

/// Returns the protocol as RabbitMQ names it, such as "AMQP 0-9-1" or "Web MQTT 3-1-1".
std::string protocol_name(const v1::SessionDescription& connection);
std::string connection_json(const v1::SessionDescription& connection);
std::string channel_name(const v1::SessionDescription& connection, std::uint32_t number);
std::string channel_json(const v1::SessionDescription& connection,
                         const v1::ChannelDescription& channel);
std::string consumer_json(const v1::ConsumerDescription& consumer);

/// Writes the member `message_stats`.
void write_message_stats(JsonWriter& json, const v1::Traffic& traffic);
/// Writes the members `messages`, `messages_ready` and `messages_unacknowledged`.
void write_message_counts(JsonWriter& json, std::uint64_t ready, std::uint64_t unacked);

}  // namespace segue
