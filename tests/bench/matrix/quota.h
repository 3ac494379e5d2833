#pragma once

#include <sys/types.h>

#include <filesystem>
#include <vector>

#include "common/base/status.h"

namespace segue::bench {

/// Limits the CPU time of processes, using one control group (version 1 or 2) for each. Requires
/// root. Must outlive the processes, because only an empty group can be removed.
class Quota {
 public:
  Quota() = default;
  ~Quota();
  Quota(const Quota&) = delete;
  Quota& operator=(const Quota&) = delete;

  /// Limits all threads of `pid` together to `percent` of one core.
  Status limit_cpu(pid_t pid, int percent);

 private:
  /// Moves `pid` into a new control group, and returns the group's directory.
  Result<std::filesystem::path> join(pid_t pid);

  std::vector<std::filesystem::path> groups_;
};

}  // namespace segue::bench
