#include "tests/bench/matrix/cpu_quota.h"

#include <fmt/core.h>

#include <fstream>

namespace segue::bench {
namespace {

Status set_control(const std::filesystem::path& file, int value) {
  if (std::ofstream(file) << value << std::flush) return {};
  return Status(Code::kIoError,
                fmt::format("cannot write {}: CPU quotas need root and the cgroup cpu controller",
                            file.string()));
}

}  // namespace

CpuQuota::~CpuQuota() {
  std::error_code error;
  for (const auto& group : groups_) std::filesystem::remove(group, error);
}

Status CpuQuota::limit(pid_t pid, int percent) {
  const bool version2 = std::filesystem::exists("/sys/fs/cgroup/cgroup.controllers");
  const auto& group = groups_.emplace_back(
      fmt::format("/sys/fs/cgroup/{}segue-bench.{}", version2 ? "" : "cpu/", pid));
  std::error_code error;
  std::filesystem::create_directory(group, error);
  // The quota is in microseconds per period, and the default period is 100 ms.
  SEGUE_RETURN_IF_ERROR(
      set_control(group / (version2 ? "cpu.max" : "cpu.cfs_quota_us"), percent * 1000));
  return set_control(group / "cgroup.procs", pid);
}

}  // namespace segue::bench
