#pragma once

#include <cstdint>
#include <vector>

#include "common/protocol/expiry.h"
#include "storage/segment/segment_format.h"

namespace segue::storage {

/// A lower bound on the earliest expiry time of a segment's unsettled messages. Scanning the entire
/// index makes the bound exact; settling messages does not raise it.
struct SegmentExpiry {
  std::int64_t arrival = kNever;  // earliest known arrival time
  std::int64_t own = kNever;      // earliest deadline from a per-message TTL
  bool unknown = false;           // some messages have no arrival time

  void add(std::int64_t arrived_ms, std::int64_t expiration_ms);
  void add(const SegmentExpiry& other);
  std::int64_t due(const ExpiryRule& rule) const;
};

/// The part of one segment to scan for expired messages, or for delayed messages that are due.
struct ExpiryPlan {
  SegmentName segment;
  bool timed = false;       // the index has arrival times
  std::uint32_t first = 0;  // scan the messages at positions [first, end)
  std::uint32_t end = 0;
  std::uint64_t records_end = 0;
  std::vector<std::uint64_t> valid;  // bit i is set if the segment's message i is unsettled
  SegmentExpiry before;              // the segment's earliest due time, saved by plan_due()

  bool is_valid(std::uint32_t ordinal) const {
    return (valid[ordinal / 64] >> (ordinal % 64) & 1) != 0;
  }
};

/// The result of an expiry scan of one segment.
struct ExpiryFindings {
  /// The expired messages, as ranges [first, end) of positions in the segment.
  std::vector<std::pair<std::uint32_t, std::uint32_t>> expired;
  SegmentExpiry remaining;        // earliest expiry among the unexpired, unsettled messages
  std::uint32_t scanned_end = 0;  // position of the first message that was not scanned
  std::uint64_t examined = 0;
};

}  // namespace segue::storage
