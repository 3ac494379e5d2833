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
  bool sealed = false;
  bool seal = false;     // this checkpoint writes the footer
  bool changed = false;  // modified since the last checkpoint, so it needs a sync
  IndexFlags flags;      // the messages' settled state, to be written to the index

  std::uint64_t records_end() const { return data_bytes - (sealed ? SegmentFooter::kSize : 0); }
};

struct QueueSnapshot {
  std::shared_ptr<QueueFiles> files;
  /// Identifies the segment writes that this snapshot includes. If one of them fails,
  /// QueueFiles::failed_attempt takes this value, and the checkpoint fails too.
  std::uint64_t attempt = 0;
  std::uint64_t total = 0;  // messages in the segments
  std::uint64_t valid = 0;
  bool changed = false;
  std::vector<SegmentSnapshot> segments;
};

/// The state of all a shard's segments at the start of a checkpoint.
struct ShardSnapshot {
  ShardId shard;
  std::vector<QueueSnapshot> queues;
};

}  // namespace segue::storage
