#pragma once

// Decides which native clients should leave their routers. A client chooses its next router itself.
//
// There are two goals: even messages, and even numbers of sessions. Neither undoes the other. The
// first moves only busy clients. The second moves idle ones, and busy ones only while the routers
// that lack sessions have room for their messages.

#include <cstdint>
#include <vector>

#include "segue/v1/client.pb.h"

namespace segue::cli {

/// Returns true if a router with movable sessions has too many sessions or messages. Only
/// clients_to_move() knows whether a move helps. Requires the statistics of all routers.
bool has_crowded_router(const v1::ClusterStatusOk& cluster);

/// Returns the ids of those `sessions` that should reconnect. Among equals, it prefers the first.
std::vector<std::uint64_t> clients_to_move(const v1::ClusterStatusOk& cluster,
                                           const std::vector<v1::SessionDescription>& sessions);

}  // namespace segue::cli
