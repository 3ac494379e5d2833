#pragma once

// The primitive types of AMQP 0-9-1 (section 4.2.5). Integers are big-endian.

#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>

namespace segue::router::amqp {

inline constexpr std::size_t kMaxShortString = 255;

/// Reads values from untrusted bytes. A read past the end returns zero or an empty string, and
/// makes ok() false for good. The returned views point into the input.
class Reader {
 public:
  explicit Reader(std::string_view input) : rest_(input) {}

  [[gnu::always_inline]] std::string_view bytes(std::uint64_t count) {
    if (count > rest_.size()) {
      fail();
      return {};
    }
    const std::string_view taken = rest_.substr(0, count);
    rest_.remove_prefix(count);
    return taken;
  }
  /// Reads an unsigned integer of `width` bytes. Inlined, because the width is usually constant.
  [[gnu::always_inline]] inline std::uint64_t number(std::size_t width);
  std::string_view short_string() { return bytes(number(1)); }
  /// Reads a long string, or the content of a table or an array.
  std::string_view long_string() { return bytes(number(4)); }

  void fail() {
    ok_ = false;
    rest_ = {};
  }
  bool ok() const { return ok_; }
  bool at_end() const { return rest_.empty(); }
  std::string_view rest() const { return rest_; }

 private:
  std::string_view rest_;
  bool ok_ = true;
};

inline std::uint64_t Reader::number(std::size_t width) {
  const std::string_view taken = bytes(width);
  if (taken.empty()) return 0;
  std::uint64_t value = 0;
#pragma GCC unroll 8
  for (std::size_t i = 0; i < width; ++i) value = value << 8 | static_cast<unsigned char>(taken[i]);
  return value;
}

/// Overwrites the `width` bytes at `to` with the low bytes of `value`.
inline void store_number(char* to, std::uint64_t value, std::size_t width) {
  for (std::size_t i = width; i-- > 0; value >>= 8) to[i] = static_cast<char>(value);
}

inline void append_number(std::string& to, std::uint64_t value, std::size_t width) {
  char bytes[8];
  store_number(bytes, value, width);
  to.append(bytes, width);
}

/// Appends a short string. Truncates `text` if it is too long.
inline void append_short_string(std::string& to, std::string_view text) {
  text = text.substr(0, kMaxShortString);
  to.push_back(static_cast<char>(text.size()));
  to.append(text);
}

inline void append_long_string(std::string& to, std::string_view text) {
  append_number(to, text.size(), 4);
  to.append(text);
}

/// Appends a 32-bit length, followed by the bytes that `write` appends to `to`.
template <typename Write>
void append_with_length(std::string& to, const Write& write) {
  const std::size_t start = to.size();
  append_number(to, 0, 4);
  write();
  store_number(to.data() + start, to.size() - start - 4, 4);
}

}  // namespace segue::router::amqp
