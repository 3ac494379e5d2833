#include "storage/copy/file_shard_copies.h"

#include <cstddef>

#include "common/base/check.h"
#include "storage/copy/import_task.h"
#include "storage/copy/staged_files.h"

namespace segue::storage {

namespace {

// A task outlives its handle until its background jobs have ended.

class ExportHandle final : public ShardExport {
 public:
  explicit ExportHandle(std::shared_ptr<ExportTask>& task) : task_(task) {}
  ~ExportHandle() override { std::exchange(task_, nullptr)->close(); }

  void continue_from(std::vector<StagedFile> files) override { task_->continue_from(files); }
  void read(std::size_t max_bytes, std::function<void(Result<SnapshotChunk>)> done) override {
    task_->read(max_bytes, std::move(done));
  }
  void read_log(LogIndex after, std::size_t max_bytes,
                std::function<void(ExportTask::Records)> done) override {
    task_->read_log(after, max_bytes, std::move(done));
  }

 private:
  std::shared_ptr<ExportTask>& task_;
};

class ImportHandle final : public ShardImport {
 public:
  ImportHandle(std::shared_ptr<ImportTask> task, std::optional<ShardId>& importing)
      : task_(std::move(task)), importing_(importing) {}
  ~ImportHandle() override {
    importing_.reset();
    task_->close();
  }

  void write(SharedBytes chunk, std::function<void(Status)> done) override {
    task_->write(std::move(chunk), std::move(done));
  }
  void verify(std::function<void(Status)> done) override { task_->verify(std::move(done)); }
  void install(std::function<void(Result<RecoveredShard>)> done) override {
    task_->install(std::move(done));
  }

 private:
  std::shared_ptr<ImportTask> task_;
  std::optional<ShardId>& importing_;
};

using StagedListing = std::optional<std::vector<StagedFile>>;

// Each step is a job of its own, so that the writes of other shards can run in between.
void continue_listing(BackgroundExecutor& executor, const std::shared_ptr<StagedFiles>& staged,
                      const std::weak_ptr<StagedListing>& wanted) {
  executor.post(job_of([staged] { return staged->step(); },
                       [&executor, staged, wanted](Step step) {
                         const std::shared_ptr<StagedListing> result = wanted.lock();
                         if (result == nullptr) return;
                         if (step == Step::kRetryLater)
                           return continue_listing(executor, staged, wanted);
                         *result = staged->take();
                       }));
}

}  // namespace

std::uint64_t FileShardCopies::bytes(ShardId shard) const {
  std::uint64_t total = 0;
  for (const QueueId queue : context_.store.queues_of(shard))
    total += context_.store.table(queue)->disk_bytes();
  return total;
}

void FileShardCopies::add_shards(std::uint32_t count, std::function<void(Status)> done) {
  SEGUE_CHECK(count > shard_count());
  context_.executor.post(job_of(
      [this, count] { return context_.directory.set_shard_count(context_.wal_files, count); },
      [this, count, done = std::move(done)](Status saved) {
        if (saved) context_.table.grow(count);
        done(std::move(saved));
      }));
}

void FileShardCopies::set_copy(ShardId shard, std::uint64_t id, std::uint64_t version,
                               std::function<void(Status)> done) {
  changes_.set_copy(shard, {id, version}, std::move(done));
}

void FileShardCopies::drop(ShardId shard, std::uint64_t version, std::function<void(Status)> done) {
  changes_.drop(shard, version, std::move(done));
}

void FileShardCopies::recycle(ShardId shard, std::uint64_t version,
                              std::function<void(Status)> done) {
  changes_.recycle(shard, version, std::move(done));
}

void FileShardCopies::set_aside(ShardId shard, std::function<void(Status)> done) {
  changes_.set_aside(shard, std::move(done));
}

std::shared_ptr<const StagedListing> FileShardCopies::list_staged(ShardId shard) {
  SEGUE_CHECK(importing_ != shard);
  const auto result = std::make_shared<StagedListing>();
  listings_[shard] = result;
  // An earlier import or drop may still be moving files.
  changes_.after_changes([this, shard, wanted = std::weak_ptr(result)] {
    const auto staged = std::make_shared<StagedFiles>(
        context_.segments.files, staging_directory(context_.segments.root, shard));
    continue_listing(context_.executor, staged, wanted);
  });
  return result;
}

void FileShardCopies::discard_staged(ShardId shard) {
  if (importing_ != shard && listings_[shard].expired()) changes_.discard_staged(shard);
}

std::unique_ptr<ShardExport> FileShardCopies::export_shard(ShardId shard,
                                                           std::uint64_t max_held_wal_bytes) {
  SEGUE_CHECK(export_ == nullptr);
  export_ = std::make_shared<ExportTask>(context_, held_log_, shard, max_held_wal_bytes);
  return std::make_unique<ExportHandle>(export_);
}

std::unique_ptr<ShardImport> FileShardCopies::import_shard(ShardId shard, std::uint64_t id,
                                                           std::uint64_t version) {
  SEGUE_CHECK(!importing_);
  importing_ = shard;
  changes_.note_staged(shard);
  return std::make_unique<ImportHandle>(
      std::make_shared<ImportTask>(context_, changes_, shard, ShardCopy{id, version}), importing_);
}

}  // namespace segue::storage
