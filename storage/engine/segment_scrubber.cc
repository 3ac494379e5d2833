#include "storage/engine/segment_scrubber.h"

#include <algorithm>
#include <string_view>
#include <utility>
#include <vector>

#include "storage/io/uncached_file.h"
#include "storage/segment/segment_scanner.h"

namespace segue::storage {

namespace {

constexpr int kMaxScrubQueuesPerPoll = 64;
constexpr std::uint32_t kMaxScrubMessagesPerSlice = 4096;

}  // namespace

/// The verification of one segment. Owned by the background thread during step(), and by the
/// reactor otherwise.
class SegmentScrubber::Scan {
 public:
  Scan(SegmentContext& context, SegmentWorker& worker, ScrubSegment segment)
      : context_(context), worker_(worker), segment_(std::move(segment)) {}

  /// Verifies the segment's next messages, about ScrubPolicy::kSliceBytes of them.
  void step() {
    bytes_ = 0;
    const std::uint64_t known = worker_.quarantine.found();
    status_ = verify();
    if (!status_.is_ok()) {
      done_ = true;
      // A segment that was deleted in the meantime is not an error.
      if (status_.code() != Code::kNotFound) {
        context_.log.warn(
            "segment_not_verified",
            {{"path", segment_.queue->data_path(segment_.name)}, {"reason", status_}});
      }
    }
    found_ = worker_.quarantine.found() - known;
  }

  bool done() const { return done_; }
  const Status& status() const { return status_; }
  std::uint64_t bytes() const { return bytes_; }
  std::uint64_t found() const { return found_; }
  bool on_index_rebuilt() const { return index_rebuilt_; }
  const ScrubSegment& segment() const { return segment_; }

 private:
  Status verify() {
    SEGUE_ASSIGN_OR_RETURN(opened, worker_.files.open(*segment_.queue, segment_.name));
    if (data_ == nullptr) {
      SEGUE_ASSIGN_OR_RETURN(
          data, open_to_check(context_.files, segment_.queue->data_path(segment_.name)));
      data_ = std::move(data);
      scanner_ =
          std::make_unique<SegmentScanner>(*data_, segment_.records_end + SegmentFooter::kSize);
      SEGUE_RETURN_IF_ERROR(verify_header());
    }
    // Read one extra entry, because its offset marks the end of the preceding record.
    const std::uint32_t count =
        std::min(kMaxScrubMessagesPerSlice + 1, segment_.messages - ordinal_);
    SEGUE_ASSIGN_OR_RETURN(
        entries, worker_.reader.entries(*segment_.queue, *opened,
                                        {segment_.name, segment_.messages, segment_.records_end},
                                        ordinal_, count, index_rebuilt_));
    std::vector<QuarantineRecord> damaged;
    const std::uint32_t first = ordinal_;
    const std::uint32_t end = first + std::min(kMaxScrubMessagesPerSlice, count);
    for (; ordinal_ < end && bytes_ < ScrubPolicy::kSliceBytes; ++ordinal_) {
      if ((segment_.valid[ordinal_ / 64] >> (ordinal_ % 64) & 1) == 0) continue;
      const std::size_t i = ordinal_ - first;
      const std::uint64_t record_end =
          i + 1 < entries.size() ? entries[i + 1].data_offset : segment_.records_end;
      SEGUE_RETURN_IF_ERROR(verify(entries[i], record_end, damaged));
    }
    if (!damaged.empty()) worker_.quarantine.set_aside(damaged);
    done_ = ordinal_ == segment_.messages;
    return done_ ? verify_footer() : Status();
  }

  /// Checks the segment header and logs any damage. A damaged header loses no messages, because the
  /// checkpoint also records the segment's queue and first sequence number.
  Status verify_header() {
    SEGUE_ASSIGN_OR_RETURN(bytes, scanner_->bytes(0, SegmentHeader::kSize));
    bytes_ += bytes.size();
    const auto header = SegmentHeader::decode(bytes);
    const bool same = header.is_ok() && header->queue == segment_.queue->id &&
                      header->first == segment_.name.first;
    if (!same) log_damage("header", 0);
    return {};
  }

