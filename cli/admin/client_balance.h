#pragma once

#include <cstdint>
#include <map>
#include <string>

#include "cli/terminal/console.h"
#include "client/operator_calls.h"
#include "segue/connection.h"

namespace segue::cli {

/// Returns how many sessions should leave each busy router, by router id. It is empty if the
/// sessions are spread well enough, or cannot move. Requires the statistics of all routers.
std::map<std::string, std::uint32_t> surplus_sessions(const v1::ClusterStatusOk& cluster);

/// Asks those sessions to reconnect, and waits for them. Repeats that a few times, because a client
/// may arrive at another busy router. Prints what it does, or with `dry_run` would do, to standard
/// error.
client::Status balance_clients(Console& console, client::Connection& connection, bool dry_run);

}  // namespace segue::cli
