#include "storage/copy/import_task.h"

#include <string_view>
#include <utility>

#include "common/base/check.h"

namespace segue::storage {

ImportTask::ImportTask(CopyContext& context, CopyChanges& changes, ShardId shard, ShardCopy copy)
    : context_(context),
      changes_(changes),
      shard_(shard),
      copy_(copy),
      writer_(context.segments.files, staging_directory(context.segments.root, shard)),
      loader_(context.segments, context.store, shard) {}

void ImportTask::write(SharedBytes chunk, std::function<void(Status)> done) {
  // The callback owns the chunk, so that its memory is released on the reactor thread.
  const std::string_view bytes = chunk.view();
  context_.executor.post(job_of([this, bytes] { return writer_.write(bytes); },
                                [self = shared_from_this(), owner = std::move(chunk),
                                 report = std::move(done)](const Status& status) {
                                  self->failed_ |= !status;
                                  if (!self->closed_) report(status);
                                }));
}

// Each step is a job of its own, so that the writes of other shards can run in between.
void ImportTask::verify(std::function<void(Status)> done) {
  context_.executor.post(job_of(
      [this]() -> Result<Step> {
        const auto applied = writer_.applied();
        return applied ? loader_.step(*applied) : applied.status();
      },
      [self = shared_from_this(), report = std::move(done)](const Result<Step>& step) {
        if (self->closed_) return;
        if (step && *step == Step::kRetryLater) return self->verify(report);
        self->verified_ = step.is_ok();
        self->failed_ |= !self->verified_;
        report(step.status());
      }));
}

void ImportTask::install(std::function<void(Result<RecoveredShard>)> done) {
  SEGUE_CHECK(verified_ && !install_done_);
  install_done_ = std::move(done);
  changes_.prepare_import(shard_, copy_.version, [self = shared_from_this()](const Status& status) {
    self->on_prepared(status);
  });
}

void ImportTask::on_prepared(const Status& status) {
  if (closed_ || !status) return on_installed(status);
  installing_ = true;
  changes_.install(loader_.result(), copy_, [self = shared_from_this()](const Status& installed) {
    self->on_installed(installed);
  });
}

void ImportTask::on_installed(const Status& status) {
  if (closed_) return;
  failed_ = !status;
  if (failed_) return install_done_(status);
  installing_ = false;
  Checkpoint& checkpoint = loader_.result()->checkpoint;
  RecoveredShard shard{shard_, checkpoint.applied, std::move(checkpoint.state), {}};
  for (const QueueId queue : context_.store.queues_of(shard_)) {
    shard.queues.push_back(context_.store.stored(queue));
  }
  install_done_(std::move(shard));
}

void ImportTask::close() {
  closed_ = true;
  if (installing_) {
    changes_.recycle(shard_, copy_.version, [self = shared_from_this()](const Status& status) {
      if (status) return;
      self->context_.segments.log.warn("import_not_removed",
                                       {{"shard", self->shard_}, {"reason", status}});
    });
  }
  if (failed_) changes_.discard_staged(shard_);
}

}  // namespace segue::storage
