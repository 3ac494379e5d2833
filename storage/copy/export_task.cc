#include "storage/copy/export_task.h"

#include <fmt/core.h>

#include <optional>
#include <utility>

#include "common/base/check.h"

namespace segue::storage {

ExportTask::ExportTask(CopyContext& context, ShardId shard, std::uint64_t max_held_wal_bytes)
    : context_(context),
      shard_(shard),
      max_held_wal_bytes_(max_held_wal_bytes),
      reader_(context.segments, shard),
      cursor_(context.wal_files, context.wal->options().directory, context.wal->options().node_hash,
              shard) {}

void ExportTask::close() {
  closed_ = true;
  context_.wal->hold_after(std::nullopt);
  context_.executor.post(
      job_of([this] { return reader_.close(); },
             [self = shared_from_this()](const Status& status) {
               if (!status)
                 self->context_.segments.log.warn("export_not_removed", {{"reason", status}});
             }));
}

// ---- the snapshot

void ExportTask::read(std::size_t max_bytes, std::function<void(Result<SnapshotChunk>)> done) {
  SEGUE_CHECK(!chunk_done_ && !records_done_ && max_bytes > 0);
  max_bytes_ = max_bytes;
  chunk_done_ = std::move(done);
  if (round_ == Round::kRunning) return read_chunk();
  round_ = Round::kWantsCheckpoint;
}

void ExportTask::take_wanted_checkpoint(std::vector<ShardId>& shards) {
  if (round_ != Round::kWantsCheckpoint) return;
  round_ = Round::kAwaitsCheckpoint;
  shards.push_back(shard_);
}

void ExportTask::on_checkpoint(const std::shared_ptr<CheckpointJob>& job, LogIndex applied) {
  if (job->snapshot().shard != shard_ || round_ == Round::kFinished || round_ == Round::kRunning)
    return;
  round_ = Round::kRunning;
  hold_wal(applied);  // if this round is the final one, the target needs the log after it
  auto plan = [this, job, applied, begun = false]() mutable {
    planned_ = job->status();
    if (!planned_) return true;
    if (!std::exchange(begun, true)) reader_.begin_round(job->snapshot(), applied);
    const Result<bool> pinned = reader_.pin_next();
    planned_ = pinned.status();
    return !pinned || *pinned;
  };
  context_.executor.post({std::move(plan), [self = shared_from_this()] { self->read_chunk(); }});
}

void ExportTask::read_chunk() {
  if (closed_) return;
  if (!planned_) return on_chunk(planned_);
  // Urgent, or a busy shard's writes would outpace the copy. They still run between two chunks.
  context_.executor.post_urgent(job_of([this] { return reader_.read(max_bytes_); },
                                       [self = shared_from_this()](Result<SnapshotChunk> chunk) {
                                         self->on_chunk(std::move(chunk));
                                       }));
}

void ExportTask::on_chunk(Result<SnapshotChunk> chunk) {
  if (closed_) return;
  if (reader_.round_finished()) round_ = Round::kFinished;
  if (!chunk || !chunk->final_round) {
    context_.wal->hold_after(std::nullopt);
    wal_held_ = {};
  }
  std::exchange(chunk_done_, nullptr)(wal_held_ ? std::move(chunk) : wal_held_);
}

// ---- the log

void ExportTask::hold_wal(LogIndex after) {
  if (wal_held_)
    context_.wal->hold_after(Committed{shard_, context_.table.stored_index(shard_, after)});
}

void ExportTask::limit_held_wal() {
  const std::uint64_t held = context_.wal->held_bytes();
  if (held == 0 || (held <= max_held_wal_bytes_ && !context_.wal->usage().space_low)) return;
  context_.wal->hold_after(std::nullopt);
  wal_held_ = Status(
      Code::kResourceError,
      fmt::format("the copy of shard {} fell {} bytes of WAL behind, more than the node can keep",
                  shard_.value, held));
}

void ExportTask::read_log(LogIndex after, std::size_t max_bytes,
                          std::function<void(Records)> done) {
  SEGUE_CHECK(!chunk_done_ && !records_done_);
  max_bytes_ = max_bytes;
  records_done_ = std::move(done);
  hold_wal(after);
  const LogIndex stored = context_.table.stored_index(shard_, after);
  context_.executor.post_urgent(job_of(
      [this, stored, file = context_.wal->first_held_file()] {
        return file ? cursor_.read(*file, stored, max_bytes_) : std::vector<ReplayedRecord>();
      },
      [self = shared_from_this(), after](Records records) {
        self->on_records(after, std::move(records));
      }));
}

void ExportTask::on_records(LogIndex after, Records records) {
  if (closed_) return;
  auto done = std::exchange(records_done_, nullptr);
  if (!wal_held_) return done(wal_held_);
  if (!records) return done(records.status());
  if (records->empty() && context_.wal->first_held_file())
    return read_log(after, max_bytes_, std::move(done));
  for (ReplayedRecord& record : *records)
    record.index = context_.table.log_index(shard_, record.index);
  done(std::move(records));
}

}  // namespace segue::storage
