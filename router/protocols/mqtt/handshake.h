#pragma once

// The translation of a CONNECT packet, and the content of its CONNACK.

#include <cstdint>
#include <string>

#include "router/protocols/mqtt/session/context.h"

namespace segue::router::mqtt {

/// The terms of a connection that only its handshake and its timer need.
struct Terms {
  std::uint32_t requested_expiry_seconds = 0;
  std::uint16_t requested_keep_alive_seconds = 0;
  std::uint16_t keep_alive_seconds = 0;
  bool has_assigned_id = false;
};

/// Returns the session expiry that the router grants instead of the requested one.
std::uint32_t granted_expiry(const MqttConfig& config, std::uint32_t seconds);

/// Fills `client`, except for its login, and `terms`. The client id stays empty if the router must
/// assign one.
Violation read_client(const Connect& connect, const MqttConfig& config, Client& client,
                      Terms& terms);

/// Returns the length of VHOST if the user name has the form VHOST:USER. Both parts may contain
/// colons, so this picks the longest prefix that names a virtual host.
std::optional<std::size_t> vhost_length(std::string_view name, const CatalogState& catalog);

/// Completes `context.client` once its login has ended, and gives the session its fence. Requires
/// that the session has not published.
void set_identity(Context& context, Session& session, std::uint64_t epoch);

/// Returns the properties of a successful CONNACK, in wire format.
std::string accept_properties(const Context& context, const Terms& terms);

}  // namespace segue::router::mqtt
