#include "tests/bench/matrix/quota.h"

#include <fmt/format.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>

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

/// Returns "major:minor" of the disk that stores `path`. Limits do not apply to partitions.
std::string disk_of(const std::string& path) {
  struct stat info{};
  ::stat(path.c_str(), &info);
  std::string device = fmt::format("{}:{}", major(info.st_dev), minor(info.st_dev));
  const std::string directory = "/sys/dev/block/" + device;
  if (std::filesystem::exists(directory + "/partition"))
    std::ifstream(directory + "/../dev") >> device;
  return device;
}

}  // namespace

Quota::~Quota() {
  std::error_code error;
  for (const auto& group : groups_) std::filesystem::remove(group, error);
}

Result<std::filesystem::path> Quota::join(pid_t pid, std::string_view controller) {
  const auto& group = groups_.emplace_back(
      fmt::format("/sys/fs/cgroup/{}/segue-bench.{}", has_cgroup2() ? "" : controller, pid));
  std::error_code error;
  std::filesystem::create_directory(group, error);
  SEGUE_RETURN_IF_ERROR(set_control(group / "cgroup.procs", std::to_string(pid)));
  return group;
}

Status Quota::limit_cpu(pid_t pid, int percent) {
  SEGUE_ASSIGN_OR_RETURN(group, join(pid, "cpu"));
  // The quota is in microseconds per period, and the default period is 100 ms.
  return set_control(group / (has_cgroup2() ? "cpu.max" : "cpu.cfs_quota_us"),
                     std::to_string(percent * 1000));
}

Status Quota::limit_disk(pid_t pid, const std::string& path, std::uint64_t bytes_per_second) {
  SEGUE_ASSIGN_OR_RETURN(group, join(pid, "blkio"));
  const std::string disk = disk_of(path);
  if (has_cgroup2()) {
    return set_control(group / "io.max",
                       fmt::format("{0} rbps={1} wbps={1}", disk, bytes_per_second));
  }
  const std::string limit = fmt::format("{} {}", disk, bytes_per_second);
  SEGUE_RETURN_IF_ERROR(set_control(group / "blkio.throttle.read_bps_device", limit));
  return set_control(group / "blkio.throttle.write_bps_device", limit);
}

}  // namespace segue::bench
