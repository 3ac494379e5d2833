#include "common/json/objects/object_json.h"

#include <fmt/format.h>

#include <algorithm>
#include <cctype>
#include <map>

#include "common/base/checksum.h"
#include "common/catalog/limits.h"
#include "common/catalog/partitions.h"
#include "common/catalog/user_tags.h"
#include "common/crypto/base64.h"
#include "common/crypto/password.h"
#include "common/monitoring/cluster_health.h"
#include "common/proto_helpers/throttle.h"
#include "common/rules/catalog_checks.h"
#include "common/selection/message_session.h"

namespace segue {

namespace {

void write_queue_policies(JsonWriter& json, const v1::QueuePolicies& policies) {
  const auto name = [&](const char* key, const std::string& policy) {
    json.field(key, policy.empty() ? std::nullopt : std::optional(policy));
  };
  name("policy", policies.policy());
  name("operator_policy", policies.operator_policy());
  write_fields(json.key("effective_policy_definition"), policies.definition());
}

void write_partitions(JsonWriter& json, const v1::QueueDescription& queue) {
  json.key("partitions").begin_array();
  for (const v1::PartitionDescription& described : queue.partitions()) {
    const v1::Partition& partition = described.partition();
    json.begin_object().field("index", partition.index()).field("count", partition.count());
    json.field("state", state_name(partition))
        .field("shard", partition.shard())
        .field("node", described.node());
    if (described.available()) write_message_counts(json, described.ready(), described.unacked());
    json.end_object();
  }
  json.end_array();
}

void write_stream(JsonWriter& json, const v1::StreamDescription& stream) {
  json.key("stream").begin_object().field("first_offset", stream.first_offset());
  json.field("next_offset", stream.next_offset())
      .field("max_lag", stream.max_lag())
      .key("readers")
      .begin_object();
  for (const auto& [name, offset] :
       std::map<std::string, std::uint64_t>(stream.readers().begin(), stream.readers().end()))
    json.field(name, offset);
  json.end_object().end_object();
}

/// Writes a policy's members, except for its virtual host, its name and `inherit`.
JsonWriter& write_policy_value(JsonWriter& json, const v1::PolicyDefinition& policy) {
  json.field("pattern", policy.pattern()).field("apply-to", policy.apply_to());
  write_fields(json.key("definition"), policy.definition());
  return json.field("priority", policy.priority());
}

/// Writes an object with those of `limits` that `definition` sets.
template <typename Limits, typename Definition>
JsonWriter& write_limits(JsonWriter& json, const Limits& limits, const Definition& definition) {
  json.begin_object();
  for (const auto& limit : limits) {
    if (const auto value = limit.of(definition)) json.field(limit.api_name, *value);
  }
  return json.end_object();
}

/// Returns the metadata, with the two members that RabbitMQ always has.
FieldMap labels_of(const v1::VhostDefinition& vhost) {
  FieldMap labels = vhost.metadata().fields();
  if (!labels.contains("description")) labels["description"].set_string_value("");
  if (!labels.contains("tags")) labels["tags"].mutable_array_value();
  return labels;
}

void write_counter(JsonWriter& json, const std::string& name, std::uint64_t count, double rate) {
  json.field(name, count).key(name + "_details").begin_object().key("rate").value(rate, 1);
  json.end_object();
}

const char* hashing_algorithm(const std::string& hash) {
  constexpr std::size_t kSaltedSha512Bytes = 4 + 64;
  if (!hash.empty() && !is_legacy_hash(hash)) return "segue_password_hashing_argon2id";
  return base64_decode(hash).value_or("").size() == kSaltedSha512Bytes
             ? "rabbit_password_hashing_sha512"
             : "rabbit_password_hashing_sha256";
}

JsonWriter begin_connection(const std::string& name, const v1::SessionDescription& connection) {
  JsonWriter json;
  json.begin_object()
      .field("name", name)
      .field("node", connection.router())
      .field("user", connection.user());
  json.field("vhost", connection.vhost()).field("peer_host", connection.address());
  json.field("peer_port", connection.port()).field("host", connection.local_address());
  json.field("port", connection.local_port());
  return json;
}

}  // namespace

void write_message_stats(JsonWriter& json, const v1::Traffic& traffic) {
  json.key("message_stats").begin_object();
  write_counter(json, "publish", traffic.published(), traffic.publish_rate());
  write_counter(json, "deliver_get", traffic.delivered(), traffic.deliver_rate());
  write_counter(json, "ack", traffic.acked(), traffic.ack_rate());
  write_counter(json, "redeliver", traffic.redelivered(), traffic.redeliver_rate());
  write_counter(json, "reject", traffic.rejected(), traffic.reject_rate());
  write_counter(json, "discard", traffic.discarded(), traffic.discard_rate());
  json.end_object();
}

void write_message_counts(JsonWriter& json, std::uint64_t ready, std::uint64_t unacked) {
  json.field("messages", ready + unacked).field("messages_ready", ready);
  json.field("messages_unacknowledged", unacked);
}

std::string setting_json(const v1::EffectiveSetting& setting) {
  JsonWriter json;
  write_field(json.begin_object().field("name", setting.name()).key("value"), setting.value());
  return json.field("origin", setting.origin()).end_object().take();
}

std::string queue_json(const v1::QueueDescription& queue, bool queried) {
  JsonWriter json = extend_object(queue_definition_json(queue));
  const auto type = queue.arguments().find("x-queue-type");
  json.field("id", queue.id()).field("exclusive", queue.exclusive());
  json.field("type", type == queue.arguments().end() ? "classic" : type->second.string_value());
  json.field("node", queue.node()).field("shard", queue.shard());
  if (queried) json.field("state", queue.available() ? "running" : "down");
  if (queue.had_exclusive_consumer()) json.field("had_exclusive_consumer", true);
  if (const auto reasons = ineffective_arguments(queue.arguments()); !reasons.empty()) {
    json.key("ineffective_arguments").begin_object();
    for (const auto& [name, reason] : reasons) json.field(name, reason);
    json.end_object();
  }
  if (!queue.partitions().empty()) write_partitions(json, queue);
  if (!queue.available()) return json.end_object().take();
  write_queue_policies(json, queue.policies());
  write_message_counts(json, queue.ready(), queue.unacked());
  json.field("paused", queue.paused()).field("recent_gets", queue.recent_gets());
  if (queue.has_stream()) write_stream(json, queue.stream());
  json.field("messages_delayed", queue.delayed()).field("consumers", queue.consumers());
  json.field("message_bytes", queue.bytes()).field("disk_bytes", bytes_on_disk(queue));
  json.field("memory", queue.memory_bytes()).field("head_age_ms", queue.head_age_ms());
  json.field("message_bytes_ready", queue.ready_bytes());
  const auto head_ms = queue.head_timestamp_ms();
  json.field("head_message_timestamp", head_ms == 0 ? std::nullopt : std::optional(head_ms / 1000));
  for (const char* name : {"consumer_capacity", "consumer_utilisation"})
    json.key(name).value(queue.consumer_capacity(), 3);
  json.field("enqueued_total", queue.enqueued_total());
  json.field("delivered_total", queue.delivered_total());
  json.field("settled_total", queue.settled_total()).field("groups", queue.groups());
  if (has_groups(queue)) json.field("messages_without_key", queue.keyless_total());
  json.field("dedupe_entries", queue.dedupe_entries()).field("dedupe_bytes", queue.dedupe_bytes());
  json.field("dead_lettering", queue.dead_lettering()).key("discards").begin_object();
  for (const v1::DiscardCount& count : queue.discards()) {
    json.key(count.reason()).begin_object().field("dropped", count.dropped());
    json.field("dead_lettered", count.dead_lettered()).end_object();
  }
  json.end_object().key("effective").raw(json_array(queue.effective(), setting_json));
  write_message_stats(json, queue.traffic());
  return json.end_object().take();
}

std::string exchange_json(const std::string& vhost, const v1::ExchangeDescription& exchange,
                          const v1::ExchangeRates* rates) {
  JsonWriter json = extend_object(exchange_definition_json(vhost, exchange));
  json.field("bindings", exchange.bindings());
  if (rates == nullptr) return json.end_object().take();
  json.key("message_stats").begin_object();
  write_counter(json, "publish_in", rates->published().messages(), rates->published().per_second());
  write_counter(json, "publish_out", rates->routed().messages(), rates->routed().per_second());
  write_counter(json, "unroutable", rates->unroutable().messages(),
                rates->unroutable().per_second());
  return json.end_object().end_object().take();
}

std::string percent_encode(std::string_view text) {
  std::string encoded;
  for (const char letter : text) {
    const auto byte = static_cast<unsigned char>(letter);
    const bool plain = std::isalnum(byte) != 0 || letter == '-' || letter == '.' || letter == '_';
    encoded += plain ? std::string(1, letter) : fmt::format("%{:02X}", byte);
  }
  return encoded;
}

std::string properties_key(const std::string& routing_key, const FieldMap& arguments) {
  const std::string key = percent_encode(routing_key);
  if (arguments.empty()) return key.empty() ? "~" : key;
  return fmt::format("{}~{:016x}", key, xxh3_64(json_of(arguments)));
}

std::string policy_json(const v1::PolicyDefinition& policy) {
  JsonWriter json;
  write_vhost(json.begin_object(), policy.vhost()).field("name", policy.name());
  if (!policy.no_inherit()) json.field("inherit", true);
  return write_policy_value(json, policy).end_object().take();
}

std::string operator_policy_parameter_json(const v1::PolicyDefinition& policy) {
  JsonWriter json;
  write_vhost(json.begin_object(), policy.vhost()).field("name", policy.name());
  // RabbitMQ refuses an unknown member of the value, but ignores one next to it.
  if (!policy.no_inherit()) json.field("inherit", true);
  json.field("component", "operator_policy").key("value").begin_object();
  return write_policy_value(json, policy).end_object().end_object().take();
}

std::string vhost_definition_json(const v1::VhostDefinition& vhost) {
  JsonWriter json;
  write_fields(json.begin_object().field("name", vhost.name()).key("metadata"), labels_of(vhost));
  return write_limits(json.key("limits"), kVhostLimits, vhost).end_object().take();
}

std::string labeled_vhost_json(const v1::VhostDefinition& vhost) {
  JsonWriter json = extend_object(vhost_definition_json(vhost));
  const FieldMap labels = labels_of(vhost);
  for (const char* label : {"description", "tags", "default_queue_type"}) {
    if (labels.contains(label)) write_field(json.key(label), labels.at(label));
  }
  return json.end_object().take();
}

std::string vhost_json(const v1::VhostDescription& vhost) {
  JsonWriter json = extend_object(labeled_vhost_json(vhost.definition()));
  json.field("tracing", false).field("queues", vhost.queues());
  json.field("exchanges", vhost.exchanges()).field("bindings", vhost.bindings());
  return json.field("connections", vhost.sessions()).end_object().take();
}

std::string vhost_limits_json(const v1::VhostDefinition& vhost) {
  JsonWriter json;
  json.begin_object().field("vhost", vhost.name()).key("value");
  return write_limits(json, kVhostLimits, vhost).end_object().take();
}

std::string user_json(const v1::UserDefinition& user) {
  JsonWriter json = extend_object(user_json_without_hash(user));
  json.field("password_hash", user.password_hash());
  return json.field("hashing_algorithm", hashing_algorithm(user.password_hash()))
      .end_object()
      .take();
}

std::string user_definition_json(v1::UserDefinition user) {
  if (!is_legacy_hash(user.password_hash()))
    user.set_password_hash(base64_encode(user.password_hash()));
  return user_json(user);
}

std::string user_json_without_hash(const v1::UserDefinition& user) {
  JsonWriter json;
  json.begin_object().field("name", user.name()).key("tags").begin_array();
  for (const std::string& tag : user_tags(user)) json.value(tag);
  return write_limits(json.end_array().key("limits"), kUserLimits, user).end_object().take();
}

std::string user_limits_json(const v1::UserDefinition& user) {
  JsonWriter json;
  json.begin_object().field("user", user.name()).key("value");
  return write_limits(json, kUserLimits, user).end_object().take();
}

std::string permission_json(const v1::PermissionDefinition& permission) {
  JsonWriter json;
  json.begin_object().field("user", permission.user()).field("vhost", permission.vhost());
  json.field("configure", permission.configure()).field("write", permission.write());
  return json.field("read", permission.read()).end_object().take();
}

std::string topic_permission_json(const std::string& user, const v1::TopicPermission& topic) {
  JsonWriter json;
  json.begin_object().field("user", user).field("vhost", topic.vhost());
  json.field("exchange", topic.exchange()).field("write", topic.write());
  return json.field("read", topic.read()).end_object().take();
}

std::string channel_name(const v1::SessionDescription& connection, std::uint32_t number) {
  return fmt::format("{} ({})", connection.id(), number);
}

std::string protocol_name(const v1::SessionDescription& connection) {
  if (connection.protocol() == "amqp") return "AMQP 0-9-1";
  if (connection.protocol() == "amqp10") return "AMQP 1-0";
  if (connection.protocol() == "stomp")
    return (connection.websocket() ? "Web STOMP " : "STOMP ") + connection.protocol_version();
  if (connection.protocol() != "mqtt") return connection.protocol();
  std::string version = connection.protocol_version();
  std::ranges::replace(version, '.', '-');
  return (connection.websocket() ? "Web MQTT " : "MQTT ") + version;
}

std::string connection_json(const v1::SessionDescription& connection) {
  JsonWriter json = begin_connection(std::to_string(connection.id()), connection);
  const v1::Throttle& throttle = connection.throttle();
  json.field("state", connection_state(throttle)).field("type", "network");
  if (connection.has_throttle()) json.field("throttle_reason", throttle_name(throttle.reason()));
  if (!throttle.node().empty()) json.field("throttle_node", throttle.node());
  if (!throttle.queue().empty()) json.field("throttle_queue", throttle.queue());
  if (connection.client_has_left()) json.field("client_has_left", true);
  json.field("protocol", protocol_name(connection));
  if (!connection.mechanism().empty()) json.field("auth_mechanism", connection.mechanism());
  if (connection.protocol() == "amqp10") json.field("container_id", connection.container_id());
  json.field("channels", connection.channels());
  json.field("connected_at", connection.opened_ms()).field("consumers", connection.consumers());
  json.field("unconfirmed", connection.unconfirmed()).field("published", connection.published());
  json.field("delivered", connection.delivered());
  FieldMap properties = connection.client_properties().fields();
  if (properties.contains("connection_name"))
    json.field("user_provided_name", connection.client_name());
  properties["connection_name"].set_string_value(connection.client_name());
  if (connection.protocol() == "mqtt")
    properties["client_id"].set_string_value(connection.client_name());
  write_fields(json.key("client_properties"), properties);
  return json.end_object().take();
}

std::string channel_json(const v1::SessionDescription& connection,
                         const v1::ChannelDescription& channel) {
  JsonWriter json = begin_connection(channel_name(connection, channel.number()), connection);
  const bool waits = connection.has_throttle() && channel.unconfirmed() > 0;
  json.field("number", channel.number()).field("state", waits ? "flow" : "running");
  json.field("confirm", channel.confirm()).field("transactional", channel.transactional());
  json.field("consumer_count", channel.consumers());
  json.field("messages_unconfirmed", channel.unconfirmed());
  json.field("messages_unacknowledged", channel.unacked());
  json.field("prefetch_count", channel.prefetch_count());
  json.field("global_prefetch_count", channel.global_prefetch_count());
  json.key("connection_details").begin_object().field("name", std::to_string(connection.id()));
  json.field("peer_host", connection.address()).field("peer_port", connection.port());
  return json.end_object().end_object().take();
}

std::string consumer_json(const v1::ConsumerDescription& consumer) {
  const v1::SessionDescription& connection = consumer.session();
  const std::uint32_t number = std::max(consumer.channel(), 1u);
  JsonWriter channel = begin_connection(channel_name(connection, number), connection);
  channel.field("number", number).field("connection_name", std::to_string(connection.id()));
  JsonWriter json;
  json.begin_object().field("consumer_tag", consumer.tag().empty()
                                                ? std::to_string(consumer.consumer())
                                                : consumer.tag());
  json.key("queue").begin_object().field("name", consumer.queue());
  json.field("vhost", connection.vhost()).end_object();
  json.key("channel_details").raw(channel.end_object().take());
  json.field("client_name", connection.client_name()).field("priority", consumer.priority());
  json.field("prefetch_count", consumer.prefetch_count()).field("ack_required", !consumer.no_ack());
  json.field("exclusive", consumer.exclusive()).field("active", consumer.active());
  json.field("activity_status", consumer.active() ? "up" : "suspected_down");
  json.field("delivered", consumer.delivered()).field("unacked", consumer.unacked());
  if (!consumer.destination().empty()) json.field("destination", consumer.destination());
  json.field("consumer_timeout", consumer.timeout_ms());
  json.field("held_ms", consumer.held_ms())
      .field("stalled", consumer.held_ms() >= kStalledConsumerMs);
  write_fields(json.key("arguments"), consumer.arguments().fields());
  return json.end_object().take();
}

}  // namespace segue
