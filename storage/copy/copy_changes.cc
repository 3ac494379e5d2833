#include "storage/copy/copy_changes.h"

#include <fmt/format.h>

#include <algorithm>
#include <string>
#include <string_view>
#include <utility>

#include "storage/copy/snapshot_format.h"

namespace segue::storage {

namespace {

/// Overwrites a copy file of the same size, and so needs no free space. The file is smaller than a
/// sector, so the write is atomic.
Status overwrite_copy_file(SegmentContext& context, const std::string& path,
                           std::string_view text) {
  SEGUE_ASSIGN_OR_RETURN(file, context.files.open(path, OpenMode::kReadWrite));
  SEGUE_RETURN_IF_ERROR(write_bytes(*file, 0, text));
  const Status synced = file->sync();
  if (!synced) context.fatal(synced);
  return synced;
}

Status write_copy_file(SegmentContext& context, const CopyFile& file, const StagedShard* staged) {
  const std::string directory = shard_directory(context.root, file.shard);
  SEGUE_RETURN_IF_ERROR(context.files.make_directories(directory));
  SEGUE_RETURN_IF_ERROR(context.files.sync_directory(parent_of(directory)));
  SEGUE_RETURN_IF_ERROR(context.files.sync_directory(context.root));
  if (staged != nullptr) {
    const std::string staging = staging_directory(context.root, file.shard);
    if (!staged->queues.empty()) {
      SEGUE_RETURN_IF_ERROR(context.files.rename(staging + "/queues", directory + "/queues"));
      SEGUE_RETURN_IF_ERROR(context.files.sync_directory(staging));
    }
    SEGUE_RETURN_IF_ERROR(remove_tree(context.files, staging));
    Checkpoint checkpoint = staged->checkpoint;
    checkpoint.applied = file.log_start;
    SEGUE_RETURN_IF_ERROR(write_checkpoint(context.files, directory, checkpoint, context.fatal));
  }
  const std::string text = file.encode();
  const std::string_view parts[] = {text};
  const std::string path = directory + "/copy";
  const Status replaced = replace_file(context.files, path, parts, context.fatal);
  if (replaced.code() != Code::kNoSpace || !file.copy.dropped) return replaced;
  // Dropping this copy may be the only way to free space.
  const Result<std::uint64_t> size = size_of(context.files, path);
  return size && *size == text.size() ? overwrite_copy_file(context, path, text) : replaced;
}

Status clear_shard_directory(FileSystem& files, const std::string& directory) {
  for (const char* const name : {"checkpoint", kStagedCheckpoint, "queues"}) {
    SEGUE_RETURN_IF_ERROR(remove_tree(files, directory + "/" + name));
  }
  return files.sync_directory(directory);
}

/// Links the files of a dropped copy into the staging directory, unless that has files already.
Status stage_dropped_files(SegmentContext& context, ShardId shard) {
  const std::string from = shard_directory(context.root, shard) + "/queues";
  const std::string to = staging_directory(context.root, shard) + "/queues";
  if (context.files.exists(to)) return {};
  SEGUE_ASSIGN_OR_RETURN(queues, list_if_exists(context.files, from));
  for (const std::string& queue : queues) {
    SEGUE_RETURN_IF_ERROR(context.files.make_directories(fmt::format("{}/{}", to, queue)));
    SEGUE_ASSIGN_OR_RETURN(names, context.files.list(fmt::format("{}/{}", from, queue)));
    for (const std::string& name : names) {
      const std::string path = fmt::format("/{}/{}", queue, name);
      SEGUE_RETURN_IF_ERROR(context.files.link(from + path, to + path));
    }
  }
  return {};
}

Status copy_exists_error(ShardId shard) {
  return Status(Code::kPreconditionFailed,
                fmt::format("this node still has a copy of shard {}", shard.value));
}

}  // namespace

void CopyChanges::set_copy(ShardId shard, ShardCopy copy, Done done) {
  const auto start = [this, shard, copy] {
    CopyFile file = context_.table.file(shard);
    if (file.copy.dropped) {
      auto empty = std::make_shared<StagedShard>();
      empty->checkpoint.shard = shard;
      return start_install(empty, copy);
    }
    file.copy = copy;
    commit(file, nullptr, [this] { finish({}); });
  };
  enqueue(start, std::move(done));
}

void CopyChanges::drop(ShardId shard, std::uint64_t version, Done done) {
  enqueue([this, shard, version] { start_drop(shard, version); }, std::move(done));
}

void CopyChanges::recycle(ShardId shard, std::uint64_t version, Done done) {
  note_staged(shard);
  enqueue([this, shard, version] { start_drop(shard, version, true); }, std::move(done));
}

void CopyChanges::set_aside(ShardId shard, Done done) {
  const auto start = [this, shard] {
    CopyFile file = context_.table.file(shard);
    if (file.copy.dropped) return finish({});
    file.copy.set_aside = true;
    commit(file, nullptr, [this] { finish({}); });
  };
  enqueue(start, std::move(done));
}

void CopyChanges::discard_staged(ShardId shard) {
  if (!unstaged_.insert(shard).second) return;
  const BackgroundJob removal = job_of(
      [this, shard] {
        return remove_tree(context_.segments.files,
                           staging_directory(context_.segments.root, shard));
      },
      [this, shard](const Status& status) {
        if (status) return;
        context_.segments.log.warn("import_not_removed", {{"shard", shard}, {"reason", status}});
      });
  after_changes([this, removal] { context_.executor.post(removal); });
}

void CopyChanges::after_changes(std::function<void()> then) {
  if (changes_.empty()) return then();
  enqueue([this] { finish({}); }, [next = std::move(then)](const Status&) { next(); });
}

void CopyChanges::prepare_import(ShardId shard, std::uint64_t version, Done done) {
  const auto start = [this, shard, version] {
    const auto existing = context_.table.copy(shard);
    if (existing && !existing->dropped) return finish(copy_exists_error(shard));
    start_drop(shard, version);
  };
  enqueue(start, std::move(done));
}

void CopyChanges::install(std::shared_ptr<StagedShard> staged, ShardCopy copy, Done done) {
  enqueue([this, shard = std::move(staged), copy] { start_install(shard, copy); }, std::move(done));
}

void CopyChanges::set_paused(bool paused) {
  paused_ = paused;
  start_next();
}

void CopyChanges::enqueue(std::function<void()> start, Done done) {
  changes_.push_back({std::move(start), std::move(done)});
  // Start the change later, because it can fail at once, and its callback must not run inside the
  // caller.
  context_.executor.post_done([this] { start_next(); });
}

void CopyChanges::start_next() {
  if (running_ || paused_ || changes_.empty()) return;
  running_ = true;
  std::exchange(changes_.front().start, nullptr)();
}

void CopyChanges::finish(const Status& status) {
  const Done done = std::move(changes_.front().done);
  changes_.pop_front();
  running_ = false;
  if (done) done(status);
  start_next();
}

void CopyChanges::start_drop(ShardId shard, std::uint64_t version, bool recycles) {
  const ShardCopy current = context_.table.file(shard).copy;
  // Avoid a needless write, because an abandoned import may have filled the disk.
  if (current.dropped && current.version >= version) return delete_files(shard, recycles);
  commit({shard, {0, version, true}, context_.table.end(shard)}, nullptr,
         [this, shard, recycles] { delete_files(shard, recycles); });
}

void CopyChanges::start_install(const std::shared_ptr<StagedShard>& staged, ShardCopy copy) {
  const ShardId shard = staged->checkpoint.shard;
  if (!context_.table.file(shard).copy.dropped) return finish(copy_exists_error(shard));
  for (const StagedShard::Queue& queue : staged->queues) {
    if (context_.store.table(queue.files->id) == nullptr) continue;
    return finish(
        invalid_snapshot(fmt::format("queue {} is in another shard", queue.files->id.value)));
  }
  const LogIndex applied = staged->checkpoint.applied;
  const LogIndex start = std::max(applied, context_.table.end(shard).next());
  commit({shard, copy, start, start.value - applied.value}, staged, [this, shard, staged] {
    const std::string queues = shard_directory(context_.segments.root, shard) + "/queues/";
    for (std::size_t at = 0; at < staged->queues.size(); ++at) {
      const CheckpointQueue& listed = staged->checkpoint.queues[at];
      auto files = std::make_shared<QueueFiles>(listed.id, shard, queues + listed.directory);
      files->created = true;
      context_.store.add_recovered(std::move(files), std::move(staged->queues[at].table));
    }
    finish({});
  });
}

void CopyChanges::commit(const CopyFile& file, const std::shared_ptr<StagedShard>& staged,
                         std::function<void()> then) {
  context_.executor.post(job_of(
      [this, file, staged] { return write_copy_file(context_.segments, file, staged.get()); },
      [this, file, next = std::move(then)](const Status& status) {
        if (!status) return finish(status);
        context_.table.set(file);
        context_.wal->release(file.shard, file.log_start);
        next();
      }));
}

void CopyChanges::delete_files(ShardId shard, bool recycles) {
  if (recycles) {
    // Ignore a failure. The files are then deleted, and at worst have to be sent again.
    context_.executor.post(
        job_of([this, shard] { return stage_dropped_files(context_.segments, shard); },
               [](const Status&) {}));
  }
  for (const QueueId queue : context_.store.queues_of(shard)) context_.drop_queue(queue);
  const BackgroundJob clear = job_of(
      [this, shard] {
        return clear_shard_directory(context_.segments.files,
                                     shard_directory(context_.segments.root, shard));
      },
      [this](const Status& status) { finish(status); });
  // Wait for compaction and scrubbing, which run as idle jobs. They must not touch the files of a
  // later copy, which may have the same names.
  context_.executor.post_idle(
      {[] { return Step::kDone; }, [this, clear] { context_.executor.post(clear); }});
}

}  // namespace segue::storage
