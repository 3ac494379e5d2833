#include "common/process/machine.h"

#include <sys/stat.h>

#include <fmt/format.h>
#include <fstream>

namespace segue {

std::string machine_name() {
  std::string boot;
  std::ifstream("/proc/sys/kernel/random/boot_id") >> boot;
  struct stat pids{};
  if (boot.empty() || ::stat("/proc/self/ns/pid", &pids) != 0) return {};
  return fmt::format("{}/{}", boot, pids.st_ino);
}

}  // namespace segue
