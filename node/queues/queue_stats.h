#pragma once

#include <cstdint>
#include <optional>
#include <string_view>

#include "common/base/clock.h"

namespace segue::node {

/// Message counters of one lane since the node started. They are only reported, never acted on.
struct QueueStats {
  std::uint64_t enqueued = 0;  // includes messages recovered at startup
  std::uint64_t delivered = 0;
  std::uint64_t settled = 0;
};

/// The disk space that a lane with messages takes besides them: one block each for its directory,
/// its `queue_stat`, and the unused ends of its data and index files.
inline constexpr std::uint64_t kLaneFileBytes = 4 * 4096;

/// Sums over this node's queues in one virtual host.
struct QueueTotals {
  std::string_view vhost;
  /// The number of queues. Internal sub-queues for priorities and delays each count as one.
  std::uint64_t queues = 0;
  std::uint64_t ready = 0;  // excludes delayed messages
  std::uint64_t unacked = 0;
  /// The total size of message bodies, in memory and on disk. Not valid for queues whose definition
  /// has yet to arrive from the catalog.
  std::uint64_t body_bytes = 0;
  /// The other bytes that count towards max_bytes, as of QueueTable::measure_overhead().
  std::uint64_t overhead_bytes = 0;
  /// The memory of the stored positions of streams, which counts towards max_bytes too.
  std::uint64_t position_bytes = 0;
  std::uint64_t key_bytes = 0;  // the memory of the keys of last-value queues
  /// The part of `overhead_bytes` that is kLaneFileBytes for each lane with Lane::files_counted.
  std::uint64_t file_bytes = 0;
  std::optional<std::uint64_t> max_bytes{};  // the virtual host's limit, from the catalog
  /// The part of the virtual host's max_bytes that other nodes leave. Routers renew it regularly.
  std::uint64_t allowed_bytes = 0;
  TimePoint allowed_until{};

  bool is_full(TimePoint now) const {
    return now < allowed_until && body_bytes + overhead_bytes + position_bytes >= allowed_bytes;
  }
  /// Returns true if the lanes' files alone take at least `multiple` times max_bytes.
  bool files_fill_quota(std::uint64_t multiple = 1) const {
    return max_bytes && file_bytes / multiple >= *max_bytes;
  }
};

}  // namespace segue::node
