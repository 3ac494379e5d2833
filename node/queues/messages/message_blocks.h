#pragma once

#include <cstdint>
#include <deque>
#include <memory>
#include <optional>
#include <vector>

#include "common/base/range_set.h"
#include "common/messages/expiry.h"
#include "common/messages/message_batch.h"
#include "node/queues/messages/expiry_state.h"

namespace segue::node {

/// Holds the unsettled messages that one lane has in memory, ordered by sequence number.
///
/// Messages are stored in blocks. A block holds consecutive messages from one batch. Settling a
/// block's first or last message shrinks the block. Other settled messages are flagged in a bitmap.
/// Reactor thread only.
class MessageBlocks {
 public:
  bool empty() const { return blocks_.empty(); }
  /// Returns the highest sequence number in memory, or 0 if there are no messages.
  Sequence highest() const { return blocks_.empty() ? Sequence{0} : blocks_.back().last(); }
  /// Returns the estimated memory use: the message bodies plus bookkeeping overhead.
  std::uint64_t memory_bytes() const { return memory_bytes_; }

  /// Appends the messages in `run`. Requires that their sequence numbers are above highest().
  void append(MessageRun run);
  /// Lets append() use the sequences after `last` again. Requires that their messages are settled.
  void truncate(Sequence last);
  /// Inserts the messages in `run` in sequence order, skipping those already in memory.
  void insert(const MessageRun& run);

  struct Settled {
    std::uint64_t messages = 0;
    std::uint64_t body_bytes = 0;
  };
  /// Removes the messages in `range` from memory. Returns their count and total body size. The size
  /// leaves out messages with sequence numbers up to and including `counted_after`.
  Settled settle(NumberRange range, Sequence counted_after);

  /// Returns the first run of consecutive messages from one batch within [from, through], if any.
  std::optional<MessageRun> first_run(Sequence from, Sequence through) const;
  /// Appends the messages that follow sequence number `after` to `runs`, one block at a time. Stops
  /// after the block that contains `through`, or once about `max_bytes` are collected. Returns the
  /// last sequence number examined, to pass as `after` in the next call.
  Sequence collect(Sequence after, Sequence through, std::uint64_t max_bytes,
                   std::vector<MessageRun>& runs) const;
  /// Returns the total body size of the messages with sequence numbers in (after, through].
  std::uint64_t body_bytes(Sequence after, Sequence through) const;
  /// Returns the number of messages in the blocks that start after sequence number `after`.
  std::uint64_t count_messages(Sequence after = Sequence{0}) const;
  /// Returns the bytes besides their bodies that the same messages will take on disk.
  std::uint64_t overhead_bytes(Sequence after) const;
  std::size_t block_count() const { return blocks_.size(); }

  struct Expired {
    std::vector<NumberRange> ranges;  // sequence numbers of the expired messages, ascending
    Sequence scanned_through;         // sequence number of the last message scanned
    bool more = false;                // true if the scan hit its work limit and must be continued
    std::uint64_t examined = 0;       // cost of the scan: number of blocks and messages visited
    std::int64_t next_ms = kNever;    // when the next of the other scanned messages may expire
  };
  /// Finds expired messages, including unacked ones, starting at sequence number `from`. Stops
  /// after finding about `max_ranges` ranges. Skips blocks whose earliest expiry time is still in
  /// the future.
  Expired find_expired(Sequence from, const ExpiryState& expiry, std::int64_t now_ms,
                       std::size_t max_ranges) const;
  /// Makes find_expired() report expired messages in `range` again.
  void schedule_expiry_rescan(NumberRange range);

  /// Skips about `bytes` of messages, starting at sequence number `from`. Returns the first
  /// sequence number of the next block. If no block is left, returns the sequence number after the
  /// last message.
  Sequence block_after(Sequence from, std::uint64_t bytes) const;
  /// Returns the first sequence number of the block that contains `sequence`, or `sequence` itself
  /// if there is no such block.
  Sequence block_start(Sequence sequence) const;
  /// Drops the blocks that lie entirely within `range`. Returns the bytes freed.
  std::uint64_t evict(NumberRange range);

 private:
  struct Block {
    Sequence first;
    MessageBatchPtr batch;  // null once all messages are settled
    std::uint32_t begin = 0;
    std::uint32_t count = 0;
    std::uint32_t live = 0;  // number of unsettled messages
    /// A bitmap of the block's settled messages. Null until the first bit is set.
    std::unique_ptr<std::uint64_t[]> settled{};
    std::int64_t arrived_ms = 0;
    /// The earliest time at which a per-message TTL in this block expires. Set to 0 to force
    /// find_expired() to scan the block.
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
