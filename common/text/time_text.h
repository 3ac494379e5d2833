#pragma once

#include <chrono>
#include <cstdint>
#include <string>
#include <string_view>

#include "common/base/status.h"

namespace segue {

/// Appends Unix milliseconds in ISO 8601 form, such as "2026-11-30T09:15:02.345Z". Falls back to
/// the raw number if the date is out of range.
void append_time(std::string& out, std::int64_t wall_ms);

/// Parses Unix milliseconds or a time such as "2030-01-31T08:00:00Z". The T may be a space, and
/// seconds may have up to three decimals. The zone is Z, an offset such as +01:00, or absent for
/// UTC. Returns INVALID_CONFIG otherwise.
Result<std::chrono::sys_time<std::chrono::milliseconds>> parse_time(std::string_view text);

}  // namespace segue
