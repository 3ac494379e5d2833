#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

namespace segue {

/// A streaming JSON writer. The caller must balance begin and end calls. Invalid UTF-8 in strings
/// is replaced with U+FFFD. Not thread-safe.
///
///     JsonWriter json;
///     json.begin_object().field("name", name).key("shards").begin_array();
///     for (...) json.value(shard);
///     std::string text = json.end_array().end_object().take();
class JsonWriter {
 public:
  JsonWriter& begin_object();
  JsonWriter& end_object();
  JsonWriter& begin_array();
  JsonWriter& end_array();
  JsonWriter& key(std::string_view name);

  JsonWriter& value(std::string_view text);
  JsonWriter& value(const char* text) { return value(std::string_view(text)); }
  JsonWriter& value(const std::string& text) { return value(std::string_view(text)); }
  JsonWriter& value(bool flag);
  JsonWriter& value(std::uint64_t number);
  JsonWriter& value(std::int64_t number);
  JsonWriter& value(std::uint32_t number) { return value(std::uint64_t{number}); }
  JsonWriter& value(std::int32_t number) { return value(std::int64_t{number}); }
  /// Writes `number` rounded to `decimals`, or null if it is not finite.
  JsonWriter& value(double number, int decimals = 3);
  /// Writes null if `content` is empty.
  template <typename T>
  JsonWriter& value(const std::optional<T>& content) {
    return content ? value(*content) : null();
  }
  /// Writes the shortest form that round-trips, always with a decimal point or an exponent.
  JsonWriter& exact(double number);
  JsonWriter& null();
  /// Writes already serialized JSON verbatim.
  JsonWriter& raw(std::string_view json);

  template <typename T>
  JsonWriter& field(std::string_view name, const T& content) {
    return key(name).value(content);
  }
  /// Writes a member whose value is an array of `items`.
  template <typename Range>
  JsonWriter& array_field(std::string_view name, const Range& items) {
    key(name).begin_array();
    for (const auto& item : items) value(item);
    return end_array();
  }

  /// Returns the output and resets the writer.
  std::string take();

 private:
  void before_value();

  std::string out_;
  bool comma_ = false;
};

/// Returns a writer that adds members to `object`, which must have at least one. The caller ends
/// the object again.
inline JsonWriter extend_object(std::string_view object) {
  JsonWriter json;
  json.raw(object.substr(0, object.size() - 1));
  return json;
}

/// Returns an array of the JSON that `to_json` returns for each of `items`.
template <typename Range, typename ToJson>
std::string json_array(const Range& items, const ToJson& to_json) {
  JsonWriter json;
  json.begin_array();
  for (const auto& item : items) json.raw(to_json(item));
  return json.end_array().take();
}

/// Selects how json_quoted() writes unprintable characters and invalid UTF-8.
enum class Escapes {
  kControls,     // \uNNNN for ASCII control characters, and U+FFFD for invalid UTF-8
  kUnprintable,  // the same, but \uNNNN for all unprintable characters
  kBytes,        // \xNN for each byte, which loses nothing but is not valid JSON
};

/// Returns `text` as a quoted JSON string.
std::string json_quoted(std::string_view text, Escapes escapes = Escapes::kControls);

}  // namespace segue
