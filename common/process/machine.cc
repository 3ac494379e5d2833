#include "common/process/machine.h"

#include <sched.h>
#include <sys/stat.h>

#include <fmt/format.h>
#include <algorithm>
#include <cmath>
#include <fstream>
#include <thread>

#include "common/process/cgroup.h"

namespace segue {

std::string machine_name() {
  std::string boot;
  std::ifstream("/proc/sys/kernel/random/boot_id") >> boot;
  struct stat pids{};
  if (boot.empty() || ::stat("/proc/self/ns/pid", &pids) != 0) return {};
  return fmt::format("{}/{}", boot, pids.st_ino);
}

int allowed_cores() {
  cpu_set_t allowed;
  // The call fails if the machine has more cores than fit in the set.
  return ::sched_getaffinity(0, sizeof allowed, &allowed) == 0
             ? CPU_COUNT(&allowed)
             : static_cast<int>(std::thread::hardware_concurrency());
}

int usable_cores() {
  int cores = allowed_cores();
  if (const std::optional<double> quota = cgroup_cpu_limit(); quota && *quota < cores) {
    cores = static_cast<int>(std::ceil(*quota));
  }
  return std::max(cores, 1);
}

}  // namespace segue
