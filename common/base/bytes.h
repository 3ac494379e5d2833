#pragma once

#include <cstdint>
#include <cstring>
#include <memory>
#include <string>
#include <string_view>
#include <type_traits>

namespace segue {

/// An immutable, reference-counted slice of a buffer such as a ZeroMQ frame or a string. Copying or
/// slicing it never copies the bytes. May be passed between threads.
class SharedBytes {
 public:
  SharedBytes() = default;
  /// `data` must stay valid and unchanged for as long as `owner` lives.
  SharedBytes(std::shared_ptr<const void> owner, const void* data, std::size_t size)
      : owner_(std::move(owner)), data_(static_cast<const char*>(data)), size_(size) {}

  /// Takes ownership of `text`. Costs one allocation.
  static SharedBytes from(std::string text) {
    auto owner = std::make_shared<const std::string>(std::move(text));
    const char* data = owner->data();
    const std::size_t size = owner->size();
    return SharedBytes(std::move(owner), data, size);
  }

  const char* data() const { return data_; }
  std::size_t size() const { return size_; }
  bool empty() const { return size_ == 0; }
  /// Valid while this object, or another slice of the same owner, lives.
  std::string_view view() const { return {data_, size_}; }
  /// Returns bytes [offset, offset + length). Requires the range to be within bounds.
  SharedBytes slice(std::size_t offset, std::size_t length) const {
    return SharedBytes(owner_, data_ + offset, length);
  }
  const std::shared_ptr<const void>& owner() const { return owner_; }

 private:
  std::shared_ptr<const void> owner_;
  const char* data_ = nullptr;
  std::size_t size_ = 0;
};

/// Stores `number` in little-endian order, which all Segue formats use. Once they are unrolled,
/// this loop and the next compile to one instruction.
template <typename Number>
inline void store_le(char* to, Number number) {
  static_assert(std::is_unsigned_v<Number>);
#pragma GCC unroll 8
  for (std::size_t i = 0; i < sizeof(Number); ++i) {
    to[i] = static_cast<char>(static_cast<unsigned char>(number >> (8 * i)));
  }
}
template <typename Number>
inline Number load_le(const char* from) {
  static_assert(std::is_unsigned_v<Number>);
  Number number = 0;
#pragma GCC unroll 8
  for (std::size_t i = 0; i < sizeof(Number); ++i) {
    number = static_cast<Number>(number | static_cast<Number>(static_cast<unsigned char>(from[i]))
                                              << (8 * i));
  }
  return number;
}
template <typename Number>
inline void append_le(std::string& to, Number number) {
  char raw[sizeof(Number)];
  store_le(raw, number);
  to.append(raw, sizeof raw);
}

}  // namespace segue
