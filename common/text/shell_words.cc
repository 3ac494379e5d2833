#include "common/text/shell_words.h"

#include <fmt/format.h>

#include "common/base/utf8.h"

namespace segue {

std::string shell_word(std::string_view text) {
  constexpr std::string_view kPlain =
      "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789%+,-./:@_";
  if (!text.empty() && text.find_first_not_of(kPlain) == std::string_view::npos) {
    return std::string(text);
  }
  if (printable(text) == text) {
    std::string word = "'";
    for (const char byte : text) word += byte == '\'' ? "'\\''" : std::string(1, byte);
    return word + "'";
  }
  // Escape quotes too, so that the word stays quoted in a shell that does not know $'...'.
  std::string word = "$'";
  for (const char byte : text) {
    const bool plain = byte >= ' ' && byte <= '~' && byte != '\'' && byte != '\\';
    word +=
        plain ? std::string(1, byte) : fmt::format("\\x{:02x}", static_cast<unsigned char>(byte));
  }
  return word + "'";
}

std::string shell_option(std::string_view option, std::string_view value) {
  return fmt::format("{}{}{}", option, value.starts_with('-') ? '=' : ' ', shell_word(value));
}

std::string shell_operand(std::string_view text, std::string_view options) {
  const char* gap = options.empty() ? "" : " ";
  if (text.starts_with('-')) return fmt::format("{}{}-- {}", options, gap, shell_word(text));
  return fmt::format("{}{}{}", shell_word(text), gap, options);
}

std::string shell_path(std::string_view path) {
  return (path.starts_with('-') ? "./" : "") + shell_word(path);
}

}  // namespace segue
