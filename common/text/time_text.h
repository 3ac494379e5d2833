#pragma once

#include <cstdint>
#include <string>

namespace segue {

/// Appends Unix milliseconds in ISO 8601 form, such as "2026-11-30T09:15:02.345Z". Falls back to
/// the raw number if the date is out of range.
void append_time(std::string& out, std::int64_t wall_ms);

}  // namespace segue
