#pragma once

#include <cstdint>
#include <string>

#include "router/amqp/context.h"
#include "router/amqp/fields.h"

namespace segue::router::amqp {

/// The limits of a connection. The defaults are the broker's offer.
struct Tuning {
  std::uint64_t channel_max = 2047;
  std::uint64_t frame_max = 131072;
  std::uint64_t heartbeat_seconds = 60;  // 0 means no heartbeats
};

/// Writes connection.start. `has_certificate` is true if the client has presented one.
void write_start(FrameWriter& output, const ClusterConfig& config, bool has_certificate);

/// Reads the client's properties and credentials. Fails as read_credentials() does.
Status read_start_ok(const Method& method, const std::string& certificate_name, Client& client);

// AMQP 1.0 shares the next three functions.

/// Returns what the broker announces about itself.
Fields server_properties(const ClusterConfig& config);
void read_client_properties(const Fields& properties, Client& client);
/// Reads the SASL response for `client.mechanism` (RFC 4616 for PLAIN, RFC 4422 for EXTERNAL).
/// `certificate_name` is the common name of the client's verified certificate, or empty. Returns
/// ACCESS_REFUSED if the credentials are unusable.
Status read_credentials(std::string_view response, const std::string& certificate_name,
                        Client& client);

/// Returns NOT_ALLOWED if the client exceeds the offer.
Result<Tuning> read_tune_ok(const Method& method);

}  // namespace segue::router::amqp
