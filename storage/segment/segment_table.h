#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "common/base/ids.h"
#include "common/protocol/expiry.h"
#include "common/protocol/message_batch.h"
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
  std::uint32_t generation = 0;  // see SegmentName
  SegmentState state = SegmentState::kActive;
  std::uint64_t data_bytes = SegmentHeader::kSize;  // data file size, including header and footer
  std::uint64_t body_bytes = 0;
  std::uint64_t valid_body_bytes = 0;
  SegmentSequences sequences;
  SegmentValidity validity;
  SegmentSizes sizes;
  bool timed = false;  // the files carry arrival times
  SegmentExpiry expiry;
  SegmentExpiry expiry_before;  // the old `expiry`, while a scan recomputes it
  // The count and end offset of the messages already written. Later ones are still in flight.
  std::uint32_t written = 0;
  std::uint64_t written_end = SegmentHeader::kSize;
  // `changed` and the dirty range of ordinals track changes since the last checkpoint.
  bool changed = true;
  SegmentWork work = SegmentWork::kNone;  // a segment is never dropped while being copied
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
  /// Returns a lower bound on the next expiry time of a valid message, or kNever.
  std::int64_t expires_ms(const ExpiryRule& rule) const;
  /// Appends messages that are already on disk, given their index entries.
  void append_recovered(std::span<const IndexEntry> entries);
  /// Undoes all append_recovered() calls.
  void forget_messages();
  void mark_dirty(std::uint32_t first_ordinal, std::uint32_t end_ordinal);
  /// Returns the flags that changed since the last checkpoint.
  IndexFlags dirty_flags() const;
  std::size_t memory_bytes() const;
};

/// The messages of one SegmentStore::store() call that go to the same segment.
struct SegmentWrite {
  Sequence segment;
  std::uint32_t first_ordinal = 0;  // 0 means that the segment's files must be created
  std::uint64_t data_offset = 0;    // start of the first record
  std::uint64_t records_end = 0;    // end of the last record
  std::uint32_t messages = 0;
  std::vector<MessageRun> runs;
  bool timed = false;  // the segment's files carry arrival times
};

/// A snapshot of a sealed segment, taken when garbage collection starts copying its messages.
struct CopySource {
  SegmentName name;
  Sequence last;
  std::uint32_t messages = 0;
  std::uint64_t records_end = 0;
  std::vector<std::uint64_t> valid;  // bit i: message with ordinal i
  bool timed = false;
};

/// Describes one compaction, merge or split. The sources are adjacent sealed segments with at least
/// one valid message.
struct CopyPlan {
  std::shared_ptr<QueueFiles> queue;
  std::vector<CopySource> sources;
  std::string queue_name = {};
  /// The output's name: the first source's sequence, and a generation above that of every source.
  SegmentName to = {};
  /// If nonzero, the single source is split into data files of at most this size. A larger message
  /// gets a file of its own.
  std::uint64_t split_bytes = 0;
};

/// The end of a queue's stored messages, used as the target of rollback().
struct SegmentPosition {
  Sequence last;  // highest stored sequence, or 0 if there is none
  std::optional<Sequence> segment;
  SegmentState state = SegmentState::kActive;
  std::uint64_t data_bytes = 0;
};

/// Messages of one segment to be read.
struct SegmentLoad {
  SegmentName segment;
  std::vector<std::pair<std::uint32_t, std::uint32_t>> ranges;  // ordinals [first, end)
  std::uint64_t body_bytes = 0;
  std::uint32_t messages = 0;     // number of messages written to the segment's files
  std::uint64_t records_end = 0;  // end offset of the written messages
  Sequence last;                  // the highest sequence in `ranges`
};

/// One queue's segments, in order, and the validity of their messages. The table is authoritative
/// while the node runs; the files are updated later. Performs no I/O. Reactor thread only.
class SegmentTable {
 public:
  /// Appends messages and returns the writes to perform. Requires sequences above all stored ones.
  /// Starts a new segment when the active one would exceed `segment_bytes`.
  std::vector<SegmentWrite> append(const std::vector<MessageRun>& runs,
                                   std::uint64_t segment_bytes);
  SegmentPosition end() const;
  /// Undoes all appends after `position`. Returns the segments to delete.
  std::vector<SegmentName> rollback(const SegmentPosition& position);
  /// Records that a write returned by append() has completed.
  void set_written(Sequence segment, std::uint32_t messages, std::uint64_t records_end);

