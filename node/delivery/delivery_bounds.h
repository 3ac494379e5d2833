#pragma once

#include <cstdint>

namespace segue::node {

// Delivery limits per loop iteration for a single queue.
inline constexpr std::uint64_t kQueueMessages = 8192;
inline constexpr std::uint64_t kQueueBytes = 4 << 20;

}  // namespace segue::node
