#pragma once

#include <string>

#include "cli/terminal/console.h"
#include "client/operator_calls.h"
#include "segue/connection.h"

namespace segue::cli {

/// Returns the paragraph of `segue status` that suggests a rebalance if that would move clients, or
/// an empty string. Requires the statistics of all routers in `cluster`.
std::string client_balance_hint(client::Connection& connection, const v1::ClusterStatusOk& cluster);

/// Asks the clients of clients_to_move() to reconnect, and waits for them. Repeats that a few
/// times, because a client may arrive at another busy router. Prints what it does, or with
/// `dry_run` would do, to standard error.
client::Status balance_clients(Console& console, client::Connection& connection, bool dry_run);

}  // namespace segue::cli
