#include "tests/bench/matrix/quota.h"

#include <fmt/format.h>

#include <fstream>

namespace segue::bench {
namespace {

bool has_cgroup2() {
  return std::filesystem::exists("/sys/fs/cgroup/cgroup.controllers");
}

Status set_control(const std::filesystem::path& file, const std::string& value) {
  if (std::ofstream(file) << value << std::flush) return {};
  return Status(
      Code::kIoError,
      fmt::format("cannot write {}: quotas need root and the cgroup controller", file.string()));
}

}  // namespace

Quota::~Quota() {
  std::error_code error;
  for (const auto& group : groups_) std::filesystem::remove(group, error);
}

Result<std::filesystem::path> Quota::join(pid_t pid) {
  const auto& group = groups_.emplace_back(
      fmt::format("/sys/fs/cgroup/{}/segue-bench.{}", has_cgroup2() ? "" : "cpu", pid));
  std::error_code error;
  std::filesystem::create_directory(group, error);
  SEGUE_RETURN_IF_ERROR(set_control(group / "cgroup.procs", std::to_string(pid)));
  return group;
}

Status Quota::limit_cpu(pid_t pid, int percent) {
  SEGUE_ASSIGN_OR_RETURN(group, join(pid));
  // The quota is in microseconds per period, and the default period is 100 ms.
  return set_control(group / (has_cgroup2() ? "cpu.max" : "cpu.cfs_quota_us"),
                     std::to_string(percent * 1000));
}

}  // namespace segue::bench