  /// Records that a checkpoint wrote the footer of a full segment.
  void set_sealed(SegmentName segment);
  /// Makes the next checkpoint sync the segment and write the settled state of the given messages
  /// to its index.
  void mark_changed(SegmentName segment, std::uint32_t first_ordinal, std::uint32_t end_ordinal);

  struct Settled {
    std::vector<SegmentName> gone;  // segments to delete, because they have no valid message
    std::uint64_t body_bytes = 0;   // total body size of the newly settled messages
  };
  /// Marks [first, last] as settled and drops segments that have no valid message left.
  Settled settle(Sequence first, Sequence last);
  /// Drops and returns the segments with no valid message, including the active one.
  std::vector<SegmentName> drop_empty();

  /// Closes the active segment, so that a checkpoint can seal it. Returns false if there is none.
  bool end_active();
  /// Pins the sealed segments [first, first + count) until install() or end_collecting(), and
  /// returns their snapshots.
  std::vector<CopySource> begin_collecting(std::size_t first, std::size_t count);
  /// Replaces `sources` with their compacted `copies`. Messages settled during the compaction stay
  /// settled. Returns, for each copy, the validity flags that must still be written to its index.
  std::vector<IndexFlags> install(std::vector<std::unique_ptr<Segment>> copies,
                                  const std::vector<CopySource>& sources);
  /// Returns the validity flag of every message in a segment, or none if the segment does not
  /// exist.
  IndexFlags all_flags(SegmentName name) const;
  void end_collecting(const std::vector<CopySource>& sources);
  /// Drops and returns the segments with no valid message, except the active one.
  std::vector<SegmentName> drop_consumed();

  /// Plans a read of about `max_bytes` of valid, written messages in [from, through], all from one
  /// segment. Returns nullopt if there are none.
  std::optional<SegmentLoad> plan_load(Sequence from, Sequence through,
                                       std::size_t max_bytes) const;
  // ---- expiry and delay scans (segment_expiry.cc)

  /// Returns true if any segment may hold expired messages.
  bool any_expired(const ExpiryScan& scan) const;
  /// Plans a scan of the first segment that may hold expired messages at or above scan.from. This
  /// can clear Segment::expiry, so the caller must pass the plan to finish_expiry() to recompute
  /// it.
  std::optional<ExpiryPlan> plan_expiry(const ExpiryScan& scan);
  /// Appends the expired messages that are still valid to `found` and advances its scanned_through.
  void finish_expiry(const ExpiryPlan& plan, const ExpiryFindings& findings, const ExpiryScan& scan,
                     ExpiredMessages& found);

  /// Like plan_expiry() and finish_expiry(), but for delayed messages due before scan.below.
  std::optional<ExpiryPlan> plan_due(const DueScan& scan);
  void finish_due(const ExpiryPlan& plan, const SegmentExpiry& left, const DueScan& scan,
                  FoundDue& found);

  /// Returns the first valid sequence at or above `from`.
  std::optional<Sequence> next_valid(Sequence from) const;
  /// Returns the first range of consecutive valid sequences in [from, through], within one segment.
  std::optional<NumberRange> valid_run(Sequence from, Sequence through) const;
  /// Returns the total body size of the valid messages in [first, last].
  std::uint64_t body_bytes(Sequence first, Sequence last) const;
  /// Calls `body(first, count)` for each range of consecutive valid sequences in [first, first +
  /// count), which must lie within one segment.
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

  /// Returns true if no message in `load` has been settled or moved since it was planned.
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
  Iterator next_expired(const ExpiryScan& scan) const;
  Iterator next_due(const DueScan& scan) const;
  /// Appends as many of the run's messages as fit in the segment, and returns their count.
  static std::uint32_t take(Segment& segment, const MessageRun& run, std::uint64_t segment_bytes);
  template <typename Predicate>
  std::vector<SegmentName> erase_if(Predicate gone);

  std::vector<std::unique_ptr<Segment>> segments_;  // by first sequence
  std::uint64_t settled_count_ = 0;
  std::uint64_t dropped_bytes_ = 0;
};

}  // namespace segue::storage
