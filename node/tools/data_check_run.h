#pragma once

#include <string>
#include <string_view>

#include "common/base/status.h"
#include "node/tools/data_check_text.h"
#include "storage/io/file_system.h"

namespace segue::node {

/// To standard output, at once. False: it could not be written.
bool print_output(std::string_view text);

/// Verifies a data directory (storage/check/data_check.h); how far it is goes to standard error if
/// that is a terminal. NOT_FOUND, INVALID_CONFIG, IO_ERROR.
Result<DataCheckResult> check_directory(storage::FileSystem& files, const std::string& directory);

/// `segue-node --check-data`: that, and prints what it found, as a table and a summary line, or as
/// JSON. The program's exit code.
int run_data_check(const std::string& directory, bool json);

}  // namespace segue::node
