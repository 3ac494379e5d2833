#pragma once

#include <charconv>
#include <optional>
#include <string_view>

namespace segue {

/// Parses all of `text` as an integer. Returns nullopt if it is malformed or out of range.
template <typename Number>
std::optional<Number> parse_integer(std::string_view text, int base = 10) {
  Number number = 0;
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), number, base);
  if (error != std::errc() || end != text.data() + text.size()) return std::nullopt;
  return number;
}

}  // namespace segue
