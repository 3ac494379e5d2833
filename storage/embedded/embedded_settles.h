#pragma once

#include <cstdint>
#include <map>
#include <vector>

#include "common/base/range_set.h"
#include "storage/embedded/embedded_record.h"

namespace segue::storage {

/// Tracks which messages are settled, and which settlements are not yet in the WAL. Memory use
/// grows with the number of unacked messages, not with the queue length. Performs no I/O.
class EmbeddedSettles {
 public:
  /// Returns the sequence number of the first unsettled message.
  std::uint64_t head() const { return head_; }
  /// Counts the settled messages after head().
  std::uint64_t count_above_head() const { return above_.count(); }
  bool is_settled(std::uint64_t number) const { return number < head_ || above_.contains(number); }
  /// Returns true if every message in [first, end) is settled.
  bool all_settled(std::uint64_t first, std::uint64_t end) const;
  /// Returns true if any message in [first, end) is settled.
  bool any_settled(std::uint64_t first, std::uint64_t end) const;
  /// Counts the settled messages in [first, end).
  std::uint64_t count_settled(std::uint64_t first, std::uint64_t end) const;
  /// Returns the first settled message at or after `number`, or the maximum uint64 if none is.
  std::uint64_t next_settled(std::uint64_t number) const;
  /// Returns the settled ranges after head().
  std::vector<NumberRange> ranges() const;

  // ---- recovery

  /// These functions restore settlements during recovery. The settlements are already on disk, so
  /// take_unlogged() does not return them.
  void recover_head(std::uint64_t head);
  void recover(NumberRange range);
  /// Returns the highest settled sequence number plus one.
  std::uint64_t end() const { return above_.empty() ? head_ : above_.highest() + 1; }

  // ---- normal operation

  /// Starts tracking `block`, a batch of messages stored together, so that it can be deleted once
  /// they are all settled. Call once per block, before settling any of its messages.
  void open_block(const EmbeddedBlock& block);
  /// Returns the block that contains message `number`, or null if that block was not passed to
  /// open_block() or is fully settled.
  const EmbeddedBlock* block_of(std::uint64_t number) const;
  /// Settles messages [first, end), whose blocks must have been passed to open_block(). Ignores
  /// messages already settled.
  void settle(std::uint64_t first, std::uint64_t end);
  /// Settles messages [first, end) that were deleted or are unreadable. Also marks their blocks as
  /// fully settled. Unlike settle(), does not require open_block().
  void settle_missing(std::uint64_t first, std::uint64_t end);
  /// Settles every message before `end`, including messages that were never polled.
  void clear(std::uint64_t end);

  /// Returns the settlements made since the previous call.
  SettleRecord take_unlogged();
  /// Undoes take_unlogged() after a failed WAL append.
  void put_back(const SettleRecord& unlogged);
  bool has_unlogged() const { return !new_messages_.empty() || !new_blocks_.empty(); }

 private:
  struct Open {
    EmbeddedBlock block;
    std::uint64_t unsettled = 0;
  };

  /// Marks [first, end) as settled and advances `head_` if possible.
  void add(std::uint64_t first, std::uint64_t end);
  void note(std::uint64_t first, std::uint64_t end);

  std::uint64_t head_ = 1;
  RangeSet above_;  // settled messages after `head_`
  /// The blocks that still have unsettled messages, keyed by their first sequence number.
  std::map<std::uint64_t, Open> open_;
  RangeSet new_messages_;
  RangeSet new_blocks_;
};

}  // namespace segue::storage
