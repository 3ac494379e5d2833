#include "storage/gc/segment_gc_policy.h"

#include <algorithm>
#include <limits>

#include "storage/segment/segment_format.h"

namespace segue::storage {

namespace {

/// Maximum number of segments in one merge.
constexpr std::size_t kMaxMerged = 64;
/// A merge that reclaims little space must combine at least this many segments.
constexpr std::size_t kMinSmallMergeCount = 4;
/// Maximum number of bytes copied per byte reclaimed.
constexpr std::uint64_t kCopiedPerReclaimed = 2;

bool is_worthwhile(const GcStep& step) {
  return step.copied_bytes <= kCopiedPerReclaimed * step.reclaimed_bytes;
}

/// Returns true if `one` reclaims more per byte copied than `other`.
bool better(const GcStep& one, const GcStep& other) {
  return static_cast<double>(one.reclaimed_bytes) * static_cast<double>(other.copied_bytes + 1) >
         static_cast<double>(other.reclaimed_bytes) * static_cast<double>(one.copied_bytes + 1);
}

bool is_oversized(const SegmentUsage& segment, const GcThresholds& thresholds) {
  // A segment with a single message cannot be split.
  return segment.state == SegmentState::kSealed && segment.valid > 1 &&
         segment.data_bytes > thresholds.segment_bytes + SegmentFooter::kSize;
}

bool is_garbage(const SegmentUsage& segment, const GcThresholds& thresholds) {
  const bool large =
      segment.bytes > thresholds.min_bytes || segment.messages > thresholds.min_messages;
  return large && segment.valid_bytes * 100 < segment.bytes * thresholds.valid_percent;
}

bool is_mostly_garbage(const SegmentUsage& segment) {
  return segment.valid_bytes < segment.garbage();
}

class StepSelector {
 public:
  StepSelector(std::span<const SegmentUsage> segments, const GcThresholds& thresholds,
               std::uint64_t max_bytes)
      : segments_(segments), thresholds_(thresholds), max_bytes_(max_bytes) {}

  std::optional<GcStep> next(std::uint64_t credit) {
    for (std::size_t i = 0; i < segments_.size(); ++i) {
      if (!is_oversized(segments_[i], thresholds_)) continue;
      offer({GcStep::Kind::kSplit, i, 1, segments_[i].valid_bytes, segments_[i].garbage()});
      if (best_) return best_;
    }
    for (std::size_t i = 0; i < segments_.size(); ++i) {
      if (is_garbage(segments_[i], thresholds_)) offer_one(i);
      offer_merges(i, credit);
    }
    if (!best_ && exceeds_space_bound(segments_, thresholds_)) {
      for (std::size_t i = 0; i < segments_.size(); ++i) {
        if (is_mostly_garbage(segments_[i])) offer_one(i);
      }
    }
    if (best_) return best_;
    return smallest_ ? smallest_ : small_merge_;
  }

 private:
  void offer(const GcStep& step) {
    if (step.kind != GcStep::Kind::kSeal && step.copied_bytes > max_bytes_) {
      if (!smallest_ || step.copied_bytes < smallest_->copied_bytes) smallest_ = step;
    } else if (!best_ || better(step, *best_)) {
      best_ = step;
    }
  }

  void offer_one(std::size_t at) {
    const SegmentUsage& segment = segments_[at];
    // A full segment can be compacted only after a checkpoint has sealed it (written its footer).
    if (segment.state == SegmentState::kFull) return;
    // A sealed segment whose messages are all settled is deleted and needs no compaction.
    if (segment.state == SegmentState::kSealed && segment.valid == 0) return;
    const auto kind =
        segment.state == SegmentState::kActive ? GcStep::Kind::kSeal : GcStep::Kind::kCompact;
    offer({kind, at, 1, segment.valid_bytes, segment.garbage()});
  }

  void offer_merges(std::size_t first, std::uint64_t credit) {
    const std::uint64_t limit = thresholds_.segment_bytes / 100 * thresholds_.merge_percent;
    GcStep step{GcStep::Kind::kMerge, first, 0, 0, 0};
    std::uint64_t largest = 0;
    const std::size_t end = std::min(segments_.size(), first + kMaxMerged);
    for (std::size_t i = first; i < end; ++i) {
      const SegmentUsage& segment = segments_[i];
      const std::uint64_t range = segment.last.value - segments_[first].first.value;
      if (segment.state != SegmentState::kSealed || segment.valid == 0 ||
          step.copied_bytes + segment.valid_bytes > limit ||
          range > std::numeric_limits<std::uint32_t>::max()) {
        break;
      }
      ++step.count;
      step.copied_bytes += segment.valid_bytes;
      step.reclaimed_bytes += segment.garbage();
      largest = std::max(largest, segment.valid_bytes);
      if (step.count < 2) continue;
      if (is_worthwhile(step)) {
        offer(step);
      } else if (step.count >= kMinSmallMergeCount && largest <= step.copied_bytes / 2 &&
                 step.copied_bytes <= std::min(credit, max_bytes_) &&
                 (!small_merge_ || step.count > small_merge_->count)) {
        small_merge_ = step;
      }
    }
  }

