#include "storage/directory/checksummed_text.h"

#include <fmt/format.h>

#include "common/base/checksum.h"

namespace segue::storage {

namespace {

std::string last_line(std::string_view lines) {
  return fmt::format("checksum: {:016x}\n", xxh3_64(lines));
}

}  // namespace

std::string with_checksum(std::string lines) {
  lines += last_line(lines);
  return lines;
}

std::optional<std::string_view> checked_lines(std::string_view text) {
  const std::size_t last_size = last_line("").size();
  if (text.size() < last_size) return std::nullopt;
  const std::string_view lines = text.substr(0, text.size() - last_size);
  if (text.substr(lines.size()) != last_line(lines)) return std::nullopt;
  return lines;
}

std::optional<std::string_view> take_line(std::string_view& lines, std::string_view label) {
  const std::size_t end = lines.find('\n');
  if (end == std::string_view::npos || !lines.starts_with(label)) return std::nullopt;
  const std::string_view value = lines.substr(label.size(), end - label.size());
  lines.remove_prefix(end + 1);
  return value;
}

}  // namespace segue::storage
