#include "storage/copy/snapshot_format.h"

#include <fmt/format.h>

#include "common/base/bytes.h"
#include "common/base/checksum.h"
#include "storage/segment/segment_format.h"

namespace segue::storage {

namespace {

// kind (1), path size (2), content size (4), offset (8)
constexpr std::size_t kPieceHeaderBytes = 15;
constexpr std::size_t kMaxSegmentPathBytes = 1024;

Result<SnapshotPiece> take_snapshot_piece(std::string_view& rest) {
  using Kind = SnapshotPiece::Kind;
  if (rest.size() < kPieceHeaderBytes) return invalid_snapshot("a piece is truncated");
  const auto kind = static_cast<Kind>(load_le<std::uint8_t>(rest.data()));
  const std::size_t path_size = load_le<std::uint16_t>(rest.data() + 1);
  const std::size_t size = load_le<std::uint32_t>(rest.data() + 3);
  const auto offset = load_le<std::uint64_t>(rest.data() + 7);
  rest.remove_prefix(kPieceHeaderBytes);
  if (path_size + size > rest.size()) return invalid_snapshot("a piece is truncated");
  const SnapshotPiece piece{kind, rest.substr(0, path_size), offset, rest.substr(path_size, size)};
  rest.remove_prefix(path_size + size);
  if (kind < Kind::kWrite || kind > Kind::kEnd) {
    return invalid_snapshot("a piece is of an unknown kind; upgrade this node");
  }
  if (kind == Kind::kEnd || piece.path == kStagedCheckpoint || is_segment_path(piece.path))
    return piece;
  return invalid_snapshot("a path is not that of a segment file or checkpoint");
}

}  // namespace

bool is_segment_path(std::string_view path) {
  constexpr std::string_view kQueues = "queues/";
  if (path.size() > kMaxSegmentPathBytes || !path.starts_with(kQueues) ||
      path.find('\0') != std::string_view::npos)
    return false;
  path.remove_prefix(kQueues.size());
  const std::size_t slash = path.find('/');
  if (slash == std::string_view::npos || !queue_of_directory_name(path.substr(0, slash)))
    return false;
  path.remove_prefix(slash + 1);
  return segment_of_file_name(path, ".data") || segment_of_file_name(path, ".index");
}

char* append_snapshot_piece(std::string& chunk, SnapshotPiece::Kind kind, std::string_view path,
                            std::uint64_t offset, std::size_t size) {
  append_le(chunk, static_cast<std::uint8_t>(kind));
  append_le(chunk, static_cast<std::uint16_t>(path.size()));
  append_le(chunk, static_cast<std::uint32_t>(size));
  append_le(chunk, offset);
  chunk.append(path).append(size, '\0');
  return chunk.data() + chunk.size() - size;
}

void finish_snapshot_chunk(std::string& chunk, std::uint64_t number) {
  append_le(chunk, xxh3_64(chunk, number));
}

Result<std::vector<SnapshotPiece>> parse_snapshot_chunk(std::string_view chunk,
                                                        std::uint64_t number) {
  if (chunk.size() < sizeof(std::uint64_t)) return invalid_snapshot("a chunk is truncated");
  std::string_view rest = chunk.substr(0, chunk.size() - sizeof(std::uint64_t));
  if (load_le<std::uint64_t>(chunk.data() + rest.size()) != xxh3_64(rest, number)) {
    return invalid_snapshot(fmt::format("chunk {} fails its checksum", number));
  }
  std::vector<SnapshotPiece> pieces;
  while (!rest.empty()) {
    SEGUE_ASSIGN_OR_RETURN(piece, take_snapshot_piece(rest));
    pieces.push_back(piece);
  }
  return pieces;
}

Status invalid_snapshot(std::string_view problem) {
  return Status(Code::kCorruption, fmt::format("the shard's snapshot is invalid: {}", problem));
}

}  // namespace segue::storage
