#include "storage/copy/snapshot_loader.h"

#include <fmt/format.h>

#include <set>
#include <utility>

#include "storage/checkpoint/copy_file.h"
#include "storage/copy/snapshot_format.h"

namespace segue::storage {

SnapshotLoader::SnapshotLoader(SegmentContext& context, SegmentStore& store, ShardId shard)
    : files_(context.files),
      recovery_(context, store),
      shard_(shard),
      directory_(staging_directory(context.root, shard)) {}

Result<Step> SnapshotLoader::step(LogIndex applied) {
  if (staged_ == nullptr) SEGUE_RETURN_IF_ERROR(begin(applied));
  if (queue_ == staged_->queues.size()) return Step::kDone;
  const auto& segments = staged_->checkpoint.queues[queue_].segments;
  const bool newest = segment_ + 1 == segments.size();
  SEGUE_RETURN_IF_ERROR(load_segment(segments[segment_++], newest));
  if (!newest) return Step::kRetryLater;
  segment_ = 0;
  std::set<std::string> listed;
  for (const CheckpointSegment& segment : segments) {
    for (const char* const extension : {".data", ".index"})
      listed.insert(segment_file_name(segment.name(), extension));
  }
  SEGUE_RETURN_IF_ERROR(keep_only(staged_->queues[queue_++].files->directory, listed));
  return Step::kRetryLater;
}

Status SnapshotLoader::begin(LogIndex applied) {
  SEGUE_ASSIGN_OR_RETURN(checkpoint,
                         read_checkpoint_file(files_, directory_ + "/" + kStagedCheckpoint));
  if (checkpoint.shard != shard_) return invalid_snapshot("it belongs to another shard");
  staged_ = std::make_shared<StagedShard>();
  staged_->checkpoint = std::move(checkpoint);
  staged_->checkpoint.applied = applied;
  std::set<QueueId> ids;
  for (const CheckpointQueue& queue : staged_->checkpoint.queues) {
    if (queue.segments.empty() || !ids.insert(queue.id).second) {
      return invalid_snapshot("a queue is listed twice, or without segments");
    }
    auto files =
        std::make_shared<QueueFiles>(queue.id, shard_, directory_ + "/queues/" + queue.directory);
    files->created = true;
    staged_->queues.push_back({std::move(files), {}});
  }
  std::set<std::string> listed;
  for (const CheckpointQueue& queue : staged_->checkpoint.queues) listed.insert(queue.directory);
  return keep_only(directory_ + "/queues", listed);
}

Status SnapshotLoader::keep_only(const std::string& directory,
                                 const std::set<std::string>& listed) {
  const auto names = list_if_exists(files_, directory);
  if (!names || names->empty()) return names.status();
  for (const std::string& name : *names) {
    if (listed.contains(name)) continue;
    SEGUE_RETURN_IF_ERROR(remove_tree(files_, fmt::format("{}/{}", directory, name)));
  }
  return files_.sync_directory(directory);
}

Status SnapshotLoader::load_segment(const CheckpointSegment& listed, bool newest) {
  StagedShard::Queue& queue = staged_->queues[queue_];
  const std::string path = queue.files->data_path(listed.name());
  const auto size = size_of(files_, path);
  if (!size && size.status().code() != Code::kNotFound) return size.status();
  if (!size || *size != listed.data_bytes) return invalid_snapshot(path + " is incomplete");
  SEGUE_RETURN_IF_ERROR(recovery_.recover_segment(queue.files, listed, newest, queue.table));
  return recovery_.apply();
}

}  // namespace segue::storage
