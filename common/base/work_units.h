#pragma once

// Work is the measure by which a node divides its load among its shards. One unit is roughly a
// microsecond of a fast CPU, but only the ratios matter. See docs/design/balancing.md.

#include <cstdint>

namespace segue {

/// The work per second that an idle node does for its timers and links.
inline constexpr double kIdleWork = 500;

/// Returns the work of storing or delivering one batch of messages.
constexpr std::uint64_t batch_work(std::uint64_t messages, std::uint64_t body_bytes) {
  constexpr std::uint64_t kPerBatch = 10;
  constexpr std::uint64_t kBytesPerUnit = 1024;
  return kPerBatch + messages + body_bytes / kBytesPerUnit;
}

}  // namespace segue
