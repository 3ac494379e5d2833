#include "common/metrics/process_metrics.h"

#include <sys/resource.h>

#include <cstdint>
#include <ctime>
#include <filesystem>

#include "common/process/resident_memory.h"

namespace segue::metrics {
namespace {

/// Returns `limit` if the process has no descriptor left with which to count the others.
std::uint64_t open_descriptors(std::uint64_t limit) {
  std::error_code error;
  std::filesystem::directory_iterator entry("/proc/self/fd", error);
  if (error == std::errc::too_many_files_open) return limit;
  std::uint64_t count = 0;
  for (; !error && entry != std::filesystem::directory_iterator(); entry.increment(error)) ++count;
  return count;
}

}  // namespace

void report_process(Report& report) {
  timespec cpu{};
  clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &cpu);
  rlimit descriptors{};
  getrlimit(RLIMIT_NOFILE, &descriptors);
  report.counter("process_cpu_seconds_total", "User and system CPU time of all threads.")
      .add(static_cast<double>(cpu.tv_sec) + static_cast<double>(cpu.tv_nsec) / 1e9);
  report.gauge("process_resident_memory_bytes", "Physical memory in use.")
      .add(resident_memory_bytes());
  report.gauge("process_open_fds", "Open file descriptors.")
      .add(open_descriptors(descriptors.rlim_cur));
  report.gauge("process_max_fds", "The limit on open file descriptors.").add(descriptors.rlim_cur);
}

}  // namespace segue::metrics
