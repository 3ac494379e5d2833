#pragma once

#include <algorithm>
#include <cstdint>
#include <memory>

#include "common/base/bytes.h"
#include "common/base/memory_account.h"
#include "common/messages/message_batch.h"
#include "node/base/memory_shares.h"
#include "storage/api/message_store.h"

namespace segue::node {

/// Tracks the memory used by messages. Decides when to spill them to disk and when to block
/// publishers. A shared buffer is counted once, until the last reference to it is released.
///
/// Metadata is measured, and reduces the memory available for messages. See MemoryShares.
///
/// Reactor thread only, but buffers may be released on any thread.
class MemoryBudget {
 public:
  /// The memory with which a queue refers to one run of consecutive messages in a batch.
  static constexpr std::size_t kBytesPerRun = 72;

  explicit MemoryBudget(std::uint64_t limit) : shares_{limit} {}

  /// Returns a buffer with the contents of `bytes` that counts against the budget until it is
  /// released. `extra` is overhead to count on top of it. A slice that is small, or less than half
  /// of its buffer, is copied. For any other, the entire buffer counts.
  SharedBytes track(const SharedBytes& bytes, std::size_t extra);
  /// Returns a pointer to `batch` that counts `bytes` against the budget until it is released.
  MessageBatchPtr track(MessageBatchPtr batch, std::size_t bytes);
  /// Charges messages read from disk to the budget. Returns a copy of `loaded` whose batches stay
  /// charged until they are released.
  storage::LoadedMessages tracked(const storage::LoadedMessages& loaded);

  /// add() and remove() account for memory other than message buffers, such as deduplication ids.
  void add(std::uint64_t bytes) { account_.add(bytes); }
  void remove(std::uint64_t bytes) { account_.remove(bytes); }

  /// Derives the size of the metadata from the memory in use by the whole process.
  void set_process_bytes(std::uint64_t bytes);
  /// Returns true if clients must not create more queues, exchanges, bindings or consumers.
  bool metadata_high() const { return shares_.metadata > shares_.high_metadata_bytes(); }
  /// Becomes true when the metadata exceeds 80 % of the limit of metadata_high(), and false again
  /// at 60 %. The gap keeps temporary buffers from switching the alarm on and off.
  bool metadata_nearly_high() const { return metadata_nearly_high_; }
  /// Returns true if clients must not publish either, because stored messages need metadata too.
  bool metadata_full() const { return shares_.metadata > shares_.max_metadata_bytes(); }

  /// Returns the memory limit of the process, in bytes.
  std::uint64_t limit() const { return shares_.limit; }
  const MemoryShares& shares() const { return shares_; }
  MemoryAccount& account() { return account_; }
  std::uint64_t used() const { return account_.used(); }
  bool should_spill() const { return used() > shares_.spill_watermark(); }
  /// Returns the number of bytes to free to get comfortably below the spill threshold.
  std::uint64_t surplus() const {
    return std::max(used(), shares_.spill_target()) - shares_.spill_target();
  }
  bool above_block_watermark() const { return used() > shares_.block_watermark(); }
  bool below_unblock_watermark() const { return used() < shares_.unblock_watermark(); }

 private:
  MemoryShares shares_;
  MemoryAccount account_;
  bool metadata_nearly_high_ = false;
};

}  // namespace segue::node
