#pragma once

#include <array>
#include <cstdint>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "common/config/config.h"

namespace segue {

/// How a protocol runs over WebSocket, and who may connect.
struct WebSocketSettings {
  std::vector<std::string> subprotocols;  // the best is first
  bool is_text;
  std::vector<std::string> allowed_origins;  // empty if they are not configured
  bool allows_anonymous;
};

/// One kind of TCP listener that a router can open for clients.
struct ListenerType {
  std::string_view name;      // the configuration key without "_listen"
  std::string_view protocol;  // the name of Router::add_protocol(), or "http" for the API
  /// A protocol that the client's first bytes can select instead of `protocol`.
  std::string_view second_protocol = {};
  std::string_view reported_name;  // in the cluster's status, as in RabbitMQ
  /// Further names that the API's health check accepts, in lower case and without punctuation.
  std::array<std::string_view, 2> aliases = {};
  std::uint16_t port;  // the usual one
  bool tls = false;
  WebSocketSettings (*websocket)(const ClusterConfig&) = nullptr;  // null for plain TCP
  bool in_local_cluster = true;                                    // `segue up` may open it
  std::string_view description;                                    // of the configuration key
};

/// Returns the table of all listeners, grouped by protocol. The listener with TLS has the name of
/// the one without, followed by "s".
std::span<const ListenerType> listener_types();

/// Returns the row with this name. Requires that it exists.
const ListenerType& listener_type(std::string_view name);

/// A listener that a router's configuration enables.
struct ListenerConfig : ListenerType {
  std::string address;  // host:port
};

/// Returns the router's enabled listeners, in the order of the table.
std::vector<ListenerConfig> enabled_listeners(const RouterConfig& router);

/// Returns the address of the router's listener `name`, or an empty string if it is disabled.
std::string listen_address(const RouterConfig& router, std::string_view name);

/// Returns the user as whom a protocol's clients log in without credentials, or "" if there is
/// none.
std::string_view anonymous_user(const ClusterConfig& config, std::string_view protocol);

/// Returns true if one of the router's listeners needs a certificate.
bool uses_tls(const RouterConfig& router);

}  // namespace segue
