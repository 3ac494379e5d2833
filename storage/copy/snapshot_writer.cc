#include "storage/copy/snapshot_writer.h"

#include <fmt/format.h>

#include <cstddef>
#include <span>

namespace segue::storage {

namespace {

/// Limits the writes that a sync of the WAL may have to wait for.
constexpr std::uint64_t kMaxUnsyncedSnapshotBytes = 8u << 20;
/// Keeps a peer from making log indexes overflow.
constexpr std::uint64_t kMaxSnapshotIndex = 1ull << 62;

}  // namespace

Status SnapshotWriter::write(std::string_view chunk) {
  SEGUE_RETURN_IF_ERROR(status_);
  const auto pieces = parse_snapshot_chunk(chunk, chunks_++);
  status_ = pieces.status();
  for (std::size_t i = 0; status_ && i < pieces->size(); ++i) status_ = apply((*pieces)[i]);
  return status_;
}

Result<LogIndex> SnapshotWriter::applied() const {
  SEGUE_RETURN_IF_ERROR(status_);
  if (!applied_) return invalid_snapshot("its last chunk is missing");
  return *applied_;
}

Status SnapshotWriter::apply(const SnapshotPiece& piece) {
  if (applied_) return invalid_snapshot("it continues after its end");
  const std::string path = fmt::format("{}/{}", directory_, piece.path);
  if (piece.kind == SnapshotPiece::Kind::kWrite) return write_piece(path, piece);
  SEGUE_RETURN_IF_ERROR(close_file());
  if (piece.kind == SnapshotPiece::Kind::kRemove) return files_.remove(path);
  if (piece.offset > kMaxSnapshotIndex) return invalid_snapshot("its log index is too large");
  applied_ = LogIndex{piece.offset};
  return {};
}

Status SnapshotWriter::write_piece(const std::string& path, const SnapshotPiece& piece) {
  if (file_ == nullptr || file_->path() != path || unsynced_bytes_ >= kMaxUnsyncedSnapshotBytes) {
    SEGUE_RETURN_IF_ERROR(close_file());
    SEGUE_RETURN_IF_ERROR(files_.make_directories(parent_of(path)));
    SEGUE_ASSIGN_OR_RETURN(opened, files_.open(path, OpenMode::kReadWrite));
    file_ = std::move(opened);
  }
  SEGUE_ASSIGN_OR_RETURN(size, file_->size());
  // An earlier attempt may have left a longer file with other content.
  if (piece.offset == 0 && size > 0) SEGUE_RETURN_IF_ERROR(file_->truncate(0));
  if (piece.offset > size) return invalid_snapshot(path + " would have a gap");
  SEGUE_RETURN_IF_ERROR(file_->write(piece.offset, std::span(&piece.bytes, 1)));
  file_->begin_sync(piece.offset, piece.bytes.size());
  unsynced_bytes_ += piece.bytes.size();
  return {};
}

Status SnapshotWriter::close_file() {
  unsynced_bytes_ = 0;
  // A failed sync need not stop the process, because the import fails and its files are deleted.
  return file_ == nullptr ? Status() : std::exchange(file_, nullptr)->sync();
}

}  // namespace segue::storage
