#pragma once

#include <functional>
#include <string>
#include <string_view>
#include <unordered_map>

namespace segue {

/// A transparent hash, so that lookups by string_view do not allocate.
struct StringHash {
  using is_transparent = void;
  std::size_t operator()(std::string_view text) const noexcept {
    return std::hash<std::string_view>{}(text);
  }
};

/// A string-keyed hash map that supports lookup by string_view.
template <typename Value>
using StringMap = std::unordered_map<std::string, Value, StringHash, std::equal_to<>>;

}  // namespace segue
