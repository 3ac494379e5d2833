#pragma once

// Appends protobuf fields to a string, for messages that are too frequent to build as objects
// first. See https://protobuf.dev/programming-guides/encoding/.

#include <bit>
#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>

#include "common/base/bytes.h"
#include "common/messages/wire_scan.h"

namespace segue::wire {

/// Returns the encoded size of a field with a number below 16 and `content_bytes` of content.
inline std::size_t field_bytes(std::size_t content_bytes) {
  const auto length_bytes = static_cast<std::size_t>(std::bit_width(content_bytes | 1) + 6) / 7;
  return 1 + length_bytes + content_bytes;
}

inline constexpr std::size_t kMaxVarintBytes = 10;

/// Writes a varint to `to`, and returns its end.
inline char* write_varint(char* to, std::uint64_t value) {
  for (; value >= 0x80; value >>= 7) *to++ = static_cast<char>(value | 0x80);
  *to++ = static_cast<char>(value);
  return to;
}

inline void append_varint(std::string& to, std::uint64_t value) {
  for (; value >= 0x80; value >>= 7) to.push_back(static_cast<char>(value | 0x80));
  to.push_back(static_cast<char>(value));
}

inline void append_tag(std::string& to, int field, Type type) {
  append_varint(to, static_cast<std::uint64_t>(field) << 3 | type);
}

/// Appends a tag and the varint that follows it, in one step.
inline void append_tagged(std::string& to, int field, Type type, std::uint64_t value) {
  char bytes[2 * kMaxVarintBytes];
  char* const end =
      write_varint(write_varint(bytes, static_cast<std::uint64_t>(field) << 3 | type), value);
  to.append(bytes, static_cast<std::size_t>(end - bytes));
}

inline void append_number(std::string& to, int field, std::uint64_t value) {
  append_tagged(to, field, kVarint, value);
}

/// Omits a value of 0, as Protobuf does for a field that is not optional.
inline void append_nonzero(std::string& to, int field, std::uint64_t value) {
  if (value != 0) append_number(to, field, value);
}

/// Appends a field of type sint64.
inline void append_signed(std::string& to, int field, std::int64_t value) {
  append_number(to, field, static_cast<std::uint64_t>(value) << 1 ^ (value < 0 ? ~0ull : 0ull));
}

inline void append_fixed64(std::string& to, int field, std::uint64_t value) {
  append_tag(to, field, kFixed64);
  append_le(to, value);
}

inline void append_bytes(std::string& to, int field, std::string_view bytes) {
  append_tagged(to, field, kLength, bytes.size());
  to.append(bytes);
}

/// Appends a nested message or packed field. `write` appends its content to `to`.
template <typename Write>
void append_nested(std::string& to, int field, const Write& write) {
  // One byte is enough for most lengths. Otherwise the content is moved.
  append_tagged(to, field, kLength, 0);
  const std::size_t length_at = to.size() - 1;
  write();
  const std::size_t size = to.size() - length_at - 1;
  if (size < 0x80) {
    to[length_at] = static_cast<char>(size);
    return;
  }
  std::string length;
  append_varint(length, size);
  to.replace(length_at, 1, length);
}

/// Appends a packed repeated field.
template <typename Numbers>
void append_packed(std::string& to, int field, const Numbers& numbers) {
  append_nested(to, field, [&] {
    for (const std::uint64_t number : numbers) append_varint(to, number);
  });
}

}  // namespace segue::wire