  const std::span<const SegmentUsage> segments_;
  const GcThresholds& thresholds_;
  const std::uint64_t max_bytes_;
  std::optional<GcStep> best_;
  // The compaction that copies the fewest bytes. Used as a fallback if every candidate exceeds
  // max_bytes_.
  std::optional<GcStep> smallest_;
  std::optional<GcStep> small_merge_;
};

}  // namespace

SegmentUsage segment_usage(const Segment& segment) {
  SegmentUsage usage;
  usage.first = segment.first;
  usage.last = segment.last();
  usage.state = segment.state;
  usage.work = segment.work;
  usage.bytes = segment.disk_bytes();
  usage.data_bytes = segment.data_bytes;
  usage.messages = segment.messages();
  usage.valid = segment.validity.valid();
  if (usage.valid == 0) return usage;
  const std::uint64_t fixed =
      SegmentHeader::kSize + (segment.state == SegmentState::kSealed ? SegmentFooter::kSize : 0);
  // Estimate the overhead per record. If the segment stores arrival times, assume that every record
  // includes one.
  const std::uint64_t head = MessageRecord::size(segment.timed);
  const std::uint64_t records =
      std::min(head * usage.messages, segment.data_bytes - fixed - segment.body_bytes);
  // Use the average message header size, because individual sizes are not tracked.
  const std::uint64_t headers = segment.data_bytes - fixed - records - segment.body_bytes;
  usage.valid_bytes = fixed + IndexEntry::file_offset(usage.valid, segment.timed) +
                      records * usage.valid / usage.messages +
                      headers * usage.valid / usage.messages + segment.valid_body_bytes;
  return usage;
}

bool exceeds_space_bound(std::span<const SegmentUsage> segments, const GcThresholds& thresholds) {
  std::uint64_t bytes = 0;
  std::uint64_t valid = 0;
  for (const SegmentUsage& segment : segments) {
    bytes += segment.bytes;
    valid += segment.valid_bytes;
  }
  return bytes > 2 * valid + thresholds.slack_bytes;
}

bool nears_space_bound(std::span<const SegmentUsage> segments, const GcThresholds& thresholds) {
  std::uint64_t scattered = 0;
  std::uint64_t valid = 0;
  for (const SegmentUsage& segment : segments) {
    if (&segment != &segments.front()) scattered += segment.garbage();
    valid += segment.valid_bytes;
  }
  return scattered > valid / 2 + thresholds.slack_bytes;
}

std::uint64_t arrears_bytes(std::span<const SegmentUsage> segments,
                            const GcThresholds& thresholds) {
  const bool beyond = exceeds_space_bound(segments, thresholds);
  std::uint64_t bytes = 0;
  for (const SegmentUsage& segment : segments) {
    if (&segment == &segments.front() || !is_mostly_garbage(segment)) continue;
    if (beyond || is_garbage(segment, thresholds)) bytes += segment.garbage();
  }
  return bytes - std::min(bytes, thresholds.slack_bytes);
}

bool has_oversized(std::span<const SegmentUsage> segments, const GcThresholds& thresholds) {
  return std::any_of(segments.begin(), segments.end(), [&](const SegmentUsage& segment) {
    return is_oversized(segment, thresholds);
  });
}

std::optional<GcStep> next_gc_step(std::span<const SegmentUsage> segments,
                                   const GcThresholds& thresholds, std::uint64_t credit,
                                   std::uint64_t max_bytes) {
  return StepSelector(segments, thresholds, max_bytes).next(credit);
}

bool waits_for_checkpoint(std::span<const SegmentUsage> segments, const GcThresholds& thresholds) {
  const bool beyond = exceeds_space_bound(segments, thresholds);
  return std::any_of(segments.begin(), segments.end(), [&](const SegmentUsage& segment) {
    return segment.state == SegmentState::kFull && segment.valid > 0 &&
           (is_garbage(segment, thresholds) || (beyond && is_mostly_garbage(segment)));
  });
}

}  // namespace segue::storage
