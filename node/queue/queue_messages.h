#pragma once

#include <cstdint>
#include <deque>
#include <memory>
#include <optional>
#include <vector>

#include "common/base/range_set.h"
#include "common/protocol/expiry.h"
#include "common/protocol/message_batch.h"
#include "node/queue/expiry_state.h"

namespace segue::node {

/// The unsettled in-memory messages of one Queue, in sequence order. They are stored as blocks of
/// consecutive messages from one batch. Settling at either end of a block trims it; messages
/// settled in the middle are flagged in a bitmap. An absent message is either settled or only on
/// disk. Reactor thread only.
class QueueMessages {
 public:
  bool empty() const { return blocks_.empty(); }
  /// Returns the highest sequence, or 0 if empty.
  Sequence highest() const { return blocks_.empty() ? Sequence{0} : blocks_.back().last(); }
  /// Returns the body bytes held, plus an overhead per block.
  std::uint64_t memory_bytes() const { return memory_bytes_; }

  /// Appends the messages in `run`. Requires that their sequences are above highest().
  void append(MessageRun run);
  /// Inserts the messages in `run` in sequence order, skipping those already in memory.
  void insert(const MessageRun& run);

  struct Settled {
    std::uint64_t messages = 0;
    std::uint64_t body_bytes = 0;
  };
  /// Removes the messages in `range` from memory, and returns their count and body size. The size
  /// includes only messages with a sequence above `counted_after`.
  Settled settle(NumberRange range, Sequence counted_after);

  /// Returns the first run of consecutive messages from one batch within [from, through], if any.
  std::optional<MessageRun> first_run(Sequence from, Sequence through) const;
  /// Appends the messages with sequences in (after, through] to `runs`. Stops at the end of the
  /// block that reaches `max_bytes`. Returns the last sequence examined, or `after` if there was
  /// none.
  Sequence collect(Sequence after, Sequence through, std::uint64_t max_bytes,
                   std::vector<MessageRun>& runs) const;
  /// Returns the total body size of the messages with sequences in (after, through].
  std::uint64_t body_bytes(Sequence after, Sequence through) const;
  std::uint64_t count_messages() const;

  struct Expired {
    std::vector<NumberRange> ranges;  // sequences of the expired messages, ascending
    Sequence scanned_through;         // the last sequence examined
    bool more = false;                // the scan stopped before the end
    std::uint64_t examined = 0;       // blocks plus messages examined
  };
  /// Finds expired messages, starting at sequence `from`. Includes messages that are not ready,
  /// such as unacked ones. Stops after finding about `max_ranges` ranges. Skips blocks in which
  /// nothing can have expired since the previous scan.
  Expired find_expired(Sequence from, const ExpiryState& expiry, std::int64_t now_ms,
                       std::size_t max_ranges) const;
  /// Makes find_expired() report expired messages in `range` again.
  void schedule_expiry_rescan(NumberRange range);
  /// Returns true if any message in memory may have a per-message TTL.
  bool has_message_ttl() const;

  /// Returns the sequence that lies about `bytes` past `from`, rounded up to the start of a block.
  /// If no block starts that late, returns the sequence after the last block.
  Sequence block_after(Sequence from, std::uint64_t bytes) const;
  /// Drops the blocks that lie entirely within `range`. Returns the bytes freed.
  std::uint64_t evict(NumberRange range);

 private:
  struct Block {
    Sequence first;
    MessageBatchPtr batch;  // null once all messages are settled
    std::uint32_t begin = 0;
    std::uint32_t count = 0;
    std::uint32_t live = 0;                      // number of unsettled messages
    std::unique_ptr<std::uint64_t[]> settled{};  // one bit per message; null if none is set
    std::int64_t arrived_ms = 0;
    /// When the next per-message TTL in this block runs out. 0 makes find_expired() rescan it.
    mutable std::int64_t next_expiry_ms = 0;

    Sequence last() const { return first.next(count - 1); }
    bool is_settled(std::uint32_t at) const {
      return settled && (settled[at / 64] >> (at % 64) & 1) != 0;
    }
    std::uint64_t bytes() const;
  };

  std::size_t find(Sequence from) const;
  void settle_in(Block& block, Sequence low, Sequence high, Sequence counted_after,
                 Settled& settled);
  void set_bits(Block& block, Sequence low, Sequence high, Sequence counted_after,
                Settled& settled);
  void release_block(Block& block);
  void sweep();
  static void scan_block(const Block& block, Sequence from, const ExpiryState& expiry,
                         std::int64_t now_ms, Expired& expired);
  /// Appends the block's unsettled messages in [low, high] to `runs`.
  static void live_runs(const Block& block, Sequence low, Sequence high,
                        std::vector<MessageRun>& runs);

  std::deque<Block> blocks_;
  std::size_t dead_ = 0;  // fully settled blocks not yet erased from blocks_
  std::uint64_t memory_bytes_ = 0;
};

}  // namespace segue::node
