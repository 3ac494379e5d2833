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
  bool intact = false;        // true if the message passes its checksums
  bool valid = false;         // true if the message has not been settled yet
  bool can_truncate = false;  // true if repair may cut off the segments starting at this message
};

/// A position at which a repair can truncate a queue's segments. Includes how many messages that
/// would lose or redeliver. WAL replay later restores the truncated messages that the WAL still
/// has.
struct TruncationPoint {
  std::size_t kept = 0;           // number of messages that stay in the segments
  std::uint64_t lost = 0;         // number of unsettled messages that would be lost
  std::uint64_t redelivered = 0;  // number of settled messages that would be delivered again
};

/// Chooses where to truncate a queue's segments so that the fewest messages are lost. Ties go to
/// the fewest redeliveries, and then to the earliest position. `stored` must list every message in
/// the segments, sorted by sequence.
///
/// WAL replay restores only messages after the end of the segments. Truncating too late therefore
/// loses messages that only the WAL has. Truncating too early loses messages that only the segments
/// have.
TruncationPoint choose_truncation_point(const std::vector<SegmentMessageState>& stored,
                                        const LogContent::Queue& in_log);

}  // namespace segue::storage
