#pragma once

#include <string>

namespace segue {

/// Returns the kernel's boot id combined with the PID namespace, or an empty string if unavailable.
/// Processes that get the same result can refer to each other by process id.
std::string machine_name();

/// Returns the number of cores in the CPU affinity of this process.
int allowed_cores();
/// Returns the number of cores that this process may keep busy, which its CPU affinity and its
/// cgroup's quota can limit. The result is at least 1.
int usable_cores();

}  // namespace segue
