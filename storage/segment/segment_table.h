#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "common/base/ids.h"
#include "common/messages/expiry.h"
#include "common/messages/message_batch.h"
#include "storage/api/disk_data_center.h"
#include "storage/segment/segment_expiry.h"
#include "storage/segment/segment_files.h"
#include "storage/segment/segment_format.h"
#include "storage/segment/segment_index.h"
#include "storage/segment/segment_sequences.h"
#include "storage/segment/segment_sizes.h"
#include "storage/segment/segment_validity.h"

namespace segue::storage {

enum class SegmentState {
  kActive,  // the queue's newest segment, which accepts appends
  kFull,    // closed to appends; the next checkpoint writes its footer
  kSealed,  // has a footer, and can be compacted
};

/// The garbage collection step in progress on a segment.
enum class SegmentWork { kNone, kCompacting, kMerging };

/// A segment's in-memory metadata. A message's ordinal is its position in the segment. A message is
/// valid until it is settled; a flag in its index entry records that state on disk.
struct Segment {
  Sequence first;                // start of the segment's sequence range; ranges never overlap
  std::uint32_t generation = 0;  // 0 for a new segment; each compaction increases it
  SegmentState state = SegmentState::kActive;
  std::uint64_t data_bytes = SegmentHeader::kSize;  // data file size, including header and footer
  std::uint64_t body_bytes = 0;
  std::uint64_t valid_body_bytes = 0;
  SegmentSequences sequences;
  SegmentValidity validity;
  SegmentSizes sizes;
  bool timed = false;  // true if the segment's files store each message's arrival time
  SegmentExpiry expiry;
  // An expiry scan clears `expiry` and recomputes it. This field keeps the previous value for
  // expires_ms() until the scan finishes.
  SegmentExpiry expiry_before;
  // `written` counts the messages whose disk writes have completed. `written_end` is the offset in
  // the data file where those messages end.
  std::uint32_t written = 0;
  std::uint64_t written_end = SegmentHeader::kSize;
  // `changed` is set if the segment was modified since the last checkpoint. The next checkpoint
  // saves the settled state of the messages at positions [dirty_first, dirty_end).
  bool changed = true;
  // The compaction or merge that is reading this segment. The segment is not deleted until it ends.
  SegmentWork work = SegmentWork::kNone;
  std::uint32_t dirty_first = 0;
  std::uint32_t dirty_end = 0;

  std::uint32_t messages() const { return sequences.count(); }
  Sequence last() const { return sequences.last(); }
  SegmentName name() const { return {first, generation}; }
  /// Returns the number of messages at or below `sequence`.
  std::uint32_t end_ordinal(Sequence sequence) const {
    return sequence >= last() ? messages() : sequences.lower_bound(sequence.next());
  }
  bool collecting() const { return work != SegmentWork::kNone; }
  std::uint64_t disk_bytes() const {
    return data_bytes + IndexEntry::file_offset(messages(), timed);
  }
  /// Returns the earliest time at which an unsettled message may expire, or kNever. The actual
  /// expiry may be later.
  std::int64_t expires_ms(const ExpiryRule& rule) const;
  /// Appends messages that are already on disk, given their index entries.
  void append_recovered(std::span<const IndexEntry> entries);
  /// Undoes all append_recovered() calls.
  void forget_messages();
  void mark_dirty(std::uint32_t first_ordinal, std::uint32_t end_ordinal);
  /// Returns the index flags (settled or not) that the next checkpoint must write.
  IndexFlags dirty_flags() const;
  std::size_t memory_bytes() const;
};

/// The messages of one SegmentStore::store() call that go to the same segment.
struct SegmentWrite {
  Sequence segment;
  // The position within the segment of this write's first message. If it is 0, the write also
  // creates the segment's files.
  std::uint32_t first_ordinal = 0;
  std::uint64_t data_offset = 0;  // offset in the data file where the first record starts
  std::uint64_t records_end = 0;  // offset in the data file where the last record ends
  std::uint32_t messages = 0;
  std::vector<MessageRun> runs;
  bool timed = false;  // true if the segment's files store each message's arrival time
};

/// A snapshot of a sealed segment, taken when garbage collection starts copying its messages.
struct CopySource {
  SegmentName name;
  Sequence last;
  std::uint32_t messages = 0;
  std::uint64_t records_end = 0;
  std::vector<std::uint64_t> valid;  // bit i is set if the segment's message i is unsettled
  bool timed = false;
};

/// Describes one compaction, merge or split. `sources` must be adjacent sealed segments. Together
/// they must hold at least one unsettled message.
struct CopyPlan {
  std::shared_ptr<QueueFiles> queue;
  std::vector<CopySource> sources;
  std::string queue_name = {};
  /// The output segment's name. The output starts at the same sequence as the first source. Its
  /// generation (a version number in the file name) is higher than that of any source.
  SegmentName to = {};
  /// If nonzero, the plan splits one segment into data files of at most this size. A message that
  /// exceeds the size gets a file of its own.
  std::uint64_t split_bytes = 0;
};

/// Records where a queue's segments end, so that rollback() can undo later appends.
struct SegmentPosition {
  Sequence last;  // highest stored sequence, or 0 if there is none
  std::optional<Sequence> segment;
  SegmentState state = SegmentState::kActive;
  std::uint64_t data_bytes = 0;
};

/// Messages of one segment to be read.
struct SegmentLoad {
  SegmentName segment;
  std::vector<std::pair<std::uint32_t, std::uint32_t>> ranges;  // message positions [first, end)
  std::uint64_t body_bytes = 0;
  std::uint32_t messages = 0;     // number of messages written to the segment's files
  std::uint64_t records_end = 0;  // offset in the data file where the last written message ends
  Sequence last;                  // sequence number of the last message to read
  bool wants_more = false;        // true if the caller has asked for messages after `last`
};

/// Tracks one queue's segments, in order, and which of their messages are settled. The table is
/// authoritative while the node runs; the files are updated later. Performs no I/O. Reactor thread
/// only.
class SegmentTable {
 public:
  /// Assigns new messages to segments, and returns the disk writes that the caller must perform.
  /// Starts a new segment when the active one would exceed `segment_bytes`. Requires that the new
  /// messages have higher sequence numbers than all stored messages.
  std::vector<SegmentWrite> append(const std::vector<MessageRun>& runs,
                                   std::uint64_t segment_bytes);
  SegmentPosition end() const;
  /// Undoes all appends after `position`. Returns the segments to delete.
  std::vector<SegmentName> rollback(const SegmentPosition& position);
  /// Records that a write returned by append() has completed.
  void set_written(Sequence segment, std::uint32_t messages, std::uint64_t records_end);

