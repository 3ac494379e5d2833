#pragma once

#include <cstdint>
#include <optional>
#include <string>

namespace segue {

/// Returns the lowest memory limit of a process's cgroup (v1 or v2) and its ancestors, or
/// nullopt if there is none. `root` is the directory that contains proc and sys.
std::optional<std::uint64_t> cgroup_memory_limit(const std::string& root = "",
                                                 const std::string& pid = "self");

/// Returns the lowest CPU quota of this process's cgroup and its ancestors, in cores, or nullopt if
/// there is none.
std::optional<double> cgroup_cpu_limit(const std::string& root = "");

}  // namespace segue
