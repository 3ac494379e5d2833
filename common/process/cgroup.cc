#include "common/process/cgroup.h"

#include <fmt/format.h>

#include <algorithm>
#include <fstream>

namespace segue {

std::optional<std::uint64_t> cgroup_memory_limit(const std::string& root, const std::string& pid) {
  // Without a limit, cgroup v1 reports almost 2^63 and cgroup v2 reports "max".
  constexpr std::uint64_t kNoCgroupLimit = 1ull << 62;
  std::uint64_t lowest = kNoCgroupLimit;
  std::ifstream groups(root + "/proc/" + pid + "/cgroup");
  for (std::string line; std::getline(groups, line);) {
    const bool unified = line.starts_with("0::/");
    if (!unified && line.find(":memory:/") == std::string::npos) continue;
    // A container may see the host's path although its own cgroup is mounted as the top directory.
    // Visiting every ancestor covers that case too.
    for (std::string path = line.substr(line.find('/'));; path.erase(path.rfind('/'))) {
      std::ifstream file(fmt::format("{}/sys/fs/cgroup{}{}/memory.{}", root,
                                     unified ? "" : "/memory", path,
                                     unified ? "max" : "limit_in_bytes"));
      if (std::uint64_t bytes = 0; file >> bytes) lowest = std::min(lowest, bytes);
      if (path.empty()) break;
    }
  }
  if (lowest == kNoCgroupLimit) return std::nullopt;
  return lowest;
}

}  // namespace segue
