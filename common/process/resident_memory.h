#pragma once

#include <cstdint>

namespace segue {

/// Returns the resident memory of this process, at the cost of one system call. Returns 0 if /proc
/// is missing, and under sanitizers, whose own memory must not count against a limit.
///
/// The first successful call keeps a descriptor open, so that later calls work when the process has
/// none left. Thread-safe.
std::uint64_t resident_memory_bytes();

}  // namespace segue
