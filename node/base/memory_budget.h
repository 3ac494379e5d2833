#pragma once

#include <algorithm>
#include <atomic>
#include <cstdint>
#include <memory>

#include "common/base/bytes.h"
#include "common/protocol/message_batch.h"
#include "storage/api/message_store.h"

namespace segue::node {

/// Tracks the memory used by messages. Decides when to spill them to disk and when to block
/// publishers. A shared buffer is counted once, until the last reference to it is released.
///
/// All other memory that clients can grow is called metadata: the catalog, queues, consumers,
/// producers and indexes. Metadata is measured, and reduces the memory available for messages.
///
/// Reactor thread only, but buffers may be released on any thread.
class MemoryBudget {
 public:
  /// The memory with which a queue refers to one run of consecutive messages in a batch.
  static constexpr std::size_t kBytesPerRun = 72;

  explicit MemoryBudget(std::uint64_t limit)
      : limit_(limit), used_(std::make_shared<std::atomic<std::uint64_t>>(0)) {}

  /// Returns a buffer with the contents of `bytes` that counts against the budget until it is
  /// released. `extra` is overhead to count on top of its size. A small buffer is copied, so that
  /// it does not keep an entire network frame in memory.
  SharedBytes track(SharedBytes bytes, std::size_t extra);
  /// Returns a pointer to `batch` that counts `bytes` against the budget until it is released.
  MessageBatchPtr track(MessageBatchPtr batch, std::size_t bytes);
  /// Charges messages read from disk to the budget. Returns a copy of `loaded` whose batches stay
  /// charged until they are released.
  storage::LoadedMessages tracked(const storage::LoadedMessages& loaded);

  /// add() and remove() account for memory other than message buffers, such as deduplication ids.
  void add(std::uint64_t bytes) { used_->fetch_add(bytes, std::memory_order_relaxed); }
  void remove(std::uint64_t bytes) { used_->fetch_sub(bytes, std::memory_order_relaxed); }

  /// Derives the size of the metadata from the memory in use by the whole process.
  void set_process_bytes(std::uint64_t bytes);
  /// Returns true if clients must not create more queues, exchanges, bindings or consumers.
  bool metadata_high() const { return metadata_ > capacity() / 8 * 5; }
  /// Returns true if clients must not publish either, because stored messages need metadata too.
  bool metadata_full() const { return metadata_ > max_metadata(); }

  /// Returns the memory limit of the process, in bytes.
  std::uint64_t limit() const { return limit_; }
  /// Returns the part of the limit that metadata leaves. Buffers for messages are sized from it.
  std::uint64_t available() const { return limit_ - std::min(metadata_, max_metadata()); }
  std::uint64_t used() const { return used_->load(std::memory_order_relaxed); }
  bool should_spill() const { return used() > for_messages() / 100 * 40; }
  /// Returns the number of bytes to free to get comfortably below the spill threshold.
  std::uint64_t surplus() const {
    const std::uint64_t target = for_messages() / 100 * 35;
    return used() > target ? used() - target : 0;
  }
  bool above_block_mark() const { return used() > for_messages() / 100 * 70; }
  /// Returns the max bytes for all deduplication windows on the node. Producer state has a separate
  /// allowance of the same size.
  std::uint64_t ids_limit() const { return for_messages() / 4; }
  /// Returns the max bytes of committed log entries that the node keeps for lagging replicas.
  std::uint64_t retained_log_limit() const { return for_messages() / 8; }
  bool below_unblock_mark() const { return used() < for_messages() / 100 * 66; }

 private:
  using Counter = std::shared_ptr<std::atomic<std::uint64_t>>;
  template <typename Held>
  struct Holder;

  /// Memory set aside for the program itself and for its WAL, segment and socket buffers.
  static constexpr std::uint64_t kFixedBytes = 40 << 20;
  /// Messages always keep a share, so that queues can be drained.
  std::uint64_t for_messages() const { return capacity() - std::min(metadata_, max_metadata()); }
  std::uint64_t max_metadata() const { return capacity() / 4 * 3; }
  std::uint64_t capacity() const {
    // Even under a very small limit, messages get 24 MiB or half the limit, whichever is less.
    const std::uint64_t minimum = std::min<std::uint64_t>(limit_ / 2, 24 << 20);
    return std::max(minimum, limit_ - std::min(limit_, kFixedBytes));
  }

  const std::uint64_t limit_;
  Counter used_;
  std::uint64_t metadata_ = 0;
};

}  // namespace segue::node
