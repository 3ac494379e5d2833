#include "common/process/resident_memory.h"

#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <charconv>

namespace segue {
namespace {

#if defined(__SANITIZE_ADDRESS__) || defined(__SANITIZE_THREAD__)
constexpr bool kHasShadowMemory = true;
#elif defined(__has_feature)
constexpr bool kHasShadowMemory =
    __has_feature(address_sanitizer) || __has_feature(thread_sanitizer);
#else
constexpr bool kHasShadowMemory = false;
#endif

/// Returns a descriptor that stays open until the process exits, or -1 if it cannot be opened yet.
int statm_descriptor() {
  static std::atomic<int> descriptor{-1};
  if (int current = descriptor; current < 0) {
    const int opened = ::open("/proc/self/statm", O_RDONLY | O_CLOEXEC);
    if (opened >= 0 && !descriptor.compare_exchange_strong(current, opened)) ::close(opened);
  }
  return descriptor;
}

}  // namespace

std::uint64_t resident_memory_bytes() {
  if (kHasShadowMemory) return 0;
  char text[64];
  const ssize_t size = ::pread(statm_descriptor(), text, sizeof text, 0);
  if (size <= 0) return 0;
  // The second number is the count of resident pages.
  const char* const space = std::find(text, text + size - 1, ' ');
  std::uint64_t pages = 0;
  std::from_chars(space + 1, text + size, pages);
  return pages * static_cast<std::uint64_t>(::sysconf(_SC_PAGESIZE));
}

}  // namespace segue
