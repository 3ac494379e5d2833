#pragma once

#include <cstdint>
#include <optional>

#include "common/base/clock.h"

namespace segue::storage {

/// Decides when a segment has enough garbage (settled messages) to be compacted. Compaction copies
/// the valid (unsettled) messages to a new segment. Sizes are on-disk sizes.
struct GcThresholds {
  std::uint64_t segment_bytes = 64ull << 20;  // max segment size, also for compaction output
  /// A segment that exceeds `min_bytes` or `min_messages` is large enough to be compacted alone,
  /// without merging it with its neighbors.
  std::uint64_t min_bytes = 4ull << 20;
  std::uint32_t min_messages = 2000;
  std::uint32_t valid_percent = 50;        // compact when less than this share is unsettled
  std::uint32_t merge_percent = 75;        // max size of a merged segment, in % of segment_bytes
  std::uint64_t slack_bytes = 4ull << 20;  // garbage tolerated per queue
};

/// Per-queue overrides of the node's GcThresholds.
struct GcOverrides {
  std::optional<std::uint64_t> min_bytes;  // also overrides slack_bytes
  std::optional<std::uint32_t> min_messages;
  std::optional<std::uint32_t> valid_percent;
  /// A queue keeps a separate set of segments for each priority and for its delayed messages. This
  /// is the number of such sets; min_bytes and slack_bytes are divided among them.
  std::uint32_t shared_by = 1;

  bool empty() const { return !min_bytes && !min_messages && !valid_percent && shared_by == 1; }
};

struct GcOptions {
  GcThresholds thresholds;
  /// The base rate limit for compaction. The limit rises with the amount of garbage.
  std::uint64_t bytes_per_second = 64ull << 20;
  /// Reserves disk space for the output of one compaction, so that it can run on a full disk.
  bool keeps_reserve = false;
};

/// Operator commands for the garbage collector.
enum class GcCommand {
  kRun,    // compact every segment with over 10 % garbage, ignoring the thresholds
  kPause,  // stop compacting until kResume or a restart; fully settled segments are still deleted
  kResume,
};

struct GcStats {
  std::uint64_t copies = 0;         // completed compactions and merges
  std::uint64_t failed_copies = 0;  // aborted compactions and merges, e.g. on a full disk
  std::uint64_t copied_bytes = 0;
  std::uint64_t reclaimed_bytes = 0;  // freed by compactions and merges
  std::uint64_t dropped_bytes = 0;    // freed by deleting fully settled segments
  /// The compaction backlog, in bytes of settled messages. Counts only queues that use too much
  /// disk space. Updated whenever the compactor checks a queue.
  std::uint64_t debt_bytes = 0;
  std::uint64_t paused_debt_bytes = 0;  // the backlog of queues that are paused individually
  std::uint64_t waiting_queues = 0;     // queues waiting for the compactor
  std::uint64_t paused_queues = 0;      // queues paused individually
  std::uint64_t bytes_per_second = 0;   // bytes copied during the last full second
  /// How long the reactor thread was blocked while swapping in the last compaction's output.
  Duration last_pause{};
  Duration longest_pause{};
  bool paused = false;   // collection is paused for the entire node
  bool running = false;  // a kRun command is in progress
};

/// The garbage collection state of one queue.
struct QueueGc {
  bool paused = false;   // this queue is paused individually
  bool running = false;  // a kRun command is in progress
};

}  // namespace segue::storage
