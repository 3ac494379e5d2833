#pragma once

#include <string>

namespace segue::node {

/// Backs up a stopped node's data directory, or a parent of several, to `target` and prints a
/// summary. Shows progress if standard error is a terminal. A shutdown signal aborts the backup and
/// removes the partial copy. Returns the process exit code.
int run_backup(const std::string& directory, const std::string& target, bool json);

/// Restores `backup` into `directory` and returns the process exit code. Prints progress and
/// handles shutdown signals like run_backup().
int run_restore(const std::string& backup, const std::string& directory, bool json);

/// Runs extract_queue() for `segue restore --queue`, and returns the process exit code.
int run_queue_extraction(const std::string& backup, const std::string& vhost,
                         const std::string& queue, const std::string& directory);

}  // namespace segue::node
