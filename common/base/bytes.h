#pragma once

#include <algorithm>
#include <bit>
#include <cstdint>
#include <cstring>
#include <functional>
#include <memory>
#include <string>
#include <string_view>
#include <type_traits>
#include <vector>

namespace segue {

/// Below this size, copying a body costs less than passing it on by reference.
inline constexpr std::size_t kMinSharedBytes = 64 << 10;

/// An immutable, reference-counted slice of a buffer such as a ZeroMQ frame or a string. Copying or
/// slicing it never copies the bytes. May be passed between threads.
class SharedBytes {
 public:
  /// Describes the memory that the slices keep alive. A subclass owns that memory.
  struct Buffer {
    std::size_t allocated_bytes;
    /// Null unless this object stands for the buffer `original` in a MemoryAccount.
    std::shared_ptr<const Buffer> original = {};
  };

  SharedBytes() = default;
  /// `data` must stay valid and unchanged for as long as `owner` lives. The buffer is taken to have
  /// `size` bytes.
  SharedBytes(std::shared_ptr<const void> owner, const void* data, std::size_t size)
      : owner_(
            std::make_shared<const BufferOf<std::shared_ptr<const void>>>(size, std::move(owner))),
        data_(static_cast<const char*>(data)),
        size_(size) {}

  /// Takes over a container such as a string without a copy. `allocated_bytes` is its capacity.
  template <typename Storage>
  static SharedBytes adopt(Storage storage, std::size_t allocated_bytes) {
    auto buffer = std::make_shared<const BufferOf<Storage>>(allocated_bytes, std::move(storage));
    SharedBytes bytes;
    bytes.data_ = static_cast<const char*>(buffer->storage.data());
    bytes.size_ = buffer->storage.size();
    bytes.owner_ = std::move(buffer);
    return bytes;
  }
  static SharedBytes from(std::string text) {
    const std::size_t capacity = text.capacity();
    return adopt(std::move(text), capacity);
  }

  const char* data() const { return data_; }
  std::size_t size() const { return size_; }
  bool empty() const { return size_ == 0; }
  /// Valid while this object, or another slice of the same owner, lives.
  std::string_view view() const { return {data_, size_}; }
  /// Returns bytes [offset, offset + length). Requires the range to be within bounds.
  SharedBytes slice(std::size_t offset, std::size_t length) const {
    return slice({data_ + offset, length});
  }
  /// Returns `part`, which must lie in the same buffer.
  SharedBytes slice(std::string_view part) const { return {owner_, part}; }
  const std::shared_ptr<const Buffer>& owner() const { return owner_; }

  /// Returns true if a reference is better than a copy: the slice is large, and it keeps little
  /// else alive.
  bool is_worth_sharing() const {
    return size_ >= kMinSharedBytes && owner_->allocated_bytes <= size_ + size_ / 8;
  }
  /// Returns true if a MemoryAccount counts the buffer for as long as this slice exists.
  bool is_charged() const { return owner_ != nullptr && owner_->original != nullptr; }
  /// Returns a slice of the same bytes that no MemoryAccount counts.
  SharedBytes uncharged() const { return {is_charged() ? owner_->original : owner_, view()}; }

 private:
  friend class MemoryAccount;

  template <typename Storage>
  struct BufferOf : Buffer {
    BufferOf(std::size_t bytes, Storage&& kept) : Buffer{bytes}, storage(std::move(kept)) {}
    Storage storage;
  };

  SharedBytes(std::shared_ptr<const Buffer> owner, std::string_view bytes)
      : owner_(std::move(owner)), data_(bytes.data()), size_(bytes.size()) {}

  std::shared_ptr<const Buffer> owner_;
  const char* data_ = nullptr;
  std::size_t size_ = 0;
};

/// Returns true if `bodies` is a single slice that is worth sharing.
inline bool is_one_large_body(const std::vector<SharedBytes>& bodies) {
  return bodies.size() == 1 && bodies[0].is_worth_sharing();
}

/// A view of a message body that remembers the shared buffer of a large one. Its receiver can then
/// keep the body without a copy, while a small body costs no reference counting.
class BodyView {
 public:
  BodyView() = default;
  BodyView(std::string_view bytes) : bytes_(bytes) {}
  BodyView(const std::string& bytes) : bytes_(bytes) {}
  /// `bytes` must outlive this view.
  BodyView(const SharedBytes& bytes) : BodyView(bytes, bytes.view()) {}
  /// `source` must outlive this view, and `part` must lie within it.
  BodyView(const SharedBytes& source, std::string_view part)
      : bytes_(part), source_(part.size() >= kMinSharedBytes ? &source : nullptr) {}

  std::size_t size() const { return bytes_.size(); }
  bool empty() const { return bytes_.empty(); }
  std::string_view view() const { return bytes_; }
  /// Returns the slice that contains the body, or null if the body is small or not shared.
  const SharedBytes* source() const { return source_; }

  /// Removes and returns the first `count` bytes, or all of them if there are fewer.
  BodyView take_prefix(std::size_t count) {
    BodyView prefix = *this;
    prefix.bytes_ = bytes_.substr(0, count);
    bytes_.remove_prefix(prefix.size());
    return prefix;
  }
  /// Returns a view of `part`, which keeps the source only if `part` lies within this view.
  BodyView narrowed_to(std::string_view part) const {
    const std::less_equal<const char*> is_in_order;
    const bool is_within = source_ != nullptr && is_in_order(bytes_.data(), part.data()) &&
                           is_in_order(part.data() + part.size(), bytes_.data() + bytes_.size());
    return is_within ? BodyView(*source_, part) : BodyView(part);
  }
  /// Returns the body as a slice of its source if that is worth sharing, and otherwise as a copy.
  SharedBytes keep() const {
    if (source_ != nullptr) {
      if (SharedBytes slice = source_->slice(bytes_); slice.is_worth_sharing()) return slice;
    }
    return empty() ? SharedBytes() : SharedBytes::from(std::string(bytes_));
  }

 private:
  std::string_view bytes_;
  const SharedBytes* source_ = nullptr;
};

/// Returns the capacity for `needed` bytes of a string that is expected to reach `total` bytes. It
/// is at most `total`. That size can come from a client, so the capacity is also less than four
/// times `needed`, or twice up to 64 KiB.
inline std::size_t capacity_towards(std::size_t needed, std::size_t total) {
  const bool is_far = needed > (64 << 10) && needed > total / 4;
  return is_far ? total : std::min(total, std::bit_ceil(needed));
}

/// Appends `bytes` to a string that is expected to reach `total` bytes. If it does, it has no spare
/// capacity, and few bytes have been moved.
inline void append_towards(std::string& to, std::string_view bytes, std::size_t total) {
  const std::size_t needed = to.size() + bytes.size();
  if (needed > to.capacity() && needed <= total) {
    // On `to` itself, reserve() would at least double the capacity.
    std::string larger;
    larger.reserve(capacity_towards(needed, total));
    to.swap(larger.append(to));
  }
  to += bytes;
}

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
