#pragma once

#include <sys/types.h>

#include <cstdint>

namespace segue::bench {

/// Memory and descriptor use from /proc. All fields are zero if the process does not exist.
struct ProcessMemory {
  std::uint64_t resident_kib = 0;
  std::uint64_t peak_kib = 0;  // peak resident memory
  std::uint64_t descriptors = 0;
};

ProcessMemory memory_of(pid_t pid);

}  // namespace segue::bench
