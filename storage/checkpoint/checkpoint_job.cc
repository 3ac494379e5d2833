#include "storage/checkpoint/checkpoint_job.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "storage/segment/queue_stat.h"
#include "storage/segment/segment_index.h"

namespace segue::storage {

namespace {
// With this many changed queues, one file system sync is faster than syncing each file.
constexpr std::ptrdiff_t kManyQueues = 64;
}  // namespace

CheckpointJob::CheckpointJob(SegmentContext& context, SegmentWorker& worker, ShardSnapshot snapshot,
                             LogIndex applied, std::string state)
    : context_(context),
      worker_(worker),
      snapshot_(std::move(snapshot)),
      applied_(applied),
      state_(std::move(state)) {
  const auto changed = [](const QueueSnapshot& queue) { return queue.changed; };
  sync_file_system_ =
      std::count_if(snapshot_.queues.begin(), snapshot_.queues.end(), changed) >= kManyQueues;
}

Step CheckpointJob::step() {
  while (next_ < snapshot_.queues.size() && !snapshot_.queues[next_].changed) ++next_;
  if (next_ == snapshot_.queues.size()) {
    status_ = write_file();
    return Step::kDone;
  }
  status_ = save_queue(snapshot_.queues[next_++]);
  return status_.is_ok() ? Step::kRetryLater : Step::kDone;
}

Status CheckpointJob::save_queue(const QueueSnapshot& queue) {
  if (queue.files->failed_attempt == queue.attempt) return queue.files->failure;
  for (const SegmentSnapshot& segment : queue.segments) {
    if (segment.changed) SEGUE_RETURN_IF_ERROR(save_segment(queue, segment));
  }
  write_queue_stat(context_, queue.files->directory, queue.total, queue.valid);
  return {};
}

Status CheckpointJob::save_segment(const QueueSnapshot& snapshot, const SegmentSnapshot& segment) {
  QueueFiles& queue = *snapshot.files;
  if (segment.flags.first < segment.flags.end) SEGUE_RETURN_IF_ERROR(save_flags(snapshot, segment));
  if (segment.seal) {
    const SegmentFooter footer{queue.id,           segment.messages,   segment.records_end(),
                               segment.body_bytes, segment.name.first, segment.last};
    SEGUE_RETURN_IF_ERROR(worker_.writer.seal(queue, segment.name, footer));
  }
  return sync_file_system_ ? Status() : worker_.files.sync(queue, segment.name);
}

Status CheckpointJob::save_flags(const QueueSnapshot& snapshot, const SegmentSnapshot& segment) {
  QueueFiles& queue = *snapshot.files;
  SEGUE_ASSIGN_OR_RETURN(opened, worker_.files.open(queue, segment.name));
  OpenSegment& files = *opened;
  files.index_unsynced = true;
  Status status = write_index_flags(*files.index, segment.name.first, segment.flags);
  if (status.code() != Code::kCorruption) return status;
  context_.log.warn(
      "index_damaged",
      {{"queue", queue.name_in_directory()}, {"queue_id", queue.id}, {"reason", status}});
  SEGUE_ASSIGN_OR_RETURN(rebuilt, rebuild_index(*files.data, files.index.get(), queue.id,
                                                segment.name.first, segment.records_end()));
  if (rebuilt.entries.size() != segment.messages) return status;
  rebuilt_indexes_.emplace_back(snapshot.files, segment.name);
  SEGUE_RETURN_IF_ERROR(write_index(*files.index, queue.id, segment.name.first, rebuilt.entries));
  return write_index_flags(*files.index, segment.name.first, segment.flags);
}

Status CheckpointJob::write_file() {
  SEGUE_RETURN_IF_ERROR(sync_file_system_ ? worker_.files.sync_everything()
                                          : worker_.files.sync_names());
  const std::string shards = context_.root + "/shards";
  const std::string directory = fmt::format("{}/{}", shards, snapshot_.shard.value);
  if (!context_.files.exists(directory)) {
    SEGUE_RETURN_IF_ERROR(context_.files.make_directories(directory));
    for (const std::string& parent : {shards, context_.root}) {
      SEGUE_RETURN_IF_ERROR(context_.check_sync(context_.files.sync_directory(parent)));
    }
  }
  Checkpoint checkpoint;
  checkpoint.shard = snapshot_.shard;
  checkpoint.applied = applied_;
  checkpoint.state = std::move(state_);
  checkpoint.queues.reserve(snapshot_.queues.size());
  for (const QueueSnapshot& queue : snapshot_.queues) {
    const std::string& path = queue.files->directory;
    CheckpointQueue& to = checkpoint.queues.emplace_back();
    to.id = queue.files->id;
    to.directory = path.substr(path.rfind('/') + 1);
    for (const SegmentSnapshot& segment : queue.segments) {
      to.segments.push_back({segment.name.first, segment.name.generation, segment.last,
                             segment.data_bytes, segment.messages, segment.valid, segment.sealed});
    }
  }
  return write_checkpoint(context_.files, directory, checkpoint, context_.fatal);
}

}  // namespace segue::storage
