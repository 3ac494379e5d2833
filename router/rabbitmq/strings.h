#pragma once

// The primitive types of AMQP 0-9-1 (section 4.2.5). Integers are big-endian.

#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>

#include "router/wire/big_endian.h"

namespace segue::router::rabbitmq {

inline constexpr std::size_t kMaxShortString = 255;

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

}  // namespace segue::router::rabbitmq
