#include "common/process/cgroup.h"

#include <fmt/format.h>

#include <algorithm>
#include <fstream>
#include <vector>

namespace segue {
namespace {

/// Returns the directories of a process's cgroup and its ancestors, both in the hierarchy of
/// cgroup v2 and in the one that cgroup v1 has for `controller`.
std::vector<std::string> cgroup_directories(const std::string& root, const std::string& pid,
                                            const std::string& controller) {
  std::vector<std::string> directories;
  std::ifstream groups(root + "/proc/" + pid + "/cgroup");
  // Each line has the form "NUMBER:CONTROLLER,CONTROLLER:/PATH". Cgroup v2 lists no controllers.
  for (std::string line; std::getline(groups, line);) {
    const std::size_t first = line.find(':');
    const std::size_t last = line.find(":/");
    if (last == std::string::npos) continue;
    const std::string controllers = "," + line.substr(first + 1, last - first - 1) + ",";
    const bool unified = controllers == ",,";
    if (!unified && controllers.find("," + controller + ",") == std::string::npos) continue;
    // A container may see the host's path although its own cgroup is mounted as the top directory.
    // Visiting every ancestor covers that case too.
    for (std::string path = line.substr(last + 1);; path.erase(path.rfind('/'))) {
      directories.push_back(
          fmt::format("{}/sys/fs/cgroup{}{}", root, unified ? "" : "/" + controller, path));
      if (path.empty()) break;
    }
  }
  return directories;
}

}  // namespace

std::optional<std::uint64_t> cgroup_memory_limit(const std::string& root, const std::string& pid) {
  // Without a limit, cgroup v1 reports almost 2^63 and cgroup v2 reports "max".
  constexpr std::uint64_t kNoCgroupLimit = 1ull << 62;
  std::uint64_t lowest = kNoCgroupLimit;
  for (const std::string& directory : cgroup_directories(root, pid, "memory")) {
    for (const char* name : {"/memory.max", "/memory.limit_in_bytes"}) {
      if (std::uint64_t bytes = 0; std::ifstream(directory + name) >> bytes) {
        lowest = std::min(lowest, bytes);
      }
    }
  }
  if (lowest == kNoCgroupLimit) return std::nullopt;
  return lowest;
}

std::optional<double> cgroup_cpu_limit(const std::string& root) {
  std::optional<double> lowest;
  for (const std::string& directory : cgroup_directories(root, "self", "cpu")) {
    // Without a quota, cgroup v1 reports -1 and cgroup v2 reports "max".
    double quota = 0;
    double period = 0;
    std::ifstream(directory + "/cpu.max") >> quota >> period;
    std::ifstream(directory + "/cpu.cfs_quota_us") >> quota;
    std::ifstream(directory + "/cpu.cfs_period_us") >> period;
    if (quota <= 0 || period <= 0) continue;
    if (!lowest || quota / period < *lowest) lowest = quota / period;
  }
  return lowest;
}

}  // namespace segue
