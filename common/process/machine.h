#pragma once

#include <string>

namespace segue {

/// Returns the kernel's boot id combined with the PID namespace, or an empty string if unavailable.
/// Processes that get the same result can refer to each other by process id.
std::string machine_name();

}  // namespace segue
