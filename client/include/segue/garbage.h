#pragma once

#include <chrono>
#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "segue/result.h"
#include "segue/value.h"

namespace segue::client {

/// One segment of a queue: a data file and its index. A message is "valid" until it is settled
/// (permanently removed, for example by an ack). The space it occupied is then "garbage".
struct SegmentDescription {
  /// One of "active" (being appended to), "full" (waiting for a checkpoint), "sealed", "compacting"
  /// (being rewritten without garbage) or "merging" (being combined with its neighbours).
  std::string state;
  /// The inclusive range of sequence numbers that the segment covers.
  std::uint64_t first = 0;
  std::uint64_t last = 0;
  /// The number of times garbage collection has rewritten these messages.
  std::uint32_t generation = 0;
  /// The size on disk, and the size the segment would have without garbage.
  std::uint64_t bytes = 0;
  std::uint64_t valid_bytes = 0;
  std::uint32_t messages = 0;
  std::uint32_t valid = 0;
  /// The priority of the segment's messages. Each priority has its own segments.
  std::uint32_t priority = 0;
  /// No message in the segment expires before this time. Unset if none expires.
  std::optional<Timestamp> expires{};
};

/// The segments of a queue.
struct QueueSegments {
  std::string node;
  std::vector<SegmentDescription> segments;
  /// True if garbage collection is paused for this queue individually.
  bool paused = false;
  /// True while a manually requested collection (GarbageAction::kRun) is running for this queue.
  bool running = false;
};

/// The state of one node's garbage collector. Counters start at zero when the node starts.
struct GarbageDescription {
  std::string node;
  /// Set if the node refused the request or did not reply. The fields below are then unknown.
  std::optional<Error> error{};
  /// True if collection is paused for the entire node. See also `paused_queues`.
  bool paused = false;
  /// True while a manually requested collection (GarbageAction::kRun) is running.
  bool running = false;
  /// The garbage collector's backlog: the bytes of garbage in queues that hold more garbage than
  /// allowed. Updated whenever the collector examines a queue.
  std::uint64_t debt_bytes = 0;
  /// The number of queues that the garbage collector has yet to examine for reclaimable space.
  std::uint64_t waiting_queues = 0;
  /// The number of queues for which garbage collection was paused individually.
  std::uint64_t paused_queues = 0;
  /// Completed and failed segment rewrites (compactions and merges).
  std::uint64_t copies = 0;
  std::uint64_t failed_copies = 0;
  std::uint64_t copied_bytes = 0;
  /// Disk space freed by compacting and merging segments.
  std::uint64_t reclaimed_bytes = 0;
  /// Disk space freed by deleting segments whose messages had all been removed.
  std::uint64_t dropped_bytes = 0;
  /// Bytes that compactions and merges wrote during the last second.
  std::uint64_t bytes_per_second = 0;
  /// How long the node's event loop was blocked while swapping in a rewritten segment.
  std::chrono::microseconds last_pause{0};
  std::chrono::microseconds longest_pause{0};
  /// The rate limit of the scrubber, which verifies sealed segments in the background. 0 means off.
  std::uint64_t scrub_bytes_per_second = 0;
  std::uint64_t scrubbed_bytes = 0;
  /// The number of complete scrubber passes over all segments, and the time since the last one.
  std::uint64_t scrub_passes = 0;
  std::chrono::milliseconds last_scrub_ago{0};
  /// Damaged messages found by the scrubber.
  std::uint64_t scrub_found = 0;
};

enum class GarbageAction {
  kStatus,
  /// Compacts every segment with more than 10 % garbage, regardless of the configured thresholds.
  kRun,
  /// Stops compacting and merging until kResume or a node restart. Segments with no remaining
  /// messages are still deleted.
  kPause,
  kResume,
};

}  // namespace segue::client
