#pragma once

#include <cstddef>
#include <cstdint>
#include <vector>

#include "common/base/ids.h"
#include "storage/check/log_content.h"

namespace segue::storage {

/// The state of one message in a queue's segment files.
struct SegmentMessageState {
  Sequence sequence;
  bool intact = false;        // passes its checksums
  bool valid = false;         // not settled
  bool can_truncate = false;  // the segments can be truncated just before this message
};

/// The position at which a queue's segments end and WAL replay takes over.
struct TruncationPoint {
  std::size_t kept = 0;           // messages that stay in the segments
  std::uint64_t lost = 0;         // unsettled messages that are neither kept nor replayed
  std::uint64_t redelivered = 0;  // settled messages that replay will redeliver
};

/// Chooses where to truncate a queue's segments. `held` lists every message in those segments, and
/// must be sorted by sequence.
///
/// Replay skips every message up to the last one in the segments. Truncating too late therefore
/// loses messages that only the WAL has, and truncating too early loses those that only the
/// segments have. Minimizes lost messages first and redeliveries second. Ties go to the earliest
/// position.
TruncationPoint choose_truncation_point(const std::vector<SegmentMessageState>& held,
                                        const LogContent::Queue& in_log);

}  // namespace segue::storage
