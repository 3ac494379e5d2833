#include "common/process/descriptor_limit.h"

#include <fmt/format.h>
#include <sys/eventfd.h>
#include <sys/resource.h>
#include <unistd.h>

#include <algorithm>

namespace segue {
namespace {

std::uint64_t current_descriptor_limit() {
  rlimit limit{};
  getrlimit(RLIMIT_NOFILE, &limit);
  return limit.rlim_cur;
}

}  // namespace

std::uint64_t raise_descriptor_limit() {
  rlimit limit{};
  if (getrlimit(RLIMIT_NOFILE, &limit) != 0) return 0;
  const rlim_t before = limit.rlim_cur;
  limit.rlim_cur = limit.rlim_max;
  return setrlimit(RLIMIT_NOFILE, &limit) == 0 ? limit.rlim_max : before;
}

std::uint64_t descriptors_for_connections(std::uint64_t reserved) {
  const std::uint64_t limit = current_descriptor_limit();
  return std::max(limit - std::min(limit, reserved), limit / 8);
}

Status out_of_descriptors() {
  return Status(
      Code::kResourceError,
      fmt::format("too many open files: the limit of this process is {}; raise it (ulimit -n)",
                  current_descriptor_limit()));
}

Status check_free_descriptors(int count) {
  if (count == 0) return {};
  const int descriptor = eventfd(0, EFD_CLOEXEC);
  if (descriptor < 0) return out_of_descriptors();
  Status remaining = check_free_descriptors(count - 1);
  close(descriptor);
  return remaining;
}

}  // namespace segue
