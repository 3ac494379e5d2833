#pragma once

#include <algorithm>
#include <cstdint>
#include <optional>
#include <span>
#include <vector>

#include "common/base/ids.h"
#include "common/base/range_set.h"
#include "common/messages/message_batch.h"
#include "node/queues/messages/arrival_times.h"
#include "node/queues/messages/expiry_state.h"
#include "node/queues/messages/lazy.h"
#include "node/queues/messages/message_blocks.h"
#include "storage/api/message_store.h"

namespace segue::node {

/// Is higher than the sequence number of any message.
inline constexpr Sequence kNoSequence{UINT64_MAX};

/// Tracks where a lane's unsettled messages are: in memory, on disk, or both. A long queue keeps
/// only its head and its newest messages in memory. The messages in between, the gap, are only on
/// disk.
///
///     1 ........... cursor ............ gap_begin ~~~~~~~~~~~~ gap_end ......... end
///       delivered          read ahead             only on disk         in memory
///
/// The cursor, kept by LaneMessages, is the next sequence to deliver. A message is "stored" once
/// its disk write is submitted, and "written" once that write completes.
///
/// Invariant: written_through <= stored_through <= committed_through < end. Reactor thread only.
class MessageWindow {
 public:
  /// Returns one past the sequence number of the newest message.
  Sequence end() const { return end_; }
  Sequence applied_through() const { return Sequence{end_.value - 1}; }
  /// Returns the last sequence number that the committed log has used. Only UnloggedMessages adds
  /// later ones, which must not be stored.
  Sequence committed_through() const {
    return Sequence{std::min(end_, uncommitted_from_).value - 1};
  }
  /// Makes the next appended messages uncommitted.
  void begin_uncommitted() { uncommitted_from_ = std::min(uncommitted_from_, end_); }
  void commit_through(Sequence last) {
    uncommitted_from_ = last.next() < end_ ? last.next() : kNoSequence;
  }
  /// Lets the log reuse the uncommitted sequence numbers. Requires that their messages are settled.
  void release_uncommitted();
  /// Returns the messages that are in memory.
  const MessageBlocks& messages() const { return *messages_; }
  MessageBlocks& edit_messages() { return messages_.edit(); }

  struct Appended {
    std::uint64_t count = 0;
    std::uint64_t body_bytes = 0;
  };
  /// Appends messages from `batch` and numbers them from `first`. `positions` selects the messages;
  /// an empty span selects all. Skips messages numbered below end(), because WAL replay can repeat
  /// messages that the queue already has.
  Appended append(Sequence first, const MessageBatchPtr& batch,
                  std::span<const std::uint32_t> positions, std::int64_t arrived_ms);
  /// Deletes `range` from memory and disk. Returns the body bytes deleted.
  std::uint64_t settle(QueueId lane, NumberRange range, storage::MessageStore& disk);
  /// Ensures during recovery that new messages are numbered from `end` or higher.
  void restore_end(Sequence end) { end_ = std::max(end_, end); }
  /// Records during recovery that the segment files hold the messages up to `last`.
  void restore_stored(Sequence last);
  /// Forgets all messages. Numbering continues at `end`.
  void clear(Sequence end);

  // ---- Lookup

  /// Returns consecutive messages starting at `range.first`, if that message is in memory.
  std::optional<MessageRun> find_in_memory(NumberRange range) const;
  /// Returns the sequence range of the first run of unsettled messages at or after `from`. Searches
  /// both memory and disk.
  std::optional<NumberRange> first_range(QueueId lane, Sequence from,
                                         const storage::MessageStore& disk) const;
  /// Appends about `max_bytes` of in-memory messages to `runs`, starting after sequence number
  /// `after`. Skips messages that are only on disk. Returns the last sequence number examined.
  Sequence collect(Sequence after, std::uint64_t max_bytes, std::vector<MessageRun>& runs) const;
  /// Returns the body bytes of the unsettled messages in `range`, wherever they are.
  std::uint64_t body_bytes(QueueId lane, NumberRange range,
                           const storage::MessageStore& disk) const;
  /// Returns when an unsettled message arrived, or nullopt if its checkpoint lacks the
  /// time. The time is exact for a message that never left memory; otherwise see ArrivalTimes.
  std::optional<std::int64_t> arrival_ms(Sequence sequence) const;
  /// Frees the arrival times of stored messages. Call when all messages are settled.
  void forget_arrivals() { arrivals_ = {}; }
  /// Saves the arrival times, including those of the messages that the checkpoint will store.
  void save_arrivals(v1::QueueState& state) const;
  void restore_arrivals(const v1::QueueState& state) { arrivals_.edit().restore(state); }

