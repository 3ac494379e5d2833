#pragma once

#include <cstdint>

namespace segue {

/// The version of the protocol between routers and nodes. Processes with different versions refuse
/// each other. Raise it when an older process would lose or misread what a newer one stores.
inline constexpr std::uint32_t kClusterProtocolVersion = 3;

}  // namespace segue