  /// Records that a checkpoint wrote the footer of a full segment.
  void set_sealed(SegmentName segment);
  /// Makes the next checkpoint sync the segment's files. That checkpoint also updates the index
  /// file's settled flags for the messages at positions [first_ordinal, end_ordinal).
  void mark_changed(SegmentName segment, std::uint32_t first_ordinal, std::uint32_t end_ordinal);

  struct Settled {
    std::vector<SegmentName> gone;  // segments to delete, because they are fully settled
    std::uint64_t body_bytes = 0;   // total body size of the newly settled messages
  };
  /// Marks [first, last] as settled and drops the segments that become fully settled.
  Settled settle(Sequence first, Sequence last);
  /// Drops and returns the fully settled segments, including the one being appended to.
  std::vector<SegmentName> drop_empty();

  /// Closes the newest segment to appends, so that the next checkpoint writes its footer. Returns
  /// false if no segment was accepting appends.
  bool end_active();
  /// Returns snapshots of the sealed segments [first, first + count) for compaction. Protects the
  /// segments from deletion until install() or end_collecting().
  std::vector<CopySource> begin_collecting(std::size_t first, std::size_t count);
  /// Replaces `sources` with their compacted `copies`. Messages settled during the compaction stay
  /// settled, but the new index files do not record that yet. Returns the flags that the caller
  /// must write to those files.
  std::vector<IndexFlags> install(std::vector<std::unique_ptr<Segment>> copies,
                                  const std::vector<CopySource>& sources);
  /// Returns the settled state of every message in a segment, or an empty range if the segment does
  /// not exist.
  IndexFlags all_flags(SegmentName name) const;
  void end_collecting(const std::vector<CopySource>& sources);
  /// Drops and returns the fully settled segments, except the one being appended to.
  std::vector<SegmentName> drop_consumed();

  /// Chooses about `max_bytes` of messages to read from a single segment. Considers the sequence
  /// numbers [from, through]. Skips messages that are settled or not yet on disk. Returns nullopt
  /// if there is nothing to read.
  std::optional<SegmentLoad> plan_load(Sequence from, Sequence through,
                                       std::size_t max_bytes) const;
  // ---- expiry and delay scans (segment_expiry.cc)

