#pragma once

#include <sys/types.h>

#include <filesystem>
#include <vector>

#include "common/base/status.h"

namespace segue::bench {

/// Limits the CPU time of processes, using one control group (version 1 or 2) for each. Requires
/// root. Must outlive the processes, because only an empty group can be removed.
class CpuQuota {
 public:
  CpuQuota() = default;
  ~CpuQuota();
  CpuQuota(const CpuQuota&) = delete;
  CpuQuota& operator=(const CpuQuota&) = delete;

  /// Limits all threads of `pid` together to `percent` of one core.
  Status limit(pid_t pid, int percent);

 private:
  std::vector<std::filesystem::path> groups_;
};

}  // namespace segue::bench
