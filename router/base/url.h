#pragma once

#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/status.h"

namespace segue::router {

/// A request target, split and then percent-decoded, so that %2F stays inside its segment.
struct Url {
  std::vector<std::string> segments;
  /// Has the last value of a repeated parameter.
  std::map<std::string, std::string, std::less<>> query;
  /// All values of the parameter `filter`, which may be repeated.
  std::vector<std::string> filters;
};

/// Returns nullopt if an escape is malformed, or the result is not UTF-8. `in_query` makes '+' a
/// space.
std::optional<std::string> percent_decode(std::string_view text, bool in_query = false);

/// Ignores a trailing slash. Returns PRECONDITION_FAILED if an escape is malformed, or a part is
/// not UTF-8.
Result<Url> parse_url(std::string_view target);

/// Splits `text` at each separator. Returns no parts for an empty text.
std::vector<std::string_view> split(std::string_view text, char separator);

/// Converts ASCII letters to lower case.
std::string lower_case(std::string_view text);

}  // namespace segue::router
