#pragma once

#include <cstdio>
#include <cstdlib>

namespace segue {

/// Prints the failed condition and aborts the process.
[[noreturn]] inline void check_failed(const char* condition, const char* file, int line) {
  std::fprintf(stderr, "fatal: invariant broken: %s (%s:%d)\n", condition, file, line);
  std::fflush(stderr);
  std::abort();
}

}  // namespace segue

/// Aborts if an internal invariant is violated, in release builds too, so that a bug cannot go on
/// to corrupt data. Never use it to validate external input.
#define SEGUE_CHECK(condition)                                               \
  do {                                                                       \
    if (!(condition)) ::segue::check_failed(#condition, __FILE__, __LINE__); \
  } while (false)
