#pragma once

#include <fmt/format.h>

#include <cstdint>
#include <string_view>

#include "common/base/status.h"

namespace segue::storage {

/// Returns INVALID_CONFIG, with the remedy, unless the file `path` has the `supported` version.
inline Status check_format_version(std::string_view path, std::uint64_t version,
                                   std::uint64_t supported) {
  if (version == supported) return {};
  return Status(Code::kInvalidConfig,
                fmt::format("{}: has format version {}, but this program reads version {}. {}",
                            path, version, supported,
                            version > supported
                                ? "Use the newer Segue that wrote it"
                                : "Use the earlier Segue that wrote it to export the definitions "
                                  "and messages, and import them into a new cluster"));
}

}  // namespace segue::storage
