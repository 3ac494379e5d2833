#pragma once

#include <string>

namespace segue::node {

/// Implements `segue-node --check-data DIR --repair`: repairs `directory` and prints each step as
/// text or JSON. With `dry_run`, prints the same steps but changes nothing. Returns the process
/// exit code.
int run_data_repair(const std::string& directory, bool dry_run, bool json);

}  // namespace segue::node
