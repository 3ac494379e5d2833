#include "common/process/text_file.h"

#include <fmt/format.h>

#include <algorithm>

#include "common/base/utf8.h"
#include "common/process/regular_file.h"

namespace segue {

Result<std::string_view> utf8_text(std::string_view bytes) {
  constexpr std::string_view kMark = "\xef\xbb\xbf";
  if (bytes.starts_with(kMark)) bytes.remove_prefix(kMark.size());
  const std::string_view text = utf8_prefix(bytes, bytes.find('\0'));
  if (text.size() == bytes.size()) return text;
  const auto line = std::count(text.begin(), text.end(), '\n') + 1;
  return Status(Code::kInvalidConfig, fmt::format("line {}: {}", line, kNotUtf8Text));
}

std::string_view first_line(std::string_view text) {
  return text.substr(0, text.find_first_of("\r\n"));
}

Result<std::string> read_text_file(const std::string& path, std::size_t max_bytes) {
  SEGUE_ASSIGN_OR_RETURN(bytes, read_regular_file(path, max_bytes));
  SEGUE_ASSIGN_OR_RETURN(text, utf8_text(bytes));
  bytes.erase(0, bytes.size() - text.size());
  return std::move(bytes);
}

Result<std::string> read_secret_file(const std::string& path) {
  SEGUE_ASSIGN_OR_RETURN(text, read_text_file(path, kMaxSecretFileBytes));
  return std::string(first_line(text));
}

}  // namespace segue
