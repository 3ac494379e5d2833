#pragma once

#include <optional>
#include <string>

#include "cli/terminal/console.h"

namespace segue::cli {

/// Checks whether this machine can run its routers and nodes, and prints each problem with its
/// remedy. Needs no login and changes nothing. Returns kExitOk if there is no problem.
///
/// Without `config_path`, checks the Debian package's services. This process then becomes their
/// user for good, which requires root. Otherwise the checks run as the caller.
int run_doctor(Console& console, const std::optional<std::string>& config_path);

}  // namespace segue::cli
