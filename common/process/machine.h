#pragma once

#include <string>

namespace segue {

/// Returns an identifier for this boot and PID namespace, or an empty string if unavailable.
/// Process ids are comparable between processes that have the same identifier.
std::string machine_name();

}  // namespace segue
