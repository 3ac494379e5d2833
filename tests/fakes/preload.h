#pragma once

#include <cstdlib>
#include <string>
#include <vector>

namespace segue {

/// Returns the environment entries that load `library` into a child process, also under
/// AddressSanitizer. `setting` is a further "NAME=value" entry, which selects the fault.
inline std::vector<std::string> preload(const std::string& library, const std::string& setting) {
  const char* options = std::getenv("ASAN_OPTIONS");
  const std::string inherited = options == nullptr ? "" : std::string(options) + ":";
  return {"LD_PRELOAD=" + library, setting,
          "ASAN_OPTIONS=" + inherited + "verify_asan_link_order=0"};
}

}  // namespace segue
