#pragma once

#include <cstdint>

#include "common/base/clock.h"

namespace segue {

/// The current time, cached by an event loop. The loop updates it before it handles events, so a
/// handler sees one constant time and does not have to read the system clock.
struct LoopTime {
  TimePoint now{};
  /// Milliseconds since 1970-01-01 UTC.
  std::int64_t wall_ms = 0;
  Duration recent_pause{};  // see Clock::recent_pause()
};

}  // namespace segue
