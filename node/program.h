#pragma once

#include <memory>
#include <string>
#include <vector>

#include "common/config/config.h"
#include "common/process/logging.h"
#include "node/base/exit_codes.h"
#include "node/startup_policy.h"

namespace segue::node {

struct DefinitionsDocument;

/// Holds definitions for a program that does not include the catalog's headers.
using LoadedDefinitions = std::shared_ptr<std::vector<DefinitionsDocument>>;

/// Returns the definitions to apply at startup: the first administrator from the environment, the
/// configured files, and `more_files`.
Result<LoadedDefinitions> load_definitions(const ClusterConfig& config,
                                           const std::vector<std::string>& more_files);

/// Logs why node `id` did not start, with advice, and returns the exit code.
int report_start_failure(const Status& reason, ExitCode failure, const ClusterConfig& config,
                         const StartupPolicy& policy, const std::string& id, Logger& log);

/// Runs segue-node with its command line, and returns the exit code. Call before starting a thread.
int run_program(int argc, char** argv);

}  // namespace segue::node
