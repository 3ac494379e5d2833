#pragma once

// Decides how much the largest queues on a disk may still grow. See docs/design/flow-control.md.

#include <cstdint>
#include <map>

#include "common/base/ids.h"

namespace segue::node {

/// One measurement of a node's disk.
struct DiskUse {
  /// The space that is left above `free_disk_limit`, once all messages are in segment files.
  std::uint64_t room = 0;
  std::uint64_t free_disk_limit = 0;
  /// The bytes of each queue's unsettled messages.
  std::map<QueueId, std::uint64_t> queues;
  /// The total of further queues, which are too small to be backlogs.
  std::uint64_t other_bytes = 0;
};

/// A queue with less than this fraction of a disk's space for messages is never limited. That also
/// bounds the number of limited queues.
inline constexpr std::uint64_t kMaxBacklogs = 64;

struct BacklogLimit {
  std::uint64_t bytes = 0;
  /// How much the queue may still grow, which is 0 only if it is stopped.
  std::uint64_t allowance = UINT64_MAX;
  /// The size up to which the queue may grow. While it is stopped, the largest size that it had.
  std::uint64_t ceiling = UINT64_MAX;
  /// It may also grow while all queues together hold less than this, as when messages move to it.
  std::uint64_t total_ceiling = UINT64_MAX;

  bool is_stopped() const { return allowance == 0; }
};
using BacklogLimits = std::map<QueueId, BacklogLimit>;

/// Returns the limits of the large queues. `previous` is the result for the previous measurement.
///
/// A queue may grow until the room that is left is about a tenth of what the queues hold, where no
/// queue counts with more than this one's size. So the largest queue stops first, and one queue
/// alone gets at least ten elevenths of the space. A queue beyond that size is stopped only if it
/// goes on growing, and the total of all queues does too.
BacklogLimits limit_backlogs(const DiskUse& disk, const BacklogLimits& previous);

}  // namespace segue::node
