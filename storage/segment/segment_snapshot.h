#pragma once

#include <cstdint>
#include <memory>
#include <vector>

#include "common/base/ids.h"
#include "storage/segment/segment_files.h"
#include "storage/segment/segment_format.h"
#include "storage/segment/segment_index.h"

namespace segue::storage {

/// The state of a segment that a checkpoint will make durable.
struct SegmentSnapshot {
  SegmentName name;
  Sequence last;
  std::uint64_t data_bytes = 0;  // data file size, including the footer if `sealed`
  std::uint64_t body_bytes = 0;
  std::uint32_t messages = 0;
  std::uint32_t valid = 0;
  bool timed = false;  // true if the index entries carry arrival times
  bool sealed = false;
  bool seal = false;     // true if this checkpoint must seal the segment (write its footer)
  bool changed = false;  // true if the segment changed since the last checkpoint and needs a sync
  IndexFlags flags;      // the messages' settled state, to be written to the index

  std::uint64_t records_end() const { return data_bytes - (sealed ? SegmentFooter::kSize : 0); }
};

struct QueueSnapshot {
  std::shared_ptr<QueueFiles> files;
  /// Lets the checkpoint detect that a segment write it depends on has failed. This is a copy of
  /// the queue's attempt counter, which increases after a failed write. The checkpoint fails if the
  /// value equals QueueFiles::failed_attempt.
  std::uint64_t attempt = 0;
  std::uint64_t total = 0;  // messages in the segments
  std::uint64_t valid = 0;
  bool changed = false;
  std::vector<SegmentSnapshot> segments;
};

/// The state of every segment in a shard at the start of a checkpoint.
struct ShardSnapshot {
  ShardId shard;
  std::vector<QueueSnapshot> queues;
};

}  // namespace segue::storage
