#pragma once

#include <cstdint>
#include <string>

namespace segue {

/// The version of the protocol between routers and nodes. Processes with different versions refuse
/// each other. Raise it when an older process would lose or misread what a newer one stores or
/// sends, and raise it in the Helm chart too.
inline constexpr std::uint32_t kClusterProtocolVersion = 6;

inline std::string cluster_protocol_suffix() {
  return " (cluster protocol " + std::to_string(kClusterProtocolVersion) + ")";
}

/// Returns the version that this router or node reports to the others, for `segue status`.
inline std::string member_version() {
  return SEGUE_VERSION + cluster_protocol_suffix();
}

/// Returns true if a process that reports `version` and this one refuse each other.
inline bool has_other_protocol(const std::string& version) {
  return !version.empty() && !version.ends_with(cluster_protocol_suffix());
}

}  // namespace segue
