#pragma once

#include <chrono>
#include <string>

#include "cli/load/load_generator.h"
#include "common/base/status.h"
#include "segue/client.h"
#include "tests/bench/matrix/test_bed.h"

namespace segue::bench {

/// Timeout for each step of a benchmark. It is long enough to expire only if something hangs.
inline constexpr std::chrono::seconds kStepTimeout{300};

/// Connects to the benchmark cluster's router, allowing 20,000 unconfirmed publishes.
Result<client::Connection> connect(const TestBed& bed);

/// Runs `load` against the test bed. Fails if any message is rejected or lost.
Result<cli::LoadReport> run_load_on(const TestBed& bed, cli::LoadOptions load);

/// Kills the node with SIGKILL and starts it again. Does not wait until it is ready.
Status restart_node(TestBed& bed);

/// Waits until the queue's node serves it, and returns the queue's status.
Result<client::QueueDescription> wait_available(client::Connection& connection,
                                                const std::string& queue);

/// Wraps a client error in an INTERNAL_ERROR that names the failed `action`.
Status failed(const std::string& action, const client::Error& error);

}  // namespace segue::bench
