#pragma once

#include <sys/types.h>

#include <cstdint>
#include <filesystem>
#include <fstream>
#include <string>

#include "tests/fakes/sanitized.h"

namespace segue {

/// The resource usage of a running process, from /proc. Sanitizer builds report memory as 0,
/// because the sanitizer's overhead makes the numbers meaningless.
struct ProcessUsage {
  std::uint64_t resident_kib = 0;
  std::uint64_t peak_kib = 0;
  std::uint64_t descriptors = 0;

  static ProcessUsage of(pid_t pid) {
    ProcessUsage usage;
    const std::string directory = "/proc/" + std::to_string(pid);
    std::ifstream status(directory + "/status");
    std::string word;
    while (!kSanitized && status >> word) {
      if (word == "VmRSS:") status >> usage.resident_kib;
      if (word == "VmHWM:") status >> usage.peak_kib;
    }
    std::error_code error;
    for (std::filesystem::directory_iterator at(directory + "/fd", error), end; !error && at != end;
         at.increment(error)) {
      ++usage.descriptors;
    }
    return usage;
  }
};

}  // namespace segue
