#include "storage/engine/file_disk_data_center.h"

#include <algorithm>
#include <utility>

#include "common/base/check.h"
#include "storage/io/failed_sync.h"

namespace segue::storage {

namespace {

constexpr std::uint64_t kAmpleFreeBytes = 2ull << 30;
constexpr auto kFreeBytesRefreshInterval = std::chrono::seconds(1);
/// How often the durable end of the WAL is recorded. Recovery cannot detect the loss of newer
/// records.
constexpr auto kLogEndsInterval = std::chrono::seconds(1);

DiskOptions with_defaults(DiskOptions options) {
  if (!options.fatal) options.fatal = stop_after_failed_sync;
  return options;
}

}  // namespace

Result<OpenedDisk> open_disk_data_center(
    FileSystem& files, DiskOptions options,
    const std::function<Status(DiskDataCenter&, std::vector<RecoveredShard>)>& shards_ready,
    const std::function<Status(const ReplayedRecord&)>& replay) {
  auto executor = std::make_unique<BackgroundThread>(options.wakeup);
  options.segments_read_ahead = true;
  return FileDiskDataCenter::open(files, std::move(options), std::move(executor), shards_ready,
                                  replay);
}

Result<OpenedDisk> FileDiskDataCenter::open(FileSystem& files, DiskOptions options,
                                            std::unique_ptr<BackgroundExecutor> executor,
                                            const ShardsReady& shards_ready, const Replay& replay) {
  SEGUE_ASSIGN_OR_RETURN(directory, DataDirectory::open(files, options.directory,
                                                        Identity{options.cluster, options.node_id,
                                                                 options.shard_count},
                                                        options.lock_timeout));
  options.shard_count = directory->shard_count();
  auto disk = std::unique_ptr<FileDiskDataCenter>(new FileDiskDataCenter(
      files, with_defaults(std::move(options)), std::move(executor), std::move(directory)));
  FileDiskDataCenter& self = *disk;
  return self.recover(std::move(disk), shards_ready, replay);
}

FileDiskDataCenter::FileDiskDataCenter(FileSystem& files, DiskOptions options,
                                       std::unique_ptr<BackgroundExecutor> executor,
                                       std::unique_ptr<DataDirectory> directory)
    : files_(files),
      options_(std::move(options)),
      directory_(std::move(directory)),
      no_log_(null_log_sink(), clock_, Logger::Options{LogLevel::kOff, 0}),
      log_(options_.logger == nullptr ? no_log_ : *options_.logger),
      tolerant_files_(files_, tolerate_bad_blocks(log_)),
      context_{tolerant_files_,
               log_,
               directory_->path(),
               options_.segment_bytes,
               options_.fatal,
               options_.segments_past_page_cache,
               options_.segments_read_ahead,
               options_.kept_read_bytes},
      executor_(std::move(executor)),
      segments_(context_, *executor_, options_.queue_name),
      copy_table_(options_.shard_count),
      copies_(CopyContext{context_, files_, *executor_, segments_, copy_table_, *directory_, wal_,
                          [this](QueueId queue) { drop_queue(queue); }}),
      log_ends_(tolerant_files_, directory_->path()) {
  if (!options_.outer_log_ends.empty()) {
    outer_log_ends_.emplace(tolerant_files_, directory_->path(), options_.outer_log_ends);
  }
  files_.pace_deletions(executor_->budget());
  context_.budget = executor_->budget();
  context_.report_damage = [this](SegmentDamage damage) {
    const std::lock_guard lock(damage_mutex_);
    if (options_.damage_found) damage_.push_back(std::move(damage));
    has_damage_ = !damage_.empty();
  };
  backup_ = std::make_unique<OnlineBackup>(OnlineBackup::Parts{
      files_, tolerant_files_, *executor_, context_.log,
      options_.clock == nullptr ? clock_ : *options_.clock, directory_->path(),
      Identity{options_.cluster, options_.node_id, options_.shard_count},
      [this](bool holds) { hold_for_backup(holds); },
      [this] { return wal_ == nullptr ? std::vector<WalFileUse>() : wal_->extent(); }});
}

FileDiskDataCenter::~FileDiskDataCenter() {
  // Stop the background thread before destroying the members it uses. No callbacks run.
  executor_->abandon();
  files_.pace_deletions(nullptr);
}

// ---- the `log_ends` file, which records how far the WAL is durable

void FileDiskDataCenter::update_log_ends(TimePoint time) {
  if (writing_log_ends_) return;
  if (time < log_ends_due_ && wal_->current_file() == last_marked_file_) return;
  log_ends_due_ = time + kLogEndsInterval;
  last_marked_file_ = wal_->current_file();
  if (!log_ends_.note({last_marked_file_, wal_->durable_ends()}) && !log_ends_failed_) return;
  writing_log_ends_ = true;
  begin_log_ends();
  auto written = std::make_shared<LogEndsWritten>();
  executor_->post_urgent(
      {[this, written, noted = log_ends_.noted(), marked = durable_marked_file_] {
         *written = put_log_ends(noted, marked);
         return Step::kDone;
       },
       [this, written] {
         writing_log_ends_ = false;
         end_log_ends(*written);
       }});
}

void FileDiskDataCenter::write_log_ends() {
  begin_log_ends();
  end_log_ends(put_log_ends(log_ends_.noted(), durable_marked_file_));
}

FileDiskDataCenter::LogEndsWritten FileDiskDataCenter::put_log_ends(
    const WalMarks& note, std::uint64_t marked_file) const {
  LogEndsWritten written{log_ends_.write(note)};
  // After a failure, the outer file keeps earlier positions, which remain valid lower bounds.
  if (written.status && outer_log_ends_) (void)outer_log_ends_->write(note);
  // A WAL file cannot be recycled while the `log_ends` file refers to it. If `log_ends` cannot be
  // updated, delete it. Otherwise a full disk could stop WAL recycling forever.
  if (!written.status && note.last_file != marked_file) {
    written.removed = log_ends_.remove().is_ok();
  }
  return written;
}

namespace {

constexpr std::uint64_t kNoFile = ~std::uint64_t{0};

/// Returns the number of the oldest WAL file to protect from recycling. `noted_file` is the file
/// number recorded in `log_ends`. If it is 0, no file needs protection and the result is kNoFile.
std::uint64_t kept_from(std::uint64_t noted_file) {
  return noted_file == 0 ? kNoFile : noted_file;
}

}  // namespace

void FileDiskDataCenter::begin_log_ends() {
  wal_->keep_files_from(
      std::min(kept_from(durable_marked_file_), kept_from(log_ends_.noted().last_file)));
}

void FileDiskDataCenter::end_log_ends(const LogEndsWritten& written) {
  if (!written.status && !log_ends_failed_) {
    context_.log.warn(
        "log_ends_not_written",
        {{"reason", written.status},
         {"effect", "until a retry succeeds, a restart may not detect lost WAL records"}});
  }
  log_ends_failed_ = !written.status;
  if (log_ends_failed_ && !written.removed) return;
  durable_marked_file_ = written.removed ? 0 : log_ends_.noted().last_file;
  wal_->keep_files_from(kept_from(durable_marked_file_));
}

// ---- the log

Status FileDiskDataCenter::append(LogRecord record) {
  const ShardId shard = record.shard;
  SEGUE_CHECK(!copy_table_.file(shard).copy.dropped);
  const LogIndex index = record.index = copy_table_.stored_index(shard, record.index);
  if (collector_ && !record.bodies.empty()) {
    collector_->on_published(record.command.size());
    for (const SharedBytes& bodies : record.bodies) collector_->on_published(bodies.size());
  }
  SEGUE_RETURN_IF_ERROR(wal_->append(std::move(record)));
  copy_table_.note_end(shard, index);
  return {};
}

bool FileDiskDataCenter::flush() {
  return wal_->flush();
}

std::vector<Committed> FileDiskDataCenter::poll() {
  executor_->poll();
  if (wal_ == nullptr) return {};  // the WAL writer is created only after log replay
  if (has_damage_.load(std::memory_order_relaxed)) report_damage();
  auto committed = wal_->poll();
  copy_table_.translate(committed);
  copies_.held_log().poll();
  const TimePoint time = now();
  if (collector_) collector_->poll(time);
  if (DiskBudget* budget = executor_->budget(); budget != nullptr && collector_) {
    budget->set_pressure(collector_->pressure(free_bytes_));
  }
  // If compaction ran out of disk space, free some by deleting an old WAL file that is kept only
  // for reuse.
  if (collector_ && collector_->take_space_request()) wal_->give_up_spare_file();
  if (scrubber_) scrubber_->poll(time);
  backup_->poll(time);
  prepare_wal_files();
  update_log_ends(time);
  refresh_free_bytes(time);
  return committed;
}

void FileDiskDataCenter::report_damage() {
  std::unique_lock lock(damage_mutex_);
  const std::vector<SegmentDamage> found = std::exchange(damage_, {});
  has_damage_ = false;
  lock.unlock();
  for (const SegmentDamage& damage : found) options_.damage_found(damage);
}

TimePoint FileDiskDataCenter::now() const {
  return options_.clock == nullptr ? clock_.now() : options_.clock->now();
}

void FileDiskDataCenter::prepare_wal_files() {
  if (preparing_wal_files_ || !wal_->wants_files()) return;
  preparing_wal_files_ = true;
  // Urgent, because publishing stalls when the WAL has no next file.
  executor_->post_urgent({[this] {
                            wal_->prepare_files();
                            return Step::kDone;
                          },
                          [this] {
                            preparing_wal_files_ = false;
                            on_space_taken(options_.wal_file_bytes);
                          }});
}

void FileDiskDataCenter::refresh_free_bytes(TimePoint time) {
  if (refreshing_free_bytes_) return;
  if (free_bytes_refreshed_ && time - *free_bytes_refreshed_ < kFreeBytesRefreshInterval) return;
  free_bytes_refreshed_ = time;
  refreshing_free_bytes_ = true;
  auto free = std::make_shared<std::optional<std::uint64_t>>();
  executor_->post_urgent({[this, free] {
                            const auto bytes = files_.free_bytes(directory_->path());
                            if (bytes.is_ok()) *free = *bytes;
                            return Step::kDone;
                          },
                          [this, free, written = written_bytes_] {
                            refreshing_free_bytes_ = false;
                            measured_bytes_ = written;
                            if (*free) set_free_bytes(**free);
                          }});
}

void FileDiskDataCenter::on_space_taken(std::uint64_t bytes) {
  constexpr std::uint64_t kNoticeableFraction = 64;
  if (bytes > free_bytes_ / kNoticeableFraction) free_bytes_refreshed_.reset();
}

void FileDiskDataCenter::set_free_bytes(std::uint64_t bytes) {
  free_bytes_ = bytes;
  // The gap between the two thresholds exceeds the reserves, so that creating them does not undo
  // it.
  const std::uint64_t ample =
      kAmpleFreeBytes + 4 * (options_.wal_reserve_bytes + 2 * options_.wal_file_bytes);
  reserving_ = !options_.reserves_on_demand || bytes < (reserving_ ? ample : ample / 2);
  if (wal_ != nullptr) wal_->set_reserving(reserving_);
  if (wal_ != nullptr && options_.refuses_bursts) wal_->set_free_bytes(bytes);
  if (collector_) collector_->set_reserving(reserving_);
}

// ---- message store

void FileDiskDataCenter::store(ShardId shard, QueueId queue, std::vector<MessageRun> runs,
                               std::function<void(Status)> done) {
  std::uint64_t bytes = 0;
  for (const MessageRun& run : runs)
    bytes += run.body_bytes() + run.count * run.batch->overhead_per_message();
  submitted_bytes_ += bytes;
  segments_.store(shard, queue, std::move(runs),
                  [this, bytes, done = std::move(done)](Status status) {
                    written_bytes_ += bytes;
                    on_space_taken(written_bytes_ - measured_bytes_);
                    done(std::move(status));
                  });
}

void FileDiskDataCenter::load(QueueId queue, Sequence from, Sequence through, std::size_t max_bytes,
                              std::function<void(Result<LoadedMessages>)> done) {
  segments_.load(queue, from, through, max_bytes, std::move(done));
}

std::uint64_t FileDiskDataCenter::settle(QueueId queue, Sequence first, Sequence last) {
  return segments_.settle(queue, first, last);
}

std::int64_t FileDiskDataCenter::next_expiry_ms(QueueId queue, const ExpiryScan& scan) const {
  const SegmentTable* const table = segments_.table(queue);
  return table == nullptr ? kNever : table->next_expiry_ms(scan);
}

void FileDiskDataCenter::find_expired(QueueId queue, const ExpiryScan& scan,
                                      std::function<void(Result<ExpiredMessages>)> done) {
  segments_.find_expired(queue, scan, std::move(done));
}

void FileDiskDataCenter::find_due(QueueId queue, const DueScan& scan,
                                  std::function<void(FoundDue)> done) {
  segments_.find_due(queue, scan, std::move(done));
}

void FileDiskDataCenter::drop_queue(QueueId queue) {
  segments_.drop_queue(queue);
  if (collector_) collector_->forget(queue);
}

std::optional<NumberRange> FileDiskDataCenter::valid_run(QueueId queue, Sequence from,
                                                         Sequence through) const {
  const SegmentTable* const table = segments_.table(queue);
  return table == nullptr ? std::nullopt : table->valid_run(from, through);
}

std::uint64_t FileDiskDataCenter::body_bytes(QueueId queue, Sequence first, Sequence last) const {
  const SegmentTable* const table = segments_.table(queue);
  return table == nullptr ? 0 : table->body_bytes(first, last);
}

StoredQueue FileDiskDataCenter::stored(QueueId queue) const {
  return segments_.stored(queue);
}

// ---- checkpoints

void FileDiskDataCenter::checkpoint(ShardId shard, LogIndex applied, std::string state,
                                    std::function<void(Status)> done) {
  CheckpointCall call{applied, std::move(state), std::move(done)};
  if (copy_table_.file(shard).copy.dropped) {
    return executor_->post_done([report = std::move(call.done)] {
      report(Status(Code::kNotFound, "the shard was dropped"));
    });
  }
  if (defers_checkpoints_) {
    deferred_checkpoints_.emplace_back(shard, std::move(call));
    return;
  }
  const auto running = checkpoints_.find(shard);
  if (running != checkpoints_.end()) {
    running->second.push_back(std::move(call));
  } else {
    begin_checkpoint(shard, std::move(call));
  }
}

void FileDiskDataCenter::begin_checkpoint(ShardId shard, CheckpointCall call) {
  checkpoints_[shard];
  const LogIndex applied = call.applied;
  call.applied = copy_table_.stored_index(shard, applied);
  auto job = std::make_shared<CheckpointJob>(
      context_, segments_.worker(), segments_.snapshot(shard), call.applied, std::move(call.state));
  auto shared_call = std::make_shared<CheckpointCall>(std::move(call));
  executor_->post({[job] { return job->step(); },
                   [this, shard, job, shared_call] { end_checkpoint(shard, *job, *shared_call); }});
  if (ExportTask* const task = copies_.running_export()) task->on_checkpoint(job, applied);
}

void FileDiskDataCenter::end_checkpoint(ShardId shard, const CheckpointJob& job,
                                        CheckpointCall& call) {
  if (job.status().is_ok()) {
    segments_.checkpointed(job.snapshot());
    if (wal_ != nullptr) wal_->release(shard, call.applied);
  } else {
    segments_.put_back(job.snapshot());
    if (job.status().code() == Code::kNoSpace && collector_) collector_->release_reserve();
  }
  for (const auto& [queue, segment] : job.rebuilt_indexes()) {
    segments_.on_index_rebuilt(queue, segment);
  }
  auto waiting = std::move(checkpoints_[shard]);
  checkpoints_.erase(shard);
  for (CheckpointCall& next : waiting)
    checkpoint(shard, next.applied, std::move(next.state), std::move(next.done));
  call.done(job.status());
}

void FileDiskDataCenter::release_log(ShardId shard, LogIndex applied) {
  if (wal_ != nullptr) wal_->release(shard, copy_table_.stored_index(shard, applied));
}

std::vector<ShardId> FileDiskDataCenter::pinning_log() const {
  return wal_ == nullptr ? std::vector<ShardId>() : wal_->pinning();
}

std::vector<ShardId> FileDiskDataCenter::take_wanted_checkpoints() {
  auto shards = collector_ ? collector_->take_wanted_checkpoints() : std::vector<ShardId>();
  if (ExportTask* const task = copies_.running_export()) task->take_wanted_checkpoint(shards);
  return shards;
}

namespace {

StoredSegment::State state_of(const SegmentUsage& segment) {
  if (segment.work == SegmentWork::kCompacting) return StoredSegment::State::kCompacting;
  if (segment.work == SegmentWork::kMerging) return StoredSegment::State::kMerging;
  switch (segment.state) {
    case SegmentState::kActive:
      return StoredSegment::State::kActive;
    case SegmentState::kFull:
      return StoredSegment::State::kFull;
    case SegmentState::kSealed:
      break;
  }
  return StoredSegment::State::kSealed;
}

}  // namespace

std::vector<StoredSegment> FileDiskDataCenter::segments(QueueId queue, Sequence after,
                                                        std::size_t limit,
                                                        const ExpiryRule& rule) const {
  const SegmentTable* const table = segments_.table(queue);
  std::vector<StoredSegment> found;
  if (table == nullptr) return found;
  const auto& all = table->segments();
  auto at = std::upper_bound(all.begin(), all.end(), after,
                             [](Sequence s, const auto& segment) { return s < segment->first; });
  for (; at != all.end() && found.size() < limit; ++at) {
    const SegmentUsage figures = segment_usage(**at);
    found.push_back({figures.first, figures.last, (*at)->generation, state_of(figures),
                     figures.bytes, figures.valid_bytes, figures.messages, figures.valid,
                     (*at)->expires_ms(rule)});
  }
  return found;
}

Status FileDiskDataCenter::collect(GcCommand command, std::optional<QueueId> queue) {
  if (!collector_) return Status(Code::kNotAllowed, "garbage collection is disabled");
  return collector_->command(command, queue);
}

QueueGc FileDiskDataCenter::collecting(QueueId queue) const {
  return collector_ ? collector_->queue(queue) : QueueGc();
}

void FileDiskDataCenter::set_gc(QueueId queue, const GcOverrides& overrides) {
  if (collector_) collector_->set_overrides(queue, overrides);
}

// ---- backup

Status FileDiskDataCenter::begin_backup(BackupOptions options) {
  return backup_->begin(std::move(options));
}

void FileDiskDataCenter::hold_for_backup(bool holds) {
  defers_checkpoints_ = holds;
  wal_->hold(holds);
  copies_.changes().set_paused(holds);
  if (holds) return;
  for (auto& [shard, call] : std::exchange(deferred_checkpoints_, {})) {
    checkpoint(shard, call.applied, std::move(call.state), std::move(call.done));
  }
}

// ---- other work

void FileDiskDataCenter::run_in_background(std::function<void()> work, std::function<void()> done) {
  executor_->post({[work = std::move(work)] {
                     work();
                     return Step::kDone;
                   },
                   std::move(done)});
}

DiskStats FileDiskDataCenter::stats() const {
  DiskStats stats;
  stats.free_bytes = free_bytes_;
  stats.unmeasured_bytes = submitted_bytes_ - measured_bytes_;
  stats.quarantined = segments_.worker().quarantine.count();
  if (wal_ == nullptr) return stats;
  if (collector_) stats.gc = collector_->stats();
  if (scrubber_) stats.scrub = scrubber_->stats(now());
  const WalUsage usage = wal_->usage();
  stats.wal_bytes = usage.file_bytes;
  stats.held_wal_bytes = copies_.held_log().bytes();
  stats.wal_bytes_since_checkpoint = usage.written_bytes;
  stats.wal_shrink_requests = usage.shrink_requests;
  stats.wal_space_low = usage.space_low;
  stats.wal_out_of_space = usage.space_low && !usage.space_problem.is_ok();
  // Omit the path and operation, because clients see this text.
  stats.wal_problem = usage.space_problem.system_reason();
  return stats;
}

void FileDiskDataCenter::stop() {
  if (collector_) collector_->stop();
  if (scrubber_) scrubber_->stop();
  backup_->cancel();
  segments_.stop();
  executor_->stop();  // stop before the WAL, since a background job may be preallocating WAL files
  segments_.worker().files.close_all();
  if (wal_ == nullptr) return;
  if (const Status stopped = wal_->stop(); !stopped.is_ok()) {
    context_.log.error("wal_not_closed", {{"reason", stopped}});
    return;
  }
  // Record the newest WAL file's number, so that the next startup can detect missing files. Record
  // 0 if startup needs no WAL, because checkpoints and catalog.db already cover every record.
  const std::uint64_t last_file = wal_->all_released() ? 0 : wal_->current_file();
  if (log_ends_.note({last_file, wal_->durable_ends()}) || log_ends_failed_) write_log_ends();
}

}  // namespace segue::storage
