#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/ids.h"
#include "common/base/status.h"
#include "storage/io/file_system.h"
#include "storage/segment/segment_format.h"

namespace segue::storage {

/// A segment's size and sequence range at a checkpoint. Recovery truncates the segment's files to
/// that size.
struct CheckpointSegment {
  Sequence first;
  std::uint32_t generation = 0;
  Sequence last;
  std::uint64_t data_bytes = 0;
  std::uint32_t messages = 0;  // number of messages in the segment, including settled ones
  std::uint32_t valid = 0;     // number of messages still unsettled at the checkpoint
  bool sealed = false;

  SegmentName name() const { return {first, generation}; }
  bool operator==(const CheckpointSegment&) const = default;
};

struct CheckpointQueue {
  QueueId id;
  std::string directory;  // name only, without the parent path
  std::vector<CheckpointSegment> segments;

  bool operator==(const CheckpointQueue&) const = default;
};

/// A shard's durable state outside the log: the file shards/<shard>/checkpoint.
struct Checkpoint {
  ShardId shard;
  LogIndex applied;
  std::string state;  // serialized by the node; opaque to the storage layer
  std::vector<CheckpointQueue> queues;

  bool operator==(const Checkpoint&) const = default;

  /// Encodes the part of the file that precedes `state`. See docs/reference/storage-format.md.
  std::string encode_head() const;
  /// Decodes a complete file. Returns CORRUPTION with the offset of the damage, or INVALID_CONFIG
  /// for a newer format version.
  static Result<Checkpoint> decode(std::string_view file);
};

/// Replaces the checkpoint in `directory` atomically and durably. On NO_SPACE or IO_ERROR the
/// previous checkpoint remains. A failed sync is also reported to `fatal`.
Status write_checkpoint(FileSystem& files, const std::string& directory,
                        const Checkpoint& checkpoint,
                        const std::function<void(const Status&)>& fatal);

/// Builds the CORRUPTION error for a misplaced checkpoint. The file at `path` belongs to `shard`,
/// but is in another shard's directory.
Status wrong_shard_error(const std::string& path, ShardId shard);

/// Reads and decodes the checkpoint file at `path`.
Result<Checkpoint> read_checkpoint_file(FileSystem& files, const std::string& path);

/// Returns the checkpoint in `directory`, or nullopt if there is none. A CORRUPTION error names the
/// file and offset. A tombstone reads as an empty checkpoint that covers the dropped copy's log.
Result<std::optional<Checkpoint>> read_checkpoint(FileSystem& files, const std::string& directory);

}  // namespace segue::storage