  // ---- Reading ahead

  bool has_gap() const { return gap_begin_ < gap_end_; }
  Sequence gap_begin() const { return gap_begin_; }
  Sequence gap_end() const { return gap_end_; }
  /// Evicts the written messages, and records that those from `first` on are only on disk.
  void open_gap(Sequence first);
  /// Records that the messages that are only on disk now start at sequence number `begin`. If none
  /// are left, has_gap() becomes false.
  void shrink_gap(Sequence begin);
  /// Adds messages that were loaded from the start of the disk-only range. Requires has_gap().
  void fill_gap(const storage::LoadedMessages& loaded);
  /// Returns roughly how many body bytes can be delivered from memory before a disk read is needed.
  std::uint64_t read_ahead_bytes() const { return read_ahead_bytes_; }
  void consume_read_ahead(std::uint64_t bytes) {
    read_ahead_bytes_ -= std::min(read_ahead_bytes_, bytes);
  }
  void reset_read_ahead() { read_ahead_bytes_ = 0; }
  bool loading() const { return loading_; }
  void set_loading(bool loading) { loading_ = loading; }

  // ---- Storing and evicting

  /// Returns the next messages to write to disk, about `max_bytes` in total. If there are any, the
  /// caller must write them and call finish_store() before asking for more.
  std::vector<MessageRun> begin_store(std::uint64_t max_bytes, const ExpiryState& expiry);
  /// Ends the write that begin_store() started. If `written` is false, the next begin_store()
  /// returns the same messages again.
  void finish_store(bool written);
  bool storing() const { return storing_; }
  bool has_unstored() const { return messages_->highest() > stored_through_; }
  std::uint64_t count_unstored() const { return messages_->count_messages(stored_through_); }
  std::uint64_t unstored_bytes() const { return unstored_bytes_; }
  /// Computes unstored_bytes() from the messages. Visits all unstored blocks.
  std::uint64_t count_unstored_bytes() const {
    return messages_->body_bytes(stored_through_, applied_through());
  }
  std::uint64_t unstored_overhead() const { return messages_->overhead_bytes(stored_through_); }
  bool has_ever_stored() const { return stored_through_ > Sequence{0}; }
  /// Returns the last sequence number covered by a completed disk write. Every unsettled message up
  /// to it can be loaded from disk.
  Sequence written_through() const { return written_through_; }
  /// Returns true if every unsettled message up to `through` can be loaded from disk.
  bool is_written(Sequence through) const;
  /// Frees the memory of undelivered messages that are already on disk. Keeps the first `keep`
  /// bytes from `cursor`, the next message to deliver. Returns the bytes freed.
  std::uint64_t evict_after(Sequence cursor, std::uint64_t keep);
  /// Frees messages that are already on disk and precede `cursor`, the next sequence to deliver.
  /// Returns the bytes freed.
  std::uint64_t evict_before(Sequence cursor);
  void release_if_idle() {
    if (!loading_ && !storing_) messages_.release_if_empty();
  }
  bool has_memory() const { return messages_.allocated(); }

 private:
  Lazy<MessageBlocks> messages_;
  Lazy<ArrivalTimes> arrivals_;
  Sequence end_{1};
  Sequence uncommitted_from_ = kNoSequence;
  Sequence gap_begin_{0};
  Sequence gap_end_{0};
  /// The highest sequence number submitted for writing to disk. The write may still be in progress.
  Sequence stored_through_{0};
  Sequence written_through_{0};
  std::uint64_t unstored_bytes_ = 0;
  std::uint64_t read_ahead_bytes_ = 0;
  bool loading_ = false;
  bool storing_ = false;
};

}  // namespace segue::node
