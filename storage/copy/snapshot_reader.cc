#include "storage/copy/snapshot_reader.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "storage/checkpoint/copy_file.h"
#include "storage/copy/snapshot_format.h"
#include "storage/io/file_system.h"

namespace segue::storage {

namespace {

/// A round of at most this size is short enough to hold the WAL for.
constexpr std::uint64_t kFinalRoundBytes = 32u << 20;
constexpr std::uint32_t kMaxSnapshotRounds = 8;
/// Limits the time that one chunk takes on either node, since each file costs a sync.
constexpr int kMaxPiecesPerChunk = 16;
/// Covers the last piece's header and path, and the checksum.
constexpr std::size_t kChunkSlackBytes = 512;

}  // namespace

SnapshotReader::SnapshotReader(SegmentContext& context, ShardId shard)
    : files_(context.files),
      directory_(shard_directory(context.root, shard)),
      links_(context.root + "/" + kExportLinksName) {}

void SnapshotReader::continue_from(const std::vector<StagedFile>& files) {
  for (const StagedFile& file : files) {
    if (is_segment_path(file.path)) sent_[file.path] = {file.bytes, 0, 0, file.checksum};
  }
}

void SnapshotReader::begin_round(const ShardSnapshot& checkpoint, LogIndex applied) {
  const std::uint32_t round = ++progress_.round;
  progress_.applied = applied;
  const std::size_t prefix = directory_.size() + 1;
  for (const QueueSnapshot& queue : checkpoint.queues) {
    for (const SegmentSnapshot& segment : queue.segments) {
      plan(queue.files->data_path(segment.name).substr(prefix), segment.data_bytes);
      plan(queue.files->index_path(segment.name).substr(prefix),
           IndexEntry::file_offset(segment.messages, segment.timed),
           segment.messages - segment.valid, IndexEntry::size(segment.timed));
    }
  }
  for (const auto& [path, sent] : sent_) {
    if (sent.round != round) removals_.push_back(path);
  }
  for (const std::string& path : removals_) sent_.erase(path);
  progress_.final_round =
      round == kMaxSnapshotRounds || (round > 1 && progress_.remaining_bytes <= kFinalRoundBytes);
}

void SnapshotReader::plan(const std::string& path, std::uint64_t bytes, std::uint32_t settled,
                          std::size_t entry_bytes) {
  Sent& sent = sent_[path];
  // Files only grow, except that settles clear flags anywhere in an index. A checkpointed
  // name is never reused, because sequences and generations only increase.
  if (sent.checksum ? sent.bytes > bytes : sent.settled != settled) sent = {};
  sent.settled = settled;
  sent.round = progress_.round;
  if (sent.bytes >= bytes && !sent.checksum) return;
  transfers_.push_back({path, directory_ + "/" + path, bytes, entry_bytes});
  progress_.remaining_bytes += bytes - sent.bytes;
}

Status SnapshotReader::prepare_links() {
  const std::string checkpoint = directory_ + "/checkpoint";
  SEGUE_ASSIGN_OR_RETURN(bytes, size_of(files_, checkpoint));
  transfers_.push_back({kStagedCheckpoint, checkpoint, bytes});
  progress_.remaining_bytes += bytes;
  SEGUE_RETURN_IF_ERROR(remove_tree(files_, links_));
  return files_.make_directories(links_);
}

Result<Step> SnapshotReader::pin_next() {
  if (!progress_.final_round) return Step::kDone;
  if (pinned_ == 0) SEGUE_RETURN_IF_ERROR(prepare_links());
  std::string& source = transfers_[pinned_].source;
  const std::string link = fmt::format("{}/{}", links_, pinned_);
  const Status linked = files_.link(source, link);
  if (linked.code() == Code::kNotFound) {
    return Status(Code::kCorruption, source + ": is missing; stop the node and run segue check");
  }
  SEGUE_RETURN_IF_ERROR(linked);
  source = link;
  return ++pinned_ == transfers_.size() ? Step::kDone : Step::kRetryLater;
}

Result<SnapshotChunk> SnapshotReader::read(std::size_t max_bytes) {
  std::string bytes;
  bytes.reserve(std::min<std::uint64_t>(max_bytes, progress_.remaining_bytes) + kChunkSlackBytes);
  for (int i = 0; i < kMaxPiecesPerChunk && bytes.size() < max_bytes && !round_finished(); ++i) {
    SEGUE_RETURN_IF_ERROR(append_next(bytes, max_bytes - bytes.size()));
  }
  SnapshotChunk chunk = progress_;
  chunk.last = chunk.final_round && round_finished();
  if (chunk.last)
    append_snapshot_piece(bytes, SnapshotPiece::Kind::kEnd, {}, chunk.applied.value, 0);
  finish_snapshot_chunk(bytes, chunks_++);
  chunk.bytes = SharedBytes::from(std::move(bytes));
  return chunk;
}

Status SnapshotReader::append_next(std::string& chunk, std::size_t room) {
  if (!removals_.empty()) {
    append_snapshot_piece(chunk, SnapshotPiece::Kind::kRemove, removals_.back(), 0, 0);
    removals_.pop_back();
    return {};
  }
  const Transfer& transfer = transfers_.front();
  Sent& sent = sent_[transfer.path];
  if (file_ == nullptr) {
    auto opened = files_.open(transfer.source, OpenMode::kRead);
    if (opened.status().code() == Code::kNotFound && !progress_.final_round) {
      end_transfer();
      if (sent.checksum) sent = {};
      return {};
    }
    if (!opened) return opened.status();
    file_ = std::move(*opened);
  }
  if (sent.checksum) return compare_next(sent);
  std::uint64_t& offset = sent.bytes;
  // Never split an index entry, because a checkpoint may rewrite it between two reads.
  std::uint64_t end = std::max<std::uint64_t>(offset + room, IndexHeader::kSize);
  end += transfer.entry_bytes - (end - IndexHeader::kSize) % transfer.entry_bytes;
  const std::size_t size = std::min(end, transfer.end) - offset;
  char* const to =
      append_snapshot_piece(chunk, SnapshotPiece::Kind::kWrite, transfer.path, offset, size);
  // Bytes lost to damage are sent as zeros. The receiver detects them just as this node would.
  SEGUE_RETURN_IF_ERROR(file_->read(offset, to, size).status());
  offset += size;
  progress_.remaining_bytes -= size;
  if (offset == transfer.end) end_transfer();
  return {};
}

Status SnapshotReader::compare_next(Sent& sent) {
  SEGUE_ASSIGN_OR_RETURN(step, compared_.step(*file_, sent.bytes));
  if (step == Step::kRetryLater) return {};
  if (compared_.take() != sent.checksum) progress_.remaining_bytes += std::exchange(sent.bytes, 0);
  sent.checksum.reset();
  if (sent.bytes == transfers_.front().end) end_transfer();
  return {};
}

void SnapshotReader::end_transfer() {
  progress_.remaining_bytes -= transfers_.front().end - sent_[transfers_.front().path].bytes;
  transfers_.pop_front();
  file_.reset();
}

Status SnapshotReader::close() {
  file_.reset();
  return remove_tree(files_, links_);
}

}  // namespace segue::storage
