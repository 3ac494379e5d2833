#include "common/json/writer/json_output.h"

#include <fmt/format.h>

#include <charconv>
#include <cmath>
#include <utility>

#include "common/base/utf8.h"

namespace segue {

namespace {

void append_character(std::string& out, std::string_view bytes, const Utf8Character& character,
                      Escapes escapes) {
  // These characters are written as a backslash and the letter at the same position.
  constexpr std::string_view kSpecial = "\"\\\n\r\t";
  constexpr std::string_view kLetters = "\"\\nrt";
  const std::uint32_t code_point = character.code_point;
  const bool plain =
      is_printable(code_point) || (escapes == Escapes::kControls && code_point > 0x7F);
  if (character.valid && plain && code_point != '"' && code_point != '\\') {
    out += bytes;
  } else if (const std::size_t at = kSpecial.find(bytes.front()); at != std::string_view::npos) {
    out += {'\\', kLetters[at]};
  } else if (escapes == Escapes::kBytes) {
    for (const char byte : bytes) out += fmt::format("\\x{:02x}", static_cast<unsigned char>(byte));
  } else {
    out += character.valid ? fmt::format("\\u{:04x}", code_point) : "\xEF\xBF\xBD";
  }
}

}  // namespace

std::string json_quoted(std::string_view text, Escapes escapes) {
  std::string out;
  out.reserve(text.size() + 2);
  out += '"';
  while (!text.empty()) {
    const Utf8Character character = next_utf8(text);
    append_character(out, text.substr(0, character.size), character, escapes);
    text.remove_prefix(character.size);
  }
  out += '"';
  return out;
}

void JsonWriter::before_value() {
  if (comma_) out_ += ',';
  comma_ = true;
}

JsonWriter& JsonWriter::begin_object() {
  before_value();
  out_ += '{';
  comma_ = false;
  return *this;
}

JsonWriter& JsonWriter::end_object() {
  out_ += '}';
  comma_ = true;
  return *this;
}

JsonWriter& JsonWriter::begin_array() {
  before_value();
  out_ += '[';
  comma_ = false;
  return *this;
}

JsonWriter& JsonWriter::end_array() {
  out_ += ']';
  comma_ = true;
  return *this;
}

JsonWriter& JsonWriter::key(std::string_view name) {
  before_value();
  out_ += json_quoted(name) + ":";
  comma_ = false;
  return *this;
}

JsonWriter& JsonWriter::value(std::string_view text) {
  return raw(json_quoted(text));
}

JsonWriter& JsonWriter::value(bool flag) {
  return raw(flag ? "true" : "false");
}

JsonWriter& JsonWriter::value(std::uint64_t number) {
  return raw(std::to_string(number));
}

JsonWriter& JsonWriter::value(std::int64_t number) {
  return raw(std::to_string(number));
}

JsonWriter& JsonWriter::value(double number, int decimals) {
  if (!std::isfinite(number)) return null();
  return raw(fmt::format("{:.{}f}", number, decimals));
}

JsonWriter& JsonWriter::exact(double number) {
  if (!std::isfinite(number)) return null();
  char text[64];
  const auto end = std::to_chars(text, text + sizeof text, number).ptr;
  std::string out(text, end);
  if (out.find_first_of(".e") == std::string::npos) out += ".0";
  return raw(out);
}

JsonWriter& JsonWriter::null() {
  return raw("null");
}

JsonWriter& JsonWriter::raw(std::string_view json) {
  before_value();
  out_ += json;
  return *this;
}

std::string JsonWriter::take() {
  comma_ = false;
  return std::exchange(out_, {});
}

}  // namespace segue
