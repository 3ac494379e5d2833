#pragma once

#include <cstdint>
#include <string>

namespace segue {

/// The version of the protocol between routers and nodes. Processes with different versions refuse
/// each other. Raise it when an older process would lose or misread what a newer one stores.
inline constexpr std::uint32_t kClusterProtocolVersion = 4;

/// Returns the version that this router or node reports to the others, for `segue status`.
inline std::string member_version() {
  return SEGUE_VERSION " (cluster protocol " + std::to_string(kClusterProtocolVersion) + ")";
}

}  // namespace segue
