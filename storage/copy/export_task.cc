#include "storage/copy/export_task.h"

#include <utility>

#include "common/base/check.h"

namespace segue::storage {

ExportTask::ExportTask(CopyContext& context, FileHeldLog& held, ShardId shard,
                       std::uint64_t max_held_wal_bytes)
    : context_(context),
      held_(held),
      shard_(shard),
      max_held_wal_bytes_(max_held_wal_bytes),
      log_reader_(held.open_reader()),
      reader_(context.segments, shard) {}

void ExportTask::close() {
  closed_ = true;
  log_reader_.reset();
  held_.end_export();
  context_.executor.post(job_of([this] { return reader_.close(); },
                                [self = shared_from_this()](const Status& status) {
                                  if (!status)
                                    self->context_.segments.log.warn("export_not_removed",
                                                                     {{"reason", status}});
                                }));
}

// ---- the snapshot

void ExportTask::read(std::size_t max_bytes, std::function<void(Result<SnapshotChunk>)> done) {
  SEGUE_CHECK(!chunk_done_ && max_bytes > 0);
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
  // If this round is the final one, the target needs the log after it.
  held_.hold_for_export(shard_, applied, max_held_wal_bytes_);
  auto plan = [this, job, applied, begun = false]() mutable {
    planned_ = job->status();
    if (!planned_) return Step::kDone;
    if (!std::exchange(begun, true)) reader_.begin_round(job->snapshot(), applied);
    const Result<Step> pinned = reader_.pin_next();
    planned_ = pinned.status();
    return pinned ? *pinned : Step::kDone;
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
  if (!chunk || !chunk->final_round) held_.end_export();
  std::exchange(chunk_done_, nullptr)(std::move(chunk));
}

// ---- the log

void ExportTask::read_log(LogIndex after, std::size_t max_bytes,
                          std::function<void(Records)> done) {
  SEGUE_CHECK(!chunk_done_);
  held_.hold_for_export(shard_, after, max_held_wal_bytes_);
  log_reader_->read({{shard_, after}}, max_bytes, std::move(done));
}

}  // namespace segue::storage