  /// Returns true if any segment may hold expired messages.
  bool any_expired(const ExpiryScan& scan) const { return next_expiry_ms(scan) <= scan.now_ms; }
  /// Implements MessageStore::next_expiry_ms().
  std::int64_t next_expiry_ms(const ExpiryScan& scan) const;
  /// Plans a scan for expired messages, starting at sequence `scan.from`. The plan covers only the
  /// first segment that may hold any.
  ///
  /// The caller must call finish_expiry() afterwards. Planning may clear Segment::expiry, and
  /// finish_expiry() recomputes it.
  std::optional<ExpiryPlan> plan_expiry(const ExpiryScan& scan);
  /// Completes a scan planned by plan_expiry(). Adds the expired messages to `found`, except those
  /// settled in the meantime. Advances `found.scanned_through`.
  void finish_expiry(const ExpiryPlan& plan, const ExpiryFindings& findings, const ExpiryScan& scan,
                     ExpiredMessages& found);

  /// plan_due() plans a scan for delayed messages whose delivery time is in the range given by
  /// `scan`. finish_due() completes that scan and adds the messages to `found`.
  std::optional<ExpiryPlan> plan_due(const DueScan& scan);
  void finish_due(const ExpiryPlan& plan, const SegmentExpiry& left, const DueScan& scan,
                  FoundDue& found);

  /// Returns the sequence of the first unsettled message at or above `from`.
  std::optional<Sequence> next_valid(Sequence from) const;
  /// Returns the first range of consecutive unsettled sequences in [from, through], within one
  /// segment.
  std::optional<NumberRange> valid_run(Sequence from, Sequence through) const;
  /// Returns the total body size of the unsettled messages in [first, last].
  std::uint64_t body_bytes(Sequence first, Sequence last) const;
  /// Visits the unsettled messages in [first, first + count). Calls `body` with the start and
  /// length of each consecutive run. Requires that the whole range lies in one segment.
  template <typename Body>
  void for_valid(Sequence first, std::uint32_t count, Body body) const {
    const Segment* segment = find(first);
    if (segment == nullptr || segment->last() < first || count == 0) return;
    const std::uint32_t end = segment->end_ordinal(first.next(count - 1));
    for (std::uint32_t at =
             segment->validity.next_valid(segment->sequences.lower_bound(first), end);
         at < end; at = segment->validity.next_valid(at, end)) {
      const std::uint32_t run_end =
          segment->sequences.run_end(at, segment->validity.valid_end(at, end));
      body(segment->sequences.at(at), run_end - at);
      at = run_end;
    }
  }

  /// Returns true if no message in `load` has been settled, or moved by compaction, since
  /// plan_load().
  bool all_valid(const SegmentLoad& load) const;

  /// Returns the size of the fully settled segments dropped since the previous call.
  std::uint64_t take_dropped_bytes() { return std::exchange(dropped_bytes_, 0); }
  /// Returns the number of stored messages settled so far. The compactor uses it to detect idle
  /// consumers.
  std::uint64_t settled_count() const { return settled_count_; }
  bool empty() const { return segments_.empty(); }
  bool has(SegmentName segment) const;
  std::uint64_t messages() const;
  std::uint64_t body_bytes() const;
  std::uint64_t disk_bytes() const;
  /// See StoredQueue::overhead_bytes.
  std::uint64_t overhead_bytes() const;
  std::uint64_t total_messages() const;
  std::size_t memory_bytes() const;
  const std::vector<std::unique_ptr<Segment>>& segments() const { return segments_; }
  /// Adds a segment found by recovery. Call in sequence order.
  void add_recovered(std::unique_ptr<Segment> segment) { segments_.push_back(std::move(segment)); }

 private:
  using Iterator = std::vector<std::unique_ptr<Segment>>::const_iterator;

  /// Returns the last segment that starts at or below `sequence`, or null.
  Segment* find(Sequence sequence) const;
  Segment* find_exact(SegmentName segment) const;
  /// Returns the position of the first segment that can hold sequences at or above `sequence`.
  Iterator seek(Sequence sequence) const;
  Segment& begin_segment(Sequence first, bool timed);
  /// Returns the first segment to scan. Lowers `earliest_ms` to the expiry times of those before
  /// it.
  Iterator next_expired(const ExpiryScan& scan, std::int64_t& earliest_ms) const;
  Iterator next_due(const DueScan& scan) const;
  /// Appends as many messages from `run` as fit in the segment, and returns their count.
  static std::uint32_t take(Segment& segment, const MessageRun& run, std::uint64_t segment_bytes);
  template <typename Predicate>
  std::vector<SegmentName> erase_if(Predicate gone);

  std::vector<std::unique_ptr<Segment>> segments_;  // sorted by first sequence number
  std::uint64_t settled_count_ = 0;
  std::uint64_t dropped_bytes_ = 0;
};

}  // namespace segue::storage
