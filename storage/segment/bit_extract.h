#pragma once

#include <cstdint>
#include <utility>
#include <vector>

namespace segue::storage {

/// Returns the bits of `value` selected by `mask`, packed into the low end, like the x86 PEXT
/// instruction. This is "compress" from Henry S. Warren, Hacker's Delight, 2nd edition, section
/// 7-4.
inline std::uint64_t extract_bits(std::uint64_t value, std::uint64_t mask) {
  value &= mask;
  std::uint64_t zeros_below = ~mask << 1;
  for (int round = 0; round < 6; ++round) {
    // Find the bits that must move right by 2^round positions. Bit i of `odd` is set if
    // `zeros_below` has an odd number of ones in bits 0 to i.
    std::uint64_t odd = zeros_below;
    for (int shift = 1; shift < 64; shift *= 2) odd ^= odd << shift;
    const std::uint64_t move = odd & mask;
    const int by = 1 << round;
    mask = (mask ^ move) | (move >> by);
    const std::uint64_t moved = value & move;
    value = (value ^ moved) | (moved >> by);
    zeros_below &= ~odd;
  }
  return value;
}

/// Builds a packed bit string in 64-bit words.
class BitWriter {
 public:
  /// Appends the low `count` bits of `bits`. Requires count <= 64.
  void append(std::uint64_t bits, std::uint32_t count) {
    if (count == 0) return;
    if (count < 64) bits &= (1ull << count) - 1;
    const std::uint32_t used = size_ % 64;
    if (used == 0) {
      words_.push_back(bits);
    } else {
      words_.back() |= bits << used;
      if (used + count > 64) words_.push_back(bits >> (64 - used));
    }
    size_ += count;
  }
  std::uint32_t size() const { return size_; }
  std::vector<std::uint64_t> take() { return std::move(words_); }

 private:
  std::vector<std::uint64_t> words_;
  std::uint32_t size_ = 0;
};

}  // namespace segue::storage
