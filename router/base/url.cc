#include "router/base/url.h"

#include <fmt/format.h>

#include <algorithm>
#include <cctype>
#include <charconv>

#include "common/base/utf8.h"

namespace segue::router {

std::optional<std::string> percent_decode(std::string_view text, bool in_query) {
  std::string decoded;
  for (std::size_t i = 0; i < text.size(); ++i) {
    if (text[i] != '%') {
      decoded += in_query && text[i] == '+' ? ' ' : text[i];
      continue;
    }
    unsigned char byte = 0;
    const char* const digits = text.data() + i + 1;
    i += 2;
    if (i >= text.size() || std::from_chars(digits, digits + 2, byte, 16).ptr != digits + 2) {
      return std::nullopt;
    }
    decoded += static_cast<char>(byte);
  }
  return is_utf8(decoded) ? std::optional(decoded) : std::nullopt;
}

Result<Url> parse_url(std::string_view target) {
  const Status invalid(Code::kPreconditionFailed,
                       "the URL must be a path in percent-encoded UTF-8; write % itself as %25");
  const std::size_t question = std::min(target.find('?'), target.size());
  std::string_view path = target.substr(0, question);
  if (!path.starts_with('/')) return invalid;
  path.remove_prefix(1);
  if (path.ends_with('/')) path.remove_suffix(1);
  Url url;
  for (const std::string_view part : split(path, '/')) {
    const auto segment = percent_decode(part, false);
    if (!segment) return invalid;
    url.segments.push_back(*segment);
  }
  for (const auto part : split(target.substr(std::min(question + 1, target.size())), '&')) {
    const std::size_t equals = std::min(part.find('='), part.size());
    const auto name = percent_decode(part.substr(0, equals), true);
    const auto value = percent_decode(part.substr(std::min(equals + 1, part.size())), true);
    if (!name || !value) return invalid;
    url.query[*name] = *value;
    if (*name == "filter") url.filters.push_back(*value);
  }
  return url;
}

std::vector<std::string_view> split(std::string_view text, char separator) {
  std::vector<std::string_view> parts;
  for (std::size_t start = 0; !text.empty() && start <= text.size();) {
    const std::size_t end = std::min(text.find(separator, start), text.size());
    parts.push_back(text.substr(start, end - start));
    start = end + 1;
  }
  return parts;
}

std::string lower_case(std::string_view text) {
  std::string lower(text);
  std::ranges::transform(lower, lower.begin(), [](unsigned char c) { return std::tolower(c); });
  return lower;
}

}  // namespace segue::router
