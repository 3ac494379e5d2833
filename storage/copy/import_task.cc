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
      writer_(context.segments.files, shard_directory(context.segments.root, shard)),
      loader_(context.segments, context.store, shard) {}

void ImportTask::start() {
  changes_.prepare_import(shard_, copy_.version, [self = shared_from_this()](const Status& status) {
    self->prepared_ = status;
    for (BackgroundJob& job : std::exchange(self->waiting_, {})) self->post(std::move(job));
  });
}

void ImportTask::post(BackgroundJob job) {
  if (prepared_) return context_.executor.post(std::move(job));
  waiting_.push_back(std::move(job));
}

void ImportTask::write(SharedBytes chunk, std::function<void(Status)> done) {
  // The callback owns the chunk, so that its memory is released on the reactor thread.
  const std::string_view bytes = chunk.view();
  post(job_of([this, bytes] { return prepared_->is_ok() ? writer_.write(bytes) : *prepared_; },
              [self = shared_from_this(), owner = std::move(chunk),
               report = std::move(done)](const Status& status) {
                if (!self->closed_) report(status);
              }));
}

void ImportTask::install(std::function<void(Result<RecoveredShard>)> done) {
  SEGUE_CHECK(!install_done_);
  install_done_ = std::move(done);
  load_next();
}

// Each step is a job of its own, so that the writes of other shards can run in between.
void ImportTask::load_next() {
  post(job_of(
      [this]() -> Result<bool> {
        SEGUE_RETURN_IF_ERROR(*prepared_);
        const auto applied = writer_.applied();
        return applied ? loader_.step(*applied) : applied.status();
      },
      [self = shared_from_this()](const Result<bool>& finished) { self->on_loaded(finished); }));
}

void ImportTask::on_loaded(const Result<bool>& finished) {
  if (closed_) return;
  if (!finished) return install_done_(finished.status());
  if (!*finished) return load_next();
  changes_.install(loader_.result(), copy_, [self = shared_from_this()](const Status& status) {
    self->on_installed(status);
  });
}

void ImportTask::on_installed(const Status& status) {
  if (closed_) return;
  if (!status) return install_done_(status);
  installed_ = true;
  Checkpoint& checkpoint = loader_.result()->checkpoint;
  RecoveredShard shard{shard_, checkpoint.applied, std::move(checkpoint.state), {}};
  for (const QueueId queue : context_.store.queues_of(shard_)) {
    shard.queues.push_back(context_.store.stored(queue));
  }
  install_done_(std::move(shard));
}

void ImportTask::close() {
  closed_ = true;
  waiting_.clear();
  if (installed_ || !prepared_ || !prepared_->is_ok()) return;
  changes_.drop(shard_, copy_.version, [self = shared_from_this()](const Status& status) {
    if (status) return;
    self->context_.segments.log.warn("import_not_removed",
                                     {{"shard", self->shard_}, {"reason", status}});
  });
}

}  // namespace segue::storage
