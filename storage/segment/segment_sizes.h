#pragma once

#include <cstddef>
#include <cstdint>
#include <vector>

namespace segue::storage {

/// Stores the body size of each message in a segment, so that byte counts stay exact when messages
/// are settled. Sizes are indexed by the message's position in the segment (its ordinal).
///
/// Sizes are compressed in blocks of 128. A block stores its smallest size, and each size as a
/// bit-packed difference from that. Not thread-safe.
class SegmentSizes {
 public:
  void append(std::uint32_t size);
  /// Keeps only the first `count` sizes.
  void truncate(std::uint32_t count);

  std::uint32_t count() const {
    return static_cast<std::uint32_t>(blocks_.size() * kBlockSize + open_.size());
  }
  std::uint32_t at(std::uint32_t ordinal) const;
  /// Returns the total body size of the messages at positions [first, end).
  std::uint64_t sum(std::uint32_t first, std::uint32_t end) const;
  std::size_t memory_bytes() const;

 private:
  static constexpr std::uint32_t kBlockSize = 128;
  struct Block {
    std::uint32_t smallest;
    /// Locates the block's packed sizes. The low 6 bits give the bit width of each size. The other
    /// bits give the index in `words_` where the block starts.
    std::uint32_t layout;

    std::uint32_t width() const { return layout & 63; }
    std::uint32_t first_word() const { return layout >> 6; }
  };

  void pack();
  std::uint32_t unpack(const Block& block, std::uint32_t i) const;

  std::vector<Block> blocks_;
  std::vector<std::uint64_t> words_;
  /// The most recently appended sizes. They are compressed once there are enough to fill a block.
  std::vector<std::uint32_t> open_;
};

}  // namespace segue::storage
