#pragma once

#include <cstdint>
#include <string_view>

namespace segue::router {

/// Returns true if a serialized ClientFrame is known to have at most `limit` fields at all levels.
///
/// Call it before parsing: a field takes as little as two bytes on the wire, but fifty times as
/// much once parsed. Allocates nothing, and does not read frames too short to exceed the limit.
bool fields_within(std::string_view frame, std::uint64_t limit);

}  // namespace segue::router
