#pragma once

#include <cstdint>
#include <span>
#include <unordered_map>

#include "common/base/ids.h"
#include "storage/gc/segment_gc_policy.h"

namespace segue::storage {

/// Tracks how far garbage collection is behind, over all queues of a node. Not thread-safe.
///
/// The urgency depends on the queues' arrears_bytes(). Arrears that only shrink are not urgent,
/// however large they are. See docs/design/garbage-collection.md.
class GcDebt {
 public:
  explicit GcDebt(std::uint64_t segment_bytes) : segment_bytes_(segment_bytes) {}

  /// Records the current sizes of the queue's segments.
  void update(QueueId queue, std::span<const SegmentUsage> segments,
              const GcThresholds& thresholds);
  void forget(QueueId queue);

  /// Returns the garbage of the queues that are over their space bound.
  std::uint64_t bytes() const { return total_.debt; }
  std::uint64_t bytes_of(QueueId queue) const;
  /// Returns 1 or more if the arrears have grown by half of the valid bytes and by a segment, or if
  /// the debt is as large as the disk's `free_bytes`.
  double pressure(std::uint64_t free_bytes) const;
  /// Returns true if the arrears have grown that far because of publishes. Acknowledgements alone
  /// also raise the arrears, but they do not make the files grow.
  bool is_outpaced() const;

 private:
  /// All in bytes. A growth is measured from the lowest value since the queue has had arrears.
  struct Sizes {
    std::uint64_t debt = 0;
    std::uint64_t valid = 0;
    std::uint64_t arrears = 0;
    std::uint64_t arrears_growth = 0;
    std::uint64_t files = 0;
    std::uint64_t files_growth = 0;
  };

  double growth() const;

  const std::uint64_t segment_bytes_;
  std::unordered_map<QueueId, Sizes> queues_;  // only those with debt or arrears
  Sizes total_;                                // without `arrears` and `files`
};

}  // namespace segue::storage
