#pragma once

#include <array>
#include <cstdint>

namespace segue {

/// Flow control keeps memory for each class of messages, so that smaller messages never wait for
/// larger ones. The values are those of v1::CreditDemand.size_class.
enum SizeClass : std::uint8_t {
  kSmallMessage,   // up to 64 KiB
  kMediumMessage,  // up to 1 MiB
  kLargeMessage,
};
inline constexpr std::array kSizeClasses{kSmallMessage, kMediumMessage, kLargeMessage};

/// Has one `T` for each SizeClass.
template <typename T>
using BySizeClass = std::array<T, kSizeClasses.size()>;

/// Returns the class of a message that takes `bytes`, including its header.
inline SizeClass size_class_of(std::uint64_t bytes) {
  constexpr std::uint64_t kHeaderBytes = 1 << 10;
  if (bytes <= (64 << 10) + kHeaderBytes) return kSmallMessage;
  return bytes <= (1 << 20) + kHeaderBytes ? kMediumMessage : kLargeMessage;
}

}  // namespace segue
