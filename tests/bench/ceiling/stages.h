#pragma once

#include <functional>
#include <string>

#include "tests/bench/ceiling/sync_file.h"

namespace segue::bench {

/// Called with the endpoint of the benchmark's router or node process once it is listening.
using Listening = std::function<void(const std::string& endpoint)>;

/// Runs the router stage until a Close frame arrives. It parses and rebuilds each frame header, and
/// forwards the bodies unchanged. Returns the process exit code.
int run_router(const std::string& listen, const std::string& node, const Listening& listening);

/// Runs the node stage until a Close frame arrives. It writes batches to `file` with group commit
/// and confirms them after the sync. Returns the process exit code.
int run_node(const std::string& listen, SyncFile file, const Listening& listening);

}  // namespace segue::bench
