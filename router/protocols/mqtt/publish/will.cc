#include "router/protocols/mqtt/publish/will.h"

#include <algorithm>
#include <memory>

#include "router/catalog/access.h"
#include "router/monitoring/router_peers.h"

namespace segue::router::mqtt {

Will::Will(const Publish& message, const std::string& exchange)
    : topic(message.topic),
      payload(message.payload),
      delay_seconds(message.properties.number_or(PropertyId::kWillDelay, 0)),
      qos(message.qos),
      retain(message.retain) {
  v1::MessageHeader parsed;
  parsed.set_exchange(exchange);
  fill_header(message, 0, parsed);
  header = parsed.SerializeAsString();
}

std::uint64_t Will::memory_bytes() const {
  constexpr std::uint64_t kBookkeepingBytes = 768;
  return kBookkeepingBytes + topic.size() + header.size() + payload.size();
}

void save_will(const Services& services, const Client& client, const Will& will,
               v1::MqttSessionRecord& record) {
  const std::uint32_t delay_seconds = std::min(will.delay_seconds, client.session_expiry_seconds);
  if (delay_seconds == 0) return;
  if (client.principal.token != nullptr) {
    // The token is not stored. Its rights never change, so check them now.
    v1::MessageHeader header;
    SEGUE_CHECK(header.ParseFromString(will.header));
    RoutingBudget budget;
    if (publish_refusal(services.catalog.state(), client.principal, client.vhost, header, budget))
      return;
  }
  v1::DelayedWill& saved = *record.mutable_will();
  saved.set_client_id(client.id);
  saved.set_address(client.address);
  saved.set_user(client.principal.name);
  saved.set_token_subject(client.principal.subject());
  saved.set_epoch(client.fence->epoch());
  saved.set_displaces_all_users(client.scope == FenceScope::kAllUsers);
  saved.set_session_expiry_seconds(client.session_expiry_seconds);
  saved.set_router(services.peers.router_id());
  saved.set_due_ms(services.time.wall_ms + std::int64_t{delay_seconds} * 1000);
  saved.set_topic(will.topic);
  saved.set_header(will.header);
  saved.set_payload(will.payload);
}

std::optional<std::pair<Client, Will>> load_will(const std::string& vhost,
                                                 const v1::DelayedWill& saved) {
  v1::MessageHeader header;
  if (!header.ParseFromString(saved.header())) return std::nullopt;
  Client client;
  client.id = saved.client_id();
  client.vhost = vhost;
  client.address = saved.address();
  client.principal = saved.token_subject().empty()
                         ? Principal(saved.user())
                         : trusted_publisher(saved.user(), saved.token_subject());
  client.scope = saved.displaces_all_users() ? FenceScope::kAllUsers : FenceScope::kOwnUser;
  client.fence = std::make_shared<const v1::Fence>(
      make_fence({vhost, client.id, client.principal.key(), client.scope}, saved.epoch()));
  client.session_expiry_seconds = saved.session_expiry_seconds();
  Will will;
  will.topic = saved.topic();
  will.header = saved.header();
  will.payload = saved.payload();
  will.delay_seconds = 1;  // only marks the will as delayed
  will.retain = header.properties().mqtt().retain();
  will.storage = Will::Storage::kAdopted;
  return std::pair(std::move(client), std::move(will));
}

Principal trusted_publisher(const std::string& name, const std::string& subject) {
  const ScopePattern any{{"", ""}};
  auto grant = std::make_shared<TokenGrant>();
  grant->account.set_name(name);
  grant->subject = subject;
  grant->scopes.push_back({Rights::Right::kWrite, any, any, any});
  grant->expires_ms = INT64_MAX;
  return Principal(std::move(grant));
}

}  // namespace segue::router::mqtt
