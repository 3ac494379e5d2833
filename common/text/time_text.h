#pragma once

#include <cstdint>
#include <string>

namespace segue {

/// Appends a time as ISO 8601 writes it, "2026-11-30T09:15:02.345Z", from milliseconds since
/// 1970-01-01 UTC. A time that no calendar goes to is given as its milliseconds.
void append_time(std::string& out, std::int64_t wall_ms);

}  // namespace segue
