#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "segue/v1/types.pb.h"

namespace segue::node {

/// Where, why and when a message was dead-lettered.
struct Death {
  std::string_view queue;
  v1::DeadReason reason = v1::DEAD_REASON_REJECTED;
  std::int64_t time_ms = 0;
};

/// Records `death` in the x-death and x-last-death-* headers. On the message's first death, also
/// sets x-first-death-*. Ignores malformed x-death entries supplied by a client.
///
/// Clears the expiration and delay properties. Leaves the exchange and routing key unchanged.
void add_death(const Death& death, v1::MessageHeader& header);

/// Returns true if forwarding to `queue` would form a cycle: the message was dead-lettered from
/// that queue and no consumer has rejected it since. Call after add_death().
bool would_cycle(const v1::MessageHeader& header, std::string_view queue);

}  // namespace segue::node
