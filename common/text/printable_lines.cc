#include "common/text/printable_lines.h"

#include <fmt/format.h>

#include "common/base/utf8.h"

namespace segue {

std::string printable_lines(std::string_view text) {
  std::string out;
  while (!text.empty()) {
    const Utf8Character character = next_utf8(text);
    if (character.valid && (character.code_point == '\n' || is_printable(character.code_point))) {
      out += text.substr(0, character.size);
    } else if (character.size > 1) {
      out += fmt::format("\\u{:04x}", character.code_point);
    } else {
      out += printable(text.substr(0, 1));
    }
    text.remove_prefix(character.size);
  }
  return out;
}

}  // namespace segue
