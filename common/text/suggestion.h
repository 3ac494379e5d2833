#pragma once

#include <optional>
#include <span>
#include <string_view>

namespace segue {

/// Returns the candidate closest to `word` by edit distance, or nullopt if none is close. Ignores
/// case and treats `-` as `_`. The first candidate wins a tie.
std::optional<std::string_view> closest_match(std::string_view word,
                                              std::span<const std::string_view> candidates);

}  // namespace segue
