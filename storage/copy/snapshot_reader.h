#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "common/base/step.h"
#include "storage/api/shard_copies.h"
#include "storage/copy/staged_files.h"
#include "storage/segment/segment_context.h"
#include "storage/segment/segment_snapshot.h"

namespace segue::storage {

/// The subdirectory of a data directory that holds hard links during an export's final round.
/// Startup removes it.
inline constexpr const char* kExportLinksName = "export.links";

/// Turns successive checkpoints of a shard into snapshot chunks. Each round sends the difference
/// between one checkpoint and the files sent so far. Background thread only.
class SnapshotReader {
 public:
  SnapshotReader(SegmentContext& context, ShardId shard);

  /// See ShardExport. The first round compares the files.
  void continue_from(const std::vector<StagedFile>& files);
  /// Plans the round for a checkpoint that has just been written, and decides whether it is final.
  void begin_round(const ShardSnapshot& checkpoint, LogIndex applied);
  /// In the final round, protects one more file from deletion. Returns kDone when none is left. No
  /// file of the checkpoint may be deleted until then.
  Result<Step> pin_next();
  /// Returns the round's next chunk. Other rounds than the final one skip deleted files.
  Result<SnapshotChunk> read(std::size_t max_bytes);
  /// Releases the open file and the hard links.
  Status close();

  bool round_finished() const { return removals_.empty() && transfers_.empty(); }

 private:
  /// The receiver's version of a file.
  struct Sent {
    std::uint64_t bytes = 0;
    std::uint32_t settled = 0;  // for an index, the number of cleared flags
    std::uint32_t round = 0;    // the last round that listed the file
    /// Set for a file from an earlier attempt, until it has been compared with this node's file.
    std::optional<std::uint64_t> checksum = {};
  };
  struct Transfer {
    std::string path;    // relative to the shard's directory
    std::string source;  // the file to read
    std::uint64_t end = 0;
    std::size_t entry_bytes = 1;  // for an index, the size of an entry
  };

  void plan(const std::string& path, std::uint64_t bytes, std::uint32_t settled = 0,
            std::size_t entry_bytes = 1);
  Status prepare_links();
  Status append_next(std::string& chunk, std::size_t room);
  Status compare_next(Sent& sent);
  void end_transfer();

  FileSystem& files_;
  const std::string directory_;
  const std::string links_;
  std::map<std::string, Sent> sent_;
  std::vector<std::string> removals_;
  std::deque<Transfer> transfers_;
  std::unique_ptr<File> file_;  // the source of the first transfer
  PrefixChecksum compared_;     // of `file_`
  std::size_t pinned_ = 0;
  std::uint64_t chunks_ = 0;
  SnapshotChunk progress_;
};

}  // namespace segue::storage
