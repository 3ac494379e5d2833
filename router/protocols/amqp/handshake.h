#pragma once

#include <cstdint>
#include <string>

#include "router/protocols/amqp/context.h"

namespace segue::router::amqp {

/// The limits of a connection. The defaults are the broker's offer.
struct Tuning {
  std::uint64_t channel_max = 2047;
  std::uint64_t frame_max = 131072;
  std::uint64_t heartbeat_seconds = 60;  // 0 means no heartbeats
};

/// Writes connection.start. `has_certificate` is true if the client has presented one.
void write_start(FrameWriter& output, const ClusterConfig& config, bool has_certificate);

/// Reads the client's properties and credentials. Returns ACCESS_REFUSED if they are
/// malformed, and COMMAND_INVALID for an unknown mechanism.
Status read_start_ok(const Method& method, const std::string& certificate_name,
                     rabbitmq::ClientInfo& client);

/// Returns NOT_ALLOWED if the client exceeds the offer.
Result<Tuning> read_tune_ok(const Method& method);

}  // namespace segue::router::amqp
