#pragma once

#include <string>

#include "cli/terminal/console.h"
#include "segue/client.h"

namespace segue::cli {

/// Restores the queue that `segue-node` has extracted from a backup into the file `path`. Declares
/// the queue unless it exists, appends the messages, and then adds the bindings. Prints the result
/// and returns an exit code.
int restore_queue(Console& console, client::Connection& connection, const std::string& path);

}  // namespace segue::cli
