#pragma once

#include <cstdint>
#include <limits>
#include <optional>
#include <span>

#include "storage/api/gc_options.h"
#include "storage/segment/segment_table.h"

namespace segue::storage {

/// The figures that decide whether a segment is compacted. Byte counts include record and index
/// overhead.
struct SegmentUsage {
  Sequence first;
  Sequence last;
  SegmentState state = SegmentState::kSealed;
  SegmentWork work = SegmentWork::kNone;
  std::uint64_t bytes = 0;        // size of the data and index files
  std::uint64_t valid_bytes = 0;  // size that a compacted copy would have
  std::uint32_t messages = 0;
  std::uint32_t valid = 0;
  std::uint64_t data_bytes = 0;  // size of the data file alone

  std::uint64_t garbage() const { return bytes > valid_bytes ? bytes - valid_bytes : 0; }
};

/// Estimates how much of the segment's disk space its unsettled messages need.
SegmentUsage segment_usage(const Segment& segment);

/// Returns true if a queue's segments use too much disk space: more than twice their compacted size
/// plus `slack_bytes`.
bool exceeds_space_bound(std::span<const SegmentUsage> segments, const GcThresholds& thresholds);
/// Returns true if the garbage exceeds half of the valid bytes, plus `slack_bytes`. Ignores the
/// first segment, which is the only one with garbage if messages are settled in order.
bool nears_space_bound(std::span<const SegmentUsage> segments, const GcThresholds& thresholds);

/// Returns the garbage that GC has yet to collect, less the slack. Only segments that are mostly
/// garbage count. The first segment does not, because consumers normally empty it.
std::uint64_t arrears_bytes(std::span<const SegmentUsage> segments, const GcThresholds& thresholds);

/// Returns true if a sealed segment is larger than `segment_bytes` and can be split.
bool has_oversized(std::span<const SegmentUsage> segments, const GcThresholds& thresholds);

struct GcStep {
  enum class Kind {
    kSeal,     // close the segment being appended to, so that it can be compacted
    kCompact,  // copy the unsettled messages of one sealed segment
    kMerge,    // copy the unsettled messages of adjacent sealed segments into one
    kSplit,    // copy a sealed segment larger than `segment_bytes` into several
  };
  Kind kind = Kind::kCompact;
  std::size_t first = 0;  // index of the first source segment
  std::size_t count = 1;
  std::uint64_t copied_bytes = 0;
  std::uint64_t reclaimed_bytes = 0;

  bool operator==(const GcStep&) const = default;
};

/// Chooses the next garbage collection step for one queue. Returns nullopt if no step is
/// worthwhile. `segments` must be sorted by sequence number.
///
/// Oversized segments are split first, so that later steps copy at most `segment_bytes`. After
/// that, the step that frees the most bytes per byte copied is chosen.
///
/// Prefers steps that copy at most `max_bytes`. If there is none, returns the smallest step, which
/// is the most likely to fit on a nearly full disk.
///
/// Small segments may be merged even if that frees little space. To limit write amplification, such
/// a merge copies at most `credit` bytes. Pass 2 * (bytes freed so far) - (bytes copied so far).
///
/// Once no step remains and no segment is waiting for a checkpoint, exceeds_space_bound() returns
/// false.
std::optional<GcStep> next_gc_step(
    std::span<const SegmentUsage> segments, const GcThresholds& thresholds, std::uint64_t credit,
    std::uint64_t max_bytes = std::numeric_limits<std::uint64_t>::max());

/// Returns true if a full segment is worth compacting, but a checkpoint must first seal it (write
/// its footer).
bool waits_for_checkpoint(std::span<const SegmentUsage> segments, const GcThresholds& thresholds);

}  // namespace segue::storage
