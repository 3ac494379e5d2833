#include "router/protocols/mqtt/handshake.h"

#include <algorithm>

#include "common/rules/catalog_checks.h"
#include "router/protocols/mqtt/publish/publisher.h"

namespace segue::router::mqtt {

namespace {

std::uint32_t whole_seconds(std::chrono::milliseconds time) {
  return static_cast<std::uint32_t>(std::chrono::duration_cast<std::chrono::seconds>(time).count());
}

}  // namespace

std::uint32_t granted_expiry(const MqttConfig& config, std::uint32_t seconds) {
  return std::min(seconds, whole_seconds(config.max_session_expiry));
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
  terms.has_assigned_id = client.id.empty();
  client.clean_start = connect.clean_start;
  client.is_bridge = connect.is_bridge;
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

std::optional<std::size_t> vhost_length(std::string_view name, const CatalogState& catalog) {
  for (std::size_t colon = name.rfind(':', kMaxNameBytes); colon != name.npos && colon > 0;
       colon = name.rfind(':', colon - 1)) {
    if (catalog.find_vhost(name.substr(0, colon)) != nullptr) return colon;
  }
  return std::nullopt;
}

void set_identity(Context& context, Session& session, std::uint64_t epoch) {
  Client& client = context.client;
  client.principal = session.principal();
  client.address = session.identity().address;
  const Rights rights = context.services.core.rights_of(session, &context.turn);
  const std::string queue = session_queue_name(client.id);
  const bool owns_session =
      rights.is_anonymous() || (rights.may(client.vhost, Rights::Right::kRead, queue) &&
                                rights.may(client.vhost, Rights::Right::kConfigure, queue));
  // A provisional login may rest on a catalog that lacks the users that other routers know.
  client.scope =
      owns_session && !session.provisional_login() ? FenceScope::kAllUsers : FenceScope::kOwnUser;
  client.fence = std::make_shared<const v1::Fence>(
      make_fence({client.vhost, client.id, client.principal.key(), client.scope}, epoch));
  session.set_fence(client.fence);
  session.ledger()->set_producer(producer_id(*client.fence, FencedProducer::kMessages), epoch);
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
