#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <vector>

#include "common/base/ids.h"

namespace segue::storage {

/// Maps a message's sequence number to its ordinal (position 0, 1, 2, ...) in a segment, and back.
///
/// Sequence numbers are stored in blocks of 65,536. A block without gaps takes about 70 bytes. A
/// block with gaps takes 4 bytes per range of consecutive numbers, up to 8.3 KiB.
///
/// Not thread-safe. Lookups take logarithmic time.
class SegmentSequences {
 public:
  /// Appends `count` consecutive sequence numbers, starting at `first`. Requires first > last().
  void append(Sequence first, std::uint32_t count);
  /// Keeps only the first `count` sequences.
  void truncate(std::uint32_t count);

  std::uint32_t count() const { return count_; }
  /// Return the lowest and the highest sequence. Require count() > 0.
  Sequence first() const { return at(0); }
  Sequence last() const { return last_; }
  /// Returns the position of the first sequence at or above `sequence`, or count() if none exists.
  std::uint32_t lower_bound(Sequence sequence) const;
  /// Returns the sequence of the message at position `ordinal`. Requires ordinal < count().
  Sequence at(std::uint32_t ordinal) const;
  /// Finds the run of consecutive sequences that starts at position `ordinal`. Returns the position
  /// just past that run, capped at `limit`.
  std::uint32_t run_end(std::uint32_t ordinal, std::uint32_t limit) const;
  std::size_t memory_bytes() const;

 private:
  // A Block holds sequences that differ only in their low 16 bits. It stores them as Runs (ranges
  // of consecutive sequences) or as a Bitmap, whichever is smaller.
  struct Run {
    std::uint16_t start;  // low 16 bits of the run's first sequence number
    std::uint16_t base;   // total length of the earlier runs in this block
  };
  struct Bitmap {
    std::uint64_t words[1024] = {};
    // Prefix sums that speed up rank(). ranks[g] is the number of set bits before words[8 * g].
    // Only the first `groups` entries are valid.
    std::uint16_t ranks[128] = {};
    std::uint32_t groups = 0;

    void set(std::uint32_t low, std::uint32_t bits_before);
    std::uint32_t rank(std::uint32_t low, std::uint32_t total) const;
    std::uint32_t select(std::uint32_t ordinal) const;
  };
  struct Block {
    std::uint64_t key = 0;   // the high 48 bits shared by this block's sequence numbers
    std::uint32_t base = 0;  // how many sequence numbers the earlier blocks hold
    std::uint32_t count = 0;
    std::vector<Run> runs;
    std::unique_ptr<Bitmap> bitmap;

    void append(std::uint32_t low, std::uint32_t length);
    void to_bitmap();
    std::uint32_t rank(std::uint32_t low) const;
    std::uint32_t select(std::uint32_t ordinal) const;
    std::uint32_t run_length(std::size_t run) const {
      return (run + 1 < runs.size() ? runs[run + 1].base : count) - runs[run].base;
    }
  };

  std::vector<Block> blocks_;
  std::uint32_t count_ = 0;
  Sequence last_;
};

}  // namespace segue::storage
