#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/status.h"

namespace segue::storage {

/// The name under which a snapshot's checkpoint is sent and staged.
inline constexpr const char* kStagedCheckpoint = "checkpoint.new";

/// One instruction in a snapshot chunk. See docs/reference/storage-format.md for the encoding.
struct SnapshotPiece {
  enum class Kind : std::uint8_t { kWrite = 1, kRemove = 2, kEnd = 3 };

  Kind kind = Kind::kWrite;
  std::string_view path = {};  // relative to the shard's directory; empty for kEnd
  std::uint64_t offset = 0;    // for kEnd, the log index that the snapshot covers
  std::string_view bytes = {};
};

/// Returns true if the untrusted `path` names a segment file, relative to a shard's directory.
bool is_segment_path(std::string_view path);

/// Appends a piece with `size` zero bytes of content to `chunk`, and returns their address.
char* append_snapshot_piece(std::string& chunk, SnapshotPiece::Kind kind, std::string_view path,
                            std::uint64_t offset, std::size_t size);
/// Appends the checksum. `number` counts the snapshot's chunks from 0.
void finish_snapshot_chunk(std::string& chunk, std::uint64_t number);
/// Returns the pieces, which point into `chunk`. Returns CORRUPTION if the chunk is damaged, has
/// another number, or names anything except a segment file or the checkpoint.
Result<std::vector<SnapshotPiece>> parse_snapshot_chunk(std::string_view chunk,
                                                        std::uint64_t number);

/// Returns the CORRUPTION error for a snapshot that cannot be used.
Status invalid_snapshot(std::string_view problem);

}  // namespace segue::storage
