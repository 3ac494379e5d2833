#pragma once

#include <cstdint>

#include "common/base/ids.h"

namespace segue::router {

/// Identifies a client session. Unique across routers and restarts, because a router picks the high
/// bits at random each time it starts.
using SessionId = StrongId<struct SessionIdTag, std::uint64_t>;

/// Identifies one of the channels that share a connection and its session.
using ChannelNumber = std::uint16_t;

}  // namespace segue::router
