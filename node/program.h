#pragma once

#include <string>
#include <vector>

#include "common/config/config.h"
#include "common/process/logging.h"
#include "node/base/exit_codes.h"
#include "node/catalog/definitions_at_start.h"
#include "node/startup_policy.h"

namespace segue::node {

/// Returns the definitions to apply at startup: the first administrator from the environment, the
/// configured files, and `more_files`.
Result<std::vector<DefinitionsDocument>> load_definitions(
    const ClusterConfig& config, const std::vector<std::string>& more_files);

/// Logs why node `id` did not start, with advice, and returns the exit code.
int report_start_failure(const Status& reason, ExitCode failure, const ClusterConfig& config,
                         const StartupPolicy& policy, const std::string& id, Logger& log);

/// Runs segue-node with its command line, and returns the exit code. Call before starting a thread.
int run_program(int argc, char** argv);

}  // namespace segue::node
