#include "router/protocols/mqtt/handshake.h"

#include <fmt/core.h>

#include <algorithm>

#include "common/base/utf8.h"
#include "common/crypto/password.h"
#include "common/rules/catalog_checks.h"
#include "router/protocols/mqtt/publisher.h"

namespace segue::router::mqtt {

namespace {

// User properties are stored twice, and each takes more space as a header.
constexpr std::uint64_t kMaxMqttHeaderBytes = 1 << 20;

std::uint32_t whole_seconds(std::chrono::milliseconds time) {
  return static_cast<std::uint32_t>(std::chrono::duration_cast<std::chrono::seconds>(time).count());
}

Violation read_client(const Connect& connect, const MqttConfig& config, Client& client,
                      Terms& terms) {
  const PropertyList& properties = connect.properties;
  const bool is_version_5 = connect.version == Version::k5;
  client.id = connect.client_id;
  if (client.id.empty() && !is_version_5 && !connect.clean_start)
    return Outcome{Reason::kInvalidClientId, "a kept session needs a client id"};
  if (session_queue_name(client.id).size() > kMaxNameBytes)
    return Outcome{Reason::kInvalidClientId, "the client id is longer than 233 bytes"};
  client.clean_start = connect.clean_start;
  terms.requested_expiry_seconds = properties.number_or(
      PropertyId::kSessionExpiry, is_version_5 || connect.clean_start ? 0 : UINT32_MAX);
  client.session_expiry_seconds = granted_expiry(config, terms.requested_expiry_seconds);
  client.receive_maximum =
      static_cast<std::uint16_t>(properties.number_or(PropertyId::kReceiveMaximum, UINT16_MAX));
  client.topic_alias_maximum =
      static_cast<std::uint16_t>(properties.number_or(PropertyId::kTopicAliasMaximum, 0));

  terms.keep_alive_seconds = terms.requested_keep_alive_seconds = connect.keep_alive_seconds;
  const auto longest = static_cast<std::uint16_t>(whole_seconds(config.max_keep_alive));
  // Only MQTT 5 can tell a client to use another interval.
  if (is_version_5 && longest != 0 &&
      (terms.keep_alive_seconds == 0 || terms.keep_alive_seconds > longest)) {
    terms.keep_alive_seconds = longest;
  }
  return {};
}

Credentials read_credentials(const Connect& connect, Context& context) {
  const MqttConfig& config = context.services.config.mqtt;
  // As in RabbitMQ, the last colon separates the virtual host from the user.
  const std::size_t colon = connect.user.rfind(':');
  const bool names_vhost = colon != std::string_view::npos;
  context.client.vhost = names_vhost ? connect.user.substr(0, colon) : config.vhost;
  Credentials login{std::string(connect.user.substr(names_vhost ? colon + 1 : 0)),
                    std::string(connect.password), context.socket.address()};
  if (!login.user.empty() || !login.password.empty()) return login;
  login.has_certificate = !context.socket.certificate_name().empty();
  login.user = login.has_certificate ? context.socket.certificate_name() : config.anonymous_user;
  login.is_default_user = !login.has_certificate && !login.user.empty();
  return login;
}

}  // namespace

std::uint32_t granted_expiry(const MqttConfig& config, std::uint32_t seconds) {
  return std::min(seconds, whole_seconds(config.max_session_expiry));
}

Violation log_in(const Connect& connect, std::uint64_t number, Context& context, Terms& terms) {
  const Services& services = context.services;
  Client& client = context.client;
  if (Violation violation = read_client(connect, services.config.mqtt, client, terms))
    return violation;
  const std::string unique_name = fmt::format("mqtt-{:x}-{:x}", services.incarnation, number);
  terms.has_assigned_id = client.id.empty();
  if (terms.has_assigned_id) client.id = unique_name;
  Credentials login = read_credentials(connect, context);
  if (client.vhost.empty() || client.vhost.size() > kMaxNameBytes ||
      login.user.size() > kMaxPasswordBytes || is_oversized_secret(login.password)) {
    return Outcome{Reason::kBadCredentials,
                   "the virtual host is empty, or the user name or the password is too long"};
  }
  if (const Status accepting = services.core.check_accepting(); !accepting)
    return Outcome{Reason::kServerUnavailable, accepting.message()};

  Session::Identity identity;
  identity.protocol = "mqtt";
  identity.protocol_version = connect.version == Version::k5 ? "5.0" : "3.1.1";
  identity.client_name = identity.client_id = client.id;
  identity.vhost = client.vhost;
  identity.producer_id = unique_name;
  identity.address = login.address;
  identity.mechanism = login.has_certificate ? "EXTERNAL" : "PLAIN";
  identity.ends = context.socket.ends();
  identity.dialect = {.repeats_headers = true, .reports_timeouts = true};
  identity.max_header_bytes =
      std::min(kMaxMqttHeaderBytes, services.config.limits.max_frame_bytes / 2);
  const std::chrono::seconds keep_alive(terms.keep_alive_seconds);
  context.link.open(std::move(identity), std::move(login),
                    keep_alive.count() == 0 ? Duration::max() : Duration(keep_alive));
  return {};
}

std::string accept_properties(const Context& context, const Terms& terms) {
  const Client& client = context.client;
  const std::uint64_t max_bytes = context.services.config.limits.max_message_bytes;
  std::string properties;
  append_property(properties, PropertyId::kTopicAliasMaximum, kMaxInboundAlias);
  append_property(properties, PropertyId::kMaximumPacketSize,
                  static_cast<std::uint32_t>(std::min<std::uint64_t>(max_bytes, 1 << 28)));
  if (terms.has_assigned_id) append_property(properties, PropertyId::kAssignedClientId, client.id);
  if (client.session_expiry_seconds != terms.requested_expiry_seconds)
    append_property(properties, PropertyId::kSessionExpiry, client.session_expiry_seconds);
  if (terms.keep_alive_seconds != terms.requested_keep_alive_seconds)
    append_property(properties, PropertyId::kServerKeepAlive, terms.keep_alive_seconds);
  return properties;
}

}  // namespace segue::router::mqtt
