#pragma once

// Big-endian integers and strings with a length prefix, from which wire protocols are built.

#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>

namespace segue::router {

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
  /// These read a length of one or four bytes, and then that many bytes.
  std::string_view short_string() { return bytes(number(1)); }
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

}  // namespace segue::router
