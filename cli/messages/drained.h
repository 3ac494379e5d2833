#pragma once

#include <string>

#include "segue/client.h"

namespace segue::cli {

/// Returns true if the queue has no ready messages and the consumer has none buffered. No delivery
/// can be in flight, because the status reply follows all earlier deliveries. Returns false if the
/// query fails.
inline bool is_drained(client::Connection& connection, const client::Consumer& consumer,
                       const std::string& queue) {
  if (connection.state() != client::ConnectionState::kConnected) return false;
  const auto status = connection.admin().queue_status(queue);
  return status && status->available && status->ready == 0 && consumer.buffered() == 0;
}

}  // namespace segue::cli
