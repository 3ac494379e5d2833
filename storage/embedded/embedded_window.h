#pragma once

#include <cstdint>
#include <deque>
#include <optional>
#include <vector>

#include "common/base/range_set.h"
#include "storage/embedded/embedded_chunk.h"
#include "storage/embedded/embedded_settles.h"

namespace segue::storage {

/// The in-memory parts of an embedded queue. The head holds messages about to be polled, and the
/// tail holds messages waiting to be flushed. The gap between them exists only on disk. Performs no
/// I/O.
class EmbeddedWindow {
 public:
  /// `head_bytes` limits the cache of messages at the front of the queue. Messages that do not fit
  /// are buffered until they are written to disk.
  explicit EmbeddedWindow(std::size_t head_bytes) : head_limit_(head_bytes) {}

  std::size_t memory_bytes() const { return head_bytes_ + tail_bytes_; }
  /// Returns the size of the newest messages (the tail), which stay in memory until they are
  /// written to a segment file.
  std::size_t tail_bytes() const { return tail_bytes_; }
  /// Returns the size of the chunks not yet submitted to the storage engine.
  std::size_t unstored_bytes() const { return unstored_bytes_; }
  /// Returns one past the highest message number pushed, or 0 initially.
  std::uint64_t end() const { return end_; }

  /// Appends a chunk to the end of the queue.
  void push(EmbeddedChunk chunk);
  /// Undoes the last push(). Requires that the chunk was neither read nor returned by
  /// next_to_store().
  void pop_last();

  // ---- reading

  /// Locates a block (a group of consecutive messages) within an in-memory chunk.
  struct BlockLocation {
    const EmbeddedChunk* chunk = nullptr;
    EmbeddedBlock block;
    std::size_t offset = 0;  // byte offset within the chunk
  };
  /// Returns the next unread block of messages and advances past it. Returns nullopt once all
  /// messages cached at the front of the queue have been read.
  std::optional<BlockLocation> next_block();
  /// Lets next_block() read on into the newest messages, by moving chunks from `tail_` to `head_`.
  /// Returns false if `tail_` is empty. Requires that no earlier messages remain to be loaded from
  /// disk (!has_gap()).
  bool read_tail();
  /// Returns the block of a previously read message, if it is still in memory.
  std::optional<BlockLocation> find(std::uint64_t number) const;
  /// Frees chunks that have been fully read, oldest first. Stops at a chunk that has unsettled
  /// messages and is not in a segment file yet.
  void evict_read(const EmbeddedSettles& settles);
  /// Returns the number of unread bytes in the cached front of the queue.
  std::size_t unread_bytes() const { return unread_bytes_; }

  // ---- storing

  /// Returns about `max_bytes` of the next chunks to write to segment files. Later calls skip these
  /// chunks. The pointers are valid until the next call on this object.
  std::vector<EmbeddedChunk*> next_to_store(std::size_t max_bytes);
  /// Records that all messages numbered below `end` are now in segment files. Frees their memory,
  /// except for the messages that fit in the cache at the front of the queue.
  void stored(std::uint64_t end);
  /// Records that writing to segment files failed from message `first` onward, so that
  /// next_to_store() returns those messages again.
  void not_stored(std::uint64_t first);
  /// Returns the message number at which next_to_store() continues. Every earlier message is
  /// settled or was already submitted to the storage engine.
  std::uint64_t submitted_end() const { return submitted_end_; }

  // ---- the gap: messages in the middle of the queue that are only on disk

  bool has_gap() const { return gap_.has_value(); }
  const NumberRange& gap() const { return *gap_; }
  void set_gap(NumberRange gap) { gap_ = gap; }
  /// Records that the messages numbered up to and including `through` no longer need loading from
  /// disk. Removes them from gap().
  void shorten_gap(std::uint64_t through);
  /// Appends chunks that were read from disk to the cached front of the queue.
  void add_loaded(std::vector<EmbeddedChunk> chunks);

  /// Records during recovery that all messages before `end` are in segment files or settled.
  void recovered(std::uint64_t end) { submitted_end_ = end_ = end; }
  /// Frees fully settled chunks from the front of the queue. Call only before reading any message.
  void evict_settled(const EmbeddedSettles& settles);
  void clear();

 private:
  static std::size_t size_of(const EmbeddedChunk& chunk) { return chunk.bytes.size(); }

  const std::size_t head_limit_;
  std::deque<EmbeddedChunk> head_;
  std::deque<EmbeddedChunk> tail_;
  std::optional<NumberRange> gap_;
  std::size_t head_bytes_ = 0;
  std::size_t tail_bytes_ = 0;
  std::size_t unread_bytes_ = 0;
  std::size_t unstored_bytes_ = 0;
  // The position of the next block that next_block() returns. `chunk_` is an index into `head_`.
  // `block_` and `offset_` are the block's index and byte offset within that chunk.
  std::size_t chunk_ = 0;
  std::size_t block_ = 0;
  std::size_t offset_ = 0;
  std::uint64_t submitted_end_ = 0;
  std::uint64_t end_ = 0;
};

}  // namespace segue::storage
