#pragma once

// How MQTT's topics, sessions and subscriptions map to routing keys, queues and bindings. Names
// that RabbitMQ's MQTT plugin also has are the same as there.

#include <algorithm>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

namespace segue {

/// The name of a session's queue is the client id between these two.
inline constexpr std::string_view kMqttSessionPrefix = "mqtt-subscription-";
inline constexpr std::string_view kMqttSessionSuffix = "qos1";
/// The name of a shared subscription's queue is this prefix, followed by GROUP/FILTER.
inline constexpr std::string_view kMqttSharePrefix = "mqtt-share-";

/// Starts the names of the internal queues, which routers declare and use on behalf of MQTT
/// clients.
inline constexpr std::string_view kInternalQueuePrefix = "amq.mqtt.";
/// A last-value queue with the retained messages of a virtual host.
inline constexpr char kMqttRetainedQueue[] = "amq.mqtt.retained";
/// A last-value queue with the v1::MqttSessionRecord of each session that has open exchanges.
inline constexpr char kMqttRecordQueue[] = "amq.mqtt.sessions";

/// The binding argument with a subscription's topic filter, as the client has sent it.
inline constexpr char kMqttFilterArgument[] = "x-mqtt-filter";
/// The binding argument with a table of a subscription's options.
inline constexpr char kMqttOptionsArgument[] = "x-mqtt-subscription-opts";
/// The key of a binding that only records that a kept session has a shared subscription. No topic
/// translates to it, so it needs no topic permission.
inline constexpr char kMqttMembershipKey[] = "$share/";

/// The x-expires of a session that ends with its connection. It removes the queue after a router's
/// crash. It is not a whole number of seconds, so it differs from that of every kept session.
inline constexpr std::int64_t kMqttCleanSessionExpiryMs = 60'500;

inline bool is_mqtt_session_queue(std::string_view name) {
  return name.starts_with(kMqttSessionPrefix);
}

/// Returns the name of the queue that stores a client's session.
inline std::string session_queue_name(std::string_view client_id) {
  return std::string(kMqttSessionPrefix).append(client_id).append(kMqttSessionSuffix);
}

/// Returns the id of the client whose session a queue stores, or nullopt for any other queue.
inline std::optional<std::string> mqtt_client_of(std::string_view queue) {
  if (!is_mqtt_session_queue(queue) || !queue.ends_with(kMqttSessionSuffix)) return std::nullopt;
  queue.remove_prefix(kMqttSessionPrefix.size());
  queue.remove_suffix(kMqttSessionSuffix.size());
  return std::string(queue);
}

/// Names a queue for people, such as "queue orders" or "MQTT client pump-7".
inline std::string queue_text(const std::string& name) {
  if (const auto client = mqtt_client_of(name)) return "MQTT client " + *client;
  if (name.starts_with(kMqttSharePrefix))
    return "MQTT group $share/" + name.substr(kMqttSharePrefix.size());
  return "queue " + name;
}

inline bool is_internal_queue(std::string_view name) {
  return name.starts_with(kInternalQueuePrefix);
}

/// Returns the routing key of a topic, or the binding key of a topic filter.
inline std::string routing_key_of_topic(std::string topic) {
  std::ranges::replace(topic, '/', '.');
  std::ranges::replace(topic, '+', '*');
  return topic;
}

/// Returns a key with exactly one word for each level of a topic or topic filter. It differs from
/// the routing key only if a level contains a dot, which becomes a slash.
inline std::string level_key_of_topic(std::string topic) {
  for (char& letter : topic) {
    letter = letter == '/' ? '.' : letter == '.' ? '/' : letter == '+' ? '*' : letter;
  }
  return topic;
}

}  // namespace segue
