#include "storage/copy/file_shard_copies.h"

#include <cstddef>

#include "common/base/check.h"
#include "storage/copy/import_task.h"

namespace segue::storage {

namespace {

// A task outlives its handle until its background jobs have ended.

class ExportHandle final : public ShardExport {
 public:
  explicit ExportHandle(std::shared_ptr<ExportTask>& task) : task_(task) {}
  ~ExportHandle() override { std::exchange(task_, nullptr)->close(); }

  void continue_from(std::vector<StagedFile>) override {}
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
  explicit ImportHandle(std::shared_ptr<ImportTask> task) : task_(std::move(task)) {
    task_->start();
  }
  ~ImportHandle() override { task_->close(); }

  void write(SharedBytes chunk, std::function<void(Status)> done) override {
    task_->write(std::move(chunk), std::move(done));
  }
  void verify(std::function<void(Status)> done) override { done({}); }
  void install(std::function<void(Result<RecoveredShard>)> done) override {
    task_->install(std::move(done));
  }

 private:
  std::shared_ptr<ImportTask> task_;
};

}  // namespace

std::uint64_t FileShardCopies::bytes(ShardId shard) const {
  std::uint64_t total = 0;
  for (const QueueId queue : context_.store.queues_of(shard))
    total += context_.store.table(queue)->disk_bytes();
  return total;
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
  changes_.drop(shard, version, std::move(done));
}

void FileShardCopies::set_aside(ShardId shard, std::function<void(Status)> done) {
  ShardCopy marked = context_.table.file(shard).copy;
  marked.set_aside = true;
  changes_.set_copy(shard, marked, std::move(done));
}

std::shared_ptr<const std::optional<std::vector<StagedFile>>> FileShardCopies::list_staged(
    ShardId) {
  return std::make_shared<std::optional<std::vector<StagedFile>>>(std::in_place);
}

void FileShardCopies::discard_staged(ShardId) {}

std::unique_ptr<ShardExport> FileShardCopies::export_shard(ShardId shard,
                                                           std::uint64_t max_held_wal_bytes) {
  SEGUE_CHECK(export_ == nullptr);
  export_ = std::make_shared<ExportTask>(context_, held_log_, shard, max_held_wal_bytes);
  return std::make_unique<ExportHandle>(export_);
}

std::unique_ptr<ShardImport> FileShardCopies::import_shard(ShardId shard, std::uint64_t id,
                                                           std::uint64_t version) {
  return std::make_unique<ImportHandle>(
      std::make_shared<ImportTask>(context_, changes_, shard, ShardCopy{id, version}));
}

}  // namespace segue::storage
