#pragma once

// The properties and credentials that are exchanged in the handshakes of AMQP 0-9-1 and 1.0.

#include <string>
#include <string_view>

#include "common/config/config.h"
#include "router/rabbitmq/fields.h"
#include "router/wire/login.h"

namespace segue::router::rabbitmq {

/// The client's identity and capabilities, from the handshake.
struct ClientInfo {
  Login login;
  bool accepts_cancel = false;
  bool accepts_blocked = false;
  bool accepts_login_failure = false;
  /// True if the client's timeout applies to each step of the handshake, and not to the whole.
  bool times_each_step = false;
};

/// Returns the properties that the broker sends in the handshake, such as its product name, its
/// version and the cluster's name.
Fields server_properties(const ClusterConfig& config);
/// Fills `client` from the properties in its handshake, such as its name and its capabilities.
void read_client_properties(const Fields& properties, ClientInfo& client);
/// Reads the SASL response for `client.login.mechanism` (RFC 4616 for PLAIN, RFC 4422 for
/// EXTERNAL). `certificate_name` is the common name of the client's verified certificate, or empty.
/// Returns ACCESS_REFUSED for a malformed response, and NOT_IMPLEMENTED for an unknown mechanism.
Status read_credentials(std::string_view response, const std::string& certificate_name,
                        ClientInfo& client);

}  // namespace segue::router::rabbitmq
