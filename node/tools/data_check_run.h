#pragma once

#include <string>
#include <string_view>

#include "common/base/status.h"
#include "node/tools/data_check_text.h"
#include "storage/io/file_system.h"

namespace segue::node {

/// Writes `text` to standard output and flushes it. Returns false if the write fails.
bool print_output(std::string_view text);

/// Verifies a data directory with storage::check_data(), showing progress if standard error is a
/// terminal. Fails with NOT_FOUND, INVALID_CONFIG or IO_ERROR if the check cannot run.
Result<DataCheckResult> check_directory(storage::FileSystem& files, const std::string& directory);

/// Implements `segue-node --check-data`: verifies `directory` and prints the findings as a table or
/// as JSON. Returns the process exit code.
int run_data_check(const std::string& directory, bool json);

}  // namespace segue::node
