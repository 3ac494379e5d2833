#pragma once

#include <algorithm>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>

#include "common/names/mqtt_names.h"
#include "router/protocols/mqtt/codec/messages.h"
#include "router/protocols/mqtt/codec/packet_writer.h"
#include "router/protocols/mqtt/session/fence.h"
#include "router/protocols/mqtt/session/refusals.h"
#include "router/wire/session_connection.h"

namespace segue::router::mqtt {

inline constexpr ProtocolProfile kProfile{
    .name = "mqtt",
    .dialect = {.repeats_headers = true,
                .reports_timeouts = true,
                .uses_internal_queues = true,
                .accepts_qos0_permissions = true,
                .resends_in_order = true,
                .lightweight = true},
    // User properties are stored twice, and each takes more space as a header.
    .max_header_bytes = 1 << 20,
    .answers_close = false};

/// Counts the messages that the router itself has dropped, by reason.
struct Discards {
  std::uint64_t no_matching_filter = 0;
  std::uint64_t no_local = 0;
  std::uint64_t not_authorized = 0;
  std::uint64_t too_large = 0;
  std::uint64_t expired = 0;
  std::uint64_t failed_wills = 0;
  std::uint64_t no_space = 0;
};

/// The objects that all connections of a router share.
struct Services : WireServices {
  explicit Services(const WireServices& router) : WireServices(router) {}

  DeliveryConverter deliveries{config.mqtt.exchange};
  /// The header of the publish that is being converted, and its serialized form.
  v1::MessageHeader header;
  std::string serialized_header;
  Discards discards;
  Refusals refusals{time};
  /// The newest retained copy that awaits its outcome, by virtual host and topic. Only its message
  /// may be repeated, or subscribers would get an older value after a newer one. See MessageSender.
  std::map<std::string, const void*> newest_copies;
  struct WillTopic {
    std::size_t wills = 0;
    std::uint64_t client_messages = 0;  // counts the messages that clients have retained on it
  };
  /// The topics of the retained wills that are being published or retried, by virtual host and
  /// topic. See Wills.
  std::map<std::pair<std::string, std::string>, WillTopic> will_topics;
};

/// Returns the resource that is still full, if `refusal` reports a lack of space that has not
/// ended.
std::optional<v1::ThrottleReason> lasting_shortage(const Services& services,
                                                   const std::string& vhost,
                                                   const Outcome& refusal);

/// The client's identity, from its CONNECT packet and its login.
struct Client {
  std::string id;
  std::string vhost;
  std::string address;
  Principal principal;
  /// Orders this connection among the others with its id. Null until the login has ended.
  std::shared_ptr<const v1::Fence> fence;
  FenceScope scope = FenceScope::kOwnUser;
  bool clean_start = false;
  bool is_bridge = false;  // see Connect
  /// How long the session outlasts the connection. A session with a nonzero expiry is "kept".
  std::uint32_t session_expiry_seconds = 0;
  std::uint16_t receive_maximum = UINT16_MAX;
  std::uint16_t topic_alias_maximum = 0;
};

/// Returns true if the connection that made the claim replaces that of `client`, whose id it has.
bool displaces(const v1::ClientIdClaim& claim, const Client& client);

/// How the wait for the earlier connections with a client id has ended.
enum class Takeover {
  kComplete,
  kRouterUnreachable,  // they have finished, unless they are at a router that could not be asked
  kTimedOut,
};

/// The state that the parts of one connection share. Not thread-safe.
struct Context : WireContext {
  using OnReply = std::function<void(const v1::Reply&, const SharedBytes& body)>;
  /// Small, because thousands of devices must fit in memory while they wait for publish credit.
  static constexpr std::uint32_t kMinReadAhead = 2 << 10;

  Context(Services& shared, const tcp::SocketEvent& opened, SessionLink::Owner& connection)
      : WireContext(shared, opened, output, connection, kMinReadAhead),
        services(shared),
        owner(connection) {}

  /// Makes the connection close with `error`, unless it has already failed.
  void fail(Outcome error);
  /// Returns `failure` in MQTT's terms. Requires that there is one.
  Outcome failure_outcome() const;
  /// Sends a request, and stops reading packets until `on_reply` has run. That never happens if the
  /// session ends or the connection fails first.
  void request(v1::Request message, OnReply on_reply);
  /// Checks that the user may still read `key`, the key of a filter or a topic, from the exchange.
  Status check_read_right(const std::string& key);
  /// Returns the first prefetch limit of the connection's consumers. A message beyond the client's
  /// Receive Maximum could not be sent, and would hold delivery memory that others need.
  std::uint32_t prefetch_count() const {
    return std::min<std::uint32_t>(client.receive_maximum, services.config.mqtt.prefetch);
  }

  Services& services;
  SessionLink::Owner& owner;
  Client client;
  PacketWriter output;
  bool accepted = false;  // true from the successful CONNACK on
  Takeover takeover = Takeover::kComplete;
  std::uint32_t pending_requests = 0;

 private:
  // These describe a failure that was passed to fail().
  std::optional<Reason> reason_;
  bool is_retryable_ = false;
};

}  // namespace segue::router::mqtt