  Status verify_footer() {
    SEGUE_ASSIGN_OR_RETURN(bytes, scanner_->bytes(segment_.records_end, SegmentFooter::kSize));
    bytes_ += bytes.size();
    const auto footer = SegmentFooter::decode(bytes);
    const bool same = footer.is_ok() && footer->queue == segment_.queue->id &&
                      footer->first == segment_.name.first &&
                      footer->messages == segment_.messages &&
                      footer->records_end == segment_.records_end;
    if (!same) log_damage("footer", segment_.records_end);
    return {};
  }

  void log_damage(const char* part, std::uint64_t offset) const {
    context_.log.error("segment_damaged", {{"queue", segment_.queue_name},
                                           {"queue_id", segment_.queue->id},
                                           {"path", segment_.queue->data_path(segment_.name)},
                                           {"offset", offset},
                                           {"part", part},
                                           {"lost", "no message"}});
  }

  Status verify(const IndexEntry& entry, std::uint64_t end,
                std::vector<QuarantineRecord>& damaged) {
    const QueueId queue = segment_.queue->id;
    if (end <= entry.data_offset) {
      return Status(Code::kCorruption, "an index entry points beyond the end of the data");
    }
    const auto size = static_cast<std::size_t>(end - entry.data_offset);
    SEGUE_ASSIGN_OR_RETURN(bytes, scanner_->bytes(entry.data_offset, size));
    bytes_ += size;
    const Sequence sequence = segment_.name.first.next(entry.sequence_offset);
    const auto record = MessageRecord::decode(bytes, queue);
    const bool intact =
        record && record->sequence == sequence && record->body_bytes == entry.body_bytes &&
        record->record_bytes() <= bytes.size() &&
        MessageRecord::checksum_payload(record->payload(bytes), queue) == record->payload_checksum;
    if (!intact) {
      damaged.push_back({segment_.queue->shard, queue, segment_.queue_name, sequence,
                         worker_.quarantine.relative_path(segment_.queue->data_path(segment_.name)),
                         entry.data_offset, std::string(bytes)});
    }
    return {};
  }

  SegmentContext& context_;
  SegmentWorker& worker_;
  const ScrubSegment segment_;
  Status status_;
  std::unique_ptr<File> data_;
  std::unique_ptr<SegmentScanner> scanner_;
  std::uint32_t ordinal_ = 0;  // position in the segment of the next message to verify
  std::uint64_t bytes_ = 0;    // bytes read by the last step
  std::uint64_t found_ = 0;
  bool index_rebuilt_ = false;
  bool done_ = false;
};

SegmentScrubber::SegmentScrubber(SegmentContext& context, BackgroundExecutor& executor,
                                 SegmentStore& store, const ScrubOptions& options)
    : context_(context), executor_(executor), store_(store), policy_(options) {}

SegmentScrubber::~SegmentScrubber() = default;

void SegmentScrubber::poll(TimePoint now) {
  if (stopped_ || running_) return;
  // A later copy of the shard may reuse the file names of a queue that is gone.
  if (scan_ != nullptr && store_.table(scan_->segment().queue->id) == nullptr) scan_.reset();
  if (!policy_.may_read(now)) return;
  if (scan_ == nullptr && !select_segment(now)) return;
  begin_slice();
}

bool SegmentScrubber::select_segment(TimePoint now) {
  for (int i = 0; i < kMaxScrubQueuesPerPoll; ++i) {
    if (after_) {
      if (auto segment = store_.next_sealed(queue_.queue, *after_)) {
        after_ = segment->name.first;
        scan_ = std::make_shared<Scan>(context_, store_.worker(), std::move(*segment));
        return true;
      }
      after_.reset();
    }
    const auto next = store_.next_queue(queue_);
    if (!next) {
      queue_ = {};
      policy_.pass_ended(now);
      return false;
    }
    queue_ = *next;
    after_ = Sequence{0};
  }
  return false;
}

void SegmentScrubber::begin_slice() {
  running_ = true;
  executor_.post_idle({[scan = scan_] {
                         scan->step();
                         return Step::kDone;
                       },
                       [this] {
                         running_ = false;
                         policy_.read(scan_->bytes());
                         policy_.found(scan_->found());
                         const ScrubSegment& segment = scan_->segment();
                         if (scan_->on_index_rebuilt()) {
                           store_.on_index_rebuilt(segment.queue, segment.name);
                         }
                         store_.report_failure(segment.queue, segment.name, scan_->status());
                         if (scan_->done()) scan_.reset();
                       }});
}

}  // namespace segue::storage
