#pragma once

#include <cstdint>
#include <optional>

#include "common/base/clock.h"

namespace segue::storage {

/// Decides when a segment has enough garbage (settled messages) to be compacted. Compaction copies
/// the valid (unsettled) messages to a new segment. Sizes are on-disk sizes.
struct GcThresholds {
  /// The maximum size of a segment. It also applies to segments written by compaction.
  std::uint64_t segment_bytes = 64ull << 20;
  /// A segment is compacted on its own only if it exceeds `min_bytes` or `min_messages`. Smaller
  /// segments are merged with their neighbors.
  std::uint64_t min_bytes = 4ull << 20;
  std::uint32_t min_messages = 2000;
  /// A segment is compacted when unsettled messages make up less than this percentage of its size.
  std::uint32_t valid_percent = 50;
  std::uint32_t merge_percent = 75;  // max size of a merged segment, in % of segment_bytes
  /// Extra disk space allowed per queue. A queue may use twice the size of its unsettled messages,
  /// plus this many bytes.
  std::uint64_t slack_bytes = 4ull << 20;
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
  std::uint64_t reclaimed_bytes = 0;  // disk space freed by compactions and merges
  std::uint64_t dropped_bytes = 0;    // disk space freed by deleting fully settled segments
  /// The bytes of settled messages that compaction has yet to free. Counts only queues that use
  /// more disk space than GcThresholds allows. Updated whenever the compactor checks a queue.
  std::uint64_t debt_bytes = 0;
  /// The part of `debt_bytes` that belongs to queues whose compaction an operator has paused.
  std::uint64_t paused_debt_bytes = 0;
  std::uint64_t waiting_queues = 0;  // number of queues awaiting or undergoing compaction
  /// The number of queues whose compaction an operator has paused. Ignores a node-wide pause.
  std::uint64_t paused_queues = 0;
  std::uint64_t bytes_per_second = 0;  // bytes copied during the last full second
  /// The bytes per second that each router may publish so that compaction keeps up. 0 is no limit.
  std::uint64_t publish_limit_bytes_per_second = 0;
  /// How long the reactor thread was blocked while swapping in the last compaction's output.
  Duration last_pause{};
  Duration longest_pause{};
  bool paused = false;   // true if compaction is paused for the entire node
  bool running = false;  // true while a compaction requested by an operator is in progress
};

/// The garbage collection state of one queue.
struct QueueGc {
  bool paused = false;   // true if an operator has paused compaction for this specific queue
  bool running = false;  // true while a compaction requested by an operator is in progress
};

}  // namespace segue::storage
