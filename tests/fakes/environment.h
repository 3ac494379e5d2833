#pragma once

#include <algorithm>
#include <cstdint>
#include <cstdlib>

namespace segue {

/// Returns the integer in the environment variable `name`, or `otherwise` if it is unset.
inline std::uint64_t number_from_environment(const char* name, std::uint64_t otherwise) {
  const char* const text = std::getenv(name);
  return text == nullptr ? otherwise : std::strtoull(text, nullptr, 10);
}

/// Returns SEGUE_TEST_EFFORT, the multiplier for the iteration counts of long tests.
inline std::uint64_t effort() {
  return std::max<std::uint64_t>(1, number_from_environment("SEGUE_TEST_EFFORT", 1));
}

/// Returns true under `./dev soak`, where the slowest tests run in full instead of taking a sample.
inline bool is_soak() {
  return number_from_environment("SEGUE_SOAK", 0) == 1;
}

}  // namespace segue
