#pragma once

#include <algorithm>
#include <cstdint>
#include <cstring>
#include <memory>
#include <string_view>
#include <vector>

#include "common/base/bytes.h"
#include "storage/embedded/embedded_chunk.h"
#include "storage/segment/segment_body_pool.h"

namespace segue::storage {

/// The write buffer for newly enqueued messages, each prefixed with its length. The WAL, the
/// segment files and PolledBatch all use the same layout, so a message is copied here once and
/// never re-encoded. Not thread-safe.
class EmbeddedStage {
 public:
  /// The usual size of one buffer: large enough for efficient WAL writes, and small enough to stay
  /// in the CPU cache.
  static constexpr std::size_t kChunkBytes = 256u << 10;
  /// The target size of a block, a group of messages that is stored and deleted as a unit. Larger
  /// blocks spread the storage overhead over more messages, but one unsettled message keeps its
  /// entire block on disk.
  static constexpr std::size_t kBlockBytes = 4096;
  static constexpr std::size_t kFrameBytes = 4;

  /// Each buffer holds `chunk_bytes`, unless a single message needs more.
  explicit EmbeddedStage(std::size_t chunk_bytes) : chunk_bytes_(chunk_bytes) {}

  /// Returns the sequence number that the next added message will get.
  std::uint64_t next() const { return next_; }
  void set_next(std::uint64_t next) { first_ = next_ = next; }
  bool empty() const { return at_ == begin_; }
  std::size_t bytes() const { return static_cast<std::size_t>(at_ - begin_); }
  bool fits(std::size_t message_bytes) const {
    return message_bytes + kFrameBytes <= static_cast<std::size_t>(limit_ - at_);
  }

  /// Appends `message`. Requires fits(message.size()).
  void add(std::string_view message) {
    store_le(at_, static_cast<std::uint32_t>(message.size()));
    if (!message.empty()) std::memcpy(at_ + kFrameBytes, message.data(), message.size());
    at_ += kFrameBytes + message.size();
    ++next_;
    if (static_cast<std::size_t>(at_ - block_) >= kBlockBytes) end_block();
  }
  /// Switches to a new buffer with room for the message. Requires empty().
  void make_room(std::size_t message_bytes) {
    const std::size_t size = std::max(chunk_bytes_, message_bytes + kFrameBytes);
    std::shared_ptr<char[]> memory = pool_.take(size);
    begin_ = block_ = at_ = memory.get();
    limit_ = begin_ + size;
    buffer_ = SharedBytes(std::move(memory), begin_, size);
  }
  /// Returns the messages added since the previous seal() as a chunk. Requires !empty().
  EmbeddedChunk seal() {
    if (at_ != block_) end_block();
    EmbeddedChunk chunk{buffer_.slice({begin_, bytes()}), std::move(blocks_), false};
    blocks_ = {};
    begin_ = block_ = at_;
    return chunk;
  }

 private:
  void end_block() {
    blocks_.push_back({first_, static_cast<std::uint32_t>(next_ - first_),
                       static_cast<std::uint32_t>(at_ - block_)});
    first_ = next_;
    block_ = at_;
  }

  const std::size_t chunk_bytes_;
  SegmentBodyPool pool_{16u << 20};
  // All chunks are slices of this object, so that a poll can return adjacent chunks as one batch.
  SharedBytes buffer_;
  char* begin_ = nullptr;  // start of the messages added since the last seal()
  char* block_ = nullptr;  // start of the current block
  char* at_ = nullptr;
  char* limit_ = nullptr;
  std::uint64_t first_ = 1;  // sequence number of the current block's first message
  std::uint64_t next_ = 1;
  std::vector<EmbeddedBlock> blocks_;
};

}  // namespace segue::storage
