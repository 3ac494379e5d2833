#pragma once

#include <string>
#include <vector>

#include "common/text/json_output.h"
#include "segue/v1/client.pb.h"

namespace segue::router::api {

// These functions return objects in the JSON format of RabbitMQ's management API.

/// The RabbitMQ release whose API this one follows. Tools select features by it.
inline constexpr const char* kRabbitMqVersion = "4.2.0";

/// Returns only the fields that define the queue.
std::string queue_definition_json(const v1::QueueDescription& queue);
/// Also returns the queue's location, and its statistics if they are available. `queried` is true
/// if the queue's node was asked for them.
std::string queue_json(const v1::QueueDescription& queue, bool queried);
std::string exchange_json(const std::string& vhost, const v1::ExchangeDescription& exchange,
                          const v1::ExchangeRates* rates = nullptr);
std::string binding_json(const std::string& vhost, const v1::BindingDescription& binding);
std::string policy_json(const v1::PolicyDefinition& policy);
/// Returns an operator policy as an entry of `parameters` in a definitions document.
std::string operator_policy_parameter_json(const v1::PolicyDefinition& policy);
std::string vhost_json(const v1::VhostDescription& vhost);
std::string vhost_limits_json(const v1::VhostDefinition& vhost);
std::string user_json(const v1::UserDefinition& user);
std::string user_limits_json(const v1::UserDefinition& user);
std::string permission_json(const v1::PermissionDefinition& permission);
std::string topic_permission_json(const std::string& user, const v1::TopicPermission& topic);

/// Returns the key that identifies a binding among those with the same source and destination. It
/// depends only on the routing key and the arguments.
std::string properties_key(const v1::BindingDescription& binding);

/// Writes the member `message_stats`.
void write_message_stats(JsonWriter& json, const v1::Traffic& traffic);
/// Writes the members `messages`, `messages_ready` and `messages_unacknowledged`.
void write_message_counts(JsonWriter& json, std::uint64_t ready, std::uint64_t unacked);

}  // namespace segue::router::api
