#pragma once

#include <sys/types.h>

#include <cstdint>
#include <filesystem>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/status.h"

namespace segue::bench {

/// Limits the resources of processes, using one control group (version 1 or 2) for each. Requires
/// root. Must outlive the processes, because only an empty group can be removed.
class Quota {
 public:
  Quota() = default;
  ~Quota();
  Quota(const Quota&) = delete;
  Quota& operator=(const Quota&) = delete;

  /// Limits all threads of `pid` together to `percent` of one core.
  Status limit_cpu(pid_t pid, int percent);
  /// Throttles the process on the disk that stores `path`. It may read `bytes_per_second`, and also
  /// write that much.
  Status limit_disk(pid_t pid, const std::string& path, std::uint64_t bytes_per_second);

 private:
  /// Moves `pid` into a new control group, and returns the group's directory. With cgroup version
  /// 1, the group is in the hierarchy of `controller`.
  Result<std::filesystem::path> join(pid_t pid, std::string_view controller);

  std::vector<std::filesystem::path> groups_;
};

}  // namespace segue::bench
