#include "storage/gc/compactor.h"

#include <algorithm>
#include <chrono>
#include <utility>

#include "storage/segment/segment_index.h"

namespace segue::storage {

namespace {

constexpr Duration kScanInterval = std::chrono::milliseconds(20);
constexpr Duration kGcRetryDelay = std::chrono::seconds(1);
/// Non-urgent compaction waits until the queue has been quiet for this long. Quiet means that no
/// message in its segments is settled.
constexpr Duration kQuietPeriod = std::chrono::seconds(5);
/// Bytes copied per background job. Smaller jobs add overhead; larger ones delay shutdown.
constexpr double kMinSliceBytes = 1u << 20;
constexpr double kMaxSliceBytes = 16u << 20;
/// Compaction speeds up as a queue accumulates garbage. With this many bytes of garbage, the rate
/// limit is twice the configured rate. It keeps growing linearly.
constexpr std::uint64_t kRateDoublingBytes = 256ull << 20;
/// The wait between attempts to reserve disk space for compaction. It is long, because a full disk
/// rarely gains free space quickly.
constexpr Duration kReserveRetryDelay = std::chrono::seconds(10);
constexpr int kMaxScansPerPoll = 16;
constexpr int kSweepBatchSize = 64;
constexpr Duration kRateWindow = std::chrono::seconds(1);
/// The threshold for `segue gc run`. It compacts a segment if unsettled messages make up less than
/// this percentage of the segment's bytes.
constexpr std::uint32_t kForcedValidPercent = 90;

}  // namespace

/// A compaction, merge or split in progress. While a background job is copying, only the background
/// thread may use `copier`. Between jobs, only the reactor thread may use it.
struct Compactor::Copy {
  Copy(SegmentContext& context, SegmentWorker& worker, CopyPlan plan)
      : copier(context, worker.files, worker.reader, std::move(plan)) {}

  SegmentCopier copier;
  std::uint64_t planned_bytes = 0;  // expected size of the output
  std::uint64_t source_bytes = 0;   // total size of the source files
  // Enforces the rate limit: the current background job stops when copier.progress_bytes() reaches
  // this value.
  std::uint64_t slice_end = 0;
  bool finished = false;
};

/// The pending deletion of old segments (`sources`) that compaction has replaced with `copies`.
struct Compactor::Removal {
  std::shared_ptr<QueueFiles> queue;
  std::vector<SegmentName> copies;
  /// Which messages of each new segment are settled. Written to its index before the old segments
  /// are deleted.
  std::vector<IndexFlags> flags;
  std::vector<SegmentName> sources;
  Status status;
};

Compactor::Compactor(SegmentContext& context, BackgroundExecutor& executor, SegmentStore& store,
                     GcOptions options, const Clock& clock)
    : context_(context),
      executor_(executor),
      store_(store),
      options_(options),
      clock_(clock),
      debt_(options.thresholds.segment_bytes) {
  if (options.keeps_reserve) {
    reserve_ = std::make_shared<GcReserve>(context, options.thresholds.segment_bytes);
  }
}

Compactor::~Compactor() = default;

std::uint64_t Compactor::rate() const {
  const double factor = 1 + static_cast<double>(garbage_) / static_cast<double>(kRateDoublingBytes);
  return static_cast<std::uint64_t>(static_cast<double>(options_.bytes_per_second) * factor);
}

void Compactor::poll(TimePoint now) {
  if (now > allowed_at_) {
    const double seconds = std::chrono::duration<double>(now - allowed_at_).count();
    // Token bucket: at most one second of unused allowance carries over.
    const double max_allowance =
        std::clamp(static_cast<double>(rate()), kMinSliceBytes, kMaxSliceBytes);
    allowance_ = std::min(max_allowance, allowance_ + seconds * static_cast<double>(rate()));
    allowed_at_ = now;
  }
  now_ = now;
  measure(now);
  for (const QueueId queue : store_.take_touched()) enqueue(queue);
  // Abandon the work on dropped queues, whose file names a later copy of the shard may reuse.
  if (copy_ != nullptr && !slice_running_ && copy_->copier.plan().queue->dropped) copy_.reset();
  if (!removals_.empty() && now >= next_removal_) {
    for (auto& removal : std::exchange(removals_, {})) remove_sources(std::move(removal));
  }
  if (copy_ == nullptr) {
    if (stopped_ || filling_reserve_ || stats_.paused || now < next_scan_) return;
    if (sweep_) sweep();
    enqueue_waiting();
    if (!queues_.empty()) scan_queues(now);
  } else if (!slice_running_ && !stopped_ && allowance_ >= kMinSliceBytes) {
    begin_slice();
  }
}

void Compactor::enqueue(QueueId queue) {
  awaiting_quiet_.erase(queue);
  if (in_queues_.insert(queue).second) queues_.push_back(queue);
}

void Compactor::enqueue_waiting() {
  if (queues_.empty() && std::exchange(credit_changed_, false)) {
    for (const QueueId queue : std::exchange(awaiting_credit_, {})) enqueue(queue);
  }
  if (now_ < next_quiet_check_) return;
  next_quiet_check_ = now_ + kGcRetryDelay;
  for (auto at = awaiting_quiet_.begin(); at != awaiting_quiet_.end();) {
    const QueueId queue = *at++;  // advance first, because enqueue() erases the entry
    if (now_ >= deferred_.at(queue).quiet_at) enqueue(queue);
  }
}

bool Compactor::is_quiet(QueueId queue, const SegmentTable& table) {
  const Deferred current{table.settled_count(), now_ + kQuietPeriod};
  Deferred& deferred = deferred_.try_emplace(queue, current).first->second;
  if (deferred.settled_count != current.settled_count) deferred = current;
  if (now_ >= deferred.quiet_at) return true;
  awaiting_quiet_.insert(queue);
  return false;
}

void Compactor::measure(TimePoint now) {
  if (now < measured_at_ + kRateWindow) return;
  const double seconds = std::chrono::duration<double>(now - measured_at_).count();
  stats_.bytes_per_second =
      static_cast<std::uint64_t>(static_cast<double>(slice_bytes_ - measured_bytes_) / seconds);
  // scan_queues() normally updates the debt, but it does not run while GC is paused or copying a
  // segment. Either state can last long, so update the debt of a few queues here.
  if (copy_ != nullptr) assess(copy_->copier.plan().queue->id);
  if (copy_ != nullptr || stats_.paused) {
    for (int i = 0; i < kMaxScansPerPoll && std::cmp_less(i, queues_.size()); ++i) {
      assess(queues_[next_assessed_++ % queues_.size()]);
    }
  }
  // Slowing the publishers frees disk time, which helps only if GC is copying segments.
  const bool is_copying =
      !stats_.paused && !failing_ && (copy_ != nullptr || stats_.bytes_per_second > 0);
  const bool outpaced = is_copying && debt_.is_outpaced();
  const auto published = static_cast<double>(std::exchange(published_bytes_, 0));
  publish_limit_.adjust(outpaced, static_cast<std::uint64_t>(published / seconds));
  measured_at_ = now;
  measured_bytes_ = slice_bytes_;
}

GcStats Compactor::stats() const {
  GcStats stats = stats_;
  stats.debt_bytes = debt_.bytes();
  stats.publish_limit_bytes_per_second = publish_limit_.bytes_per_second();
  stats.dropped_bytes = store_.dropped_bytes();
  stats.running = sweep_.has_value() || !forced_.empty();
  stats.paused_queues = paused_.size();
  for (const QueueId queue : paused_) stats.paused_debt_bytes += debt_.bytes_of(queue);
  stats.waiting_queues = queues_.size() + awaiting_quiet_.size() + (copy_ != nullptr ? 1 : 0);
  return stats;
}

Status Compactor::command(GcCommand command, std::optional<QueueId> queue) {
  switch (command) {
    case GcCommand::kRun:
      if (stats_.paused || (queue && paused_.contains(*queue))) {
        return Status(Code::kPreconditionFailed, "garbage collection is paused; resume it first");
      }
      if (!queue) {
        sweep_ = SegmentStore::Position{};
      } else if (store_.table(*queue) != nullptr) {
        forced_.insert(*queue);
        enqueue(*queue);
      }
      break;
    case GcCommand::kPause:
      if (queue) {
        paused_.insert(*queue);
        forced_.erase(*queue);
      } else {
        stats_.paused = true;
        sweep_.reset();
      }
      break;
    case GcCommand::kResume:
      if (queue) {
        paused_.erase(*queue);
        enqueue(*queue);
      } else {
        stats_.paused = false;
        for (const QueueId paused : std::exchange(paused_, {})) enqueue(paused);
      }
      break;
  }
  return Status::ok();
}

void Compactor::set_overrides(QueueId queue, const GcOverrides& overrides) {
  if (overrides.empty()) {
    overrides_.erase(queue);
  } else {
    overrides_[queue] = overrides;
  }
  if (store_.table(queue) != nullptr) enqueue(queue);
}

void Compactor::forget(QueueId queue) {
  overrides_.erase(queue);
  paused_.erase(queue);
  forced_.erase(queue);
  deferred_.erase(queue);
  awaiting_quiet_.erase(queue);
  awaiting_credit_.erase(queue);
  debt_.forget(queue);
}

std::vector<SegmentUsage> Compactor::assess(QueueId queue) {
  std::vector<SegmentUsage> usage;
  if (const SegmentTable* const table = store_.table(queue)) {
    usage.reserve(table->segments().size());
    for (const auto& segment : table->segments()) usage.push_back(segment_usage(*segment));
  }
  // The garbage that piles up during a pause is collected without haste afterwards.
  if (stats_.paused || paused_.contains(queue)) debt_.forget(queue);
  debt_.update(queue, usage, thresholds_of(queue));
  return usage;
}

void Compactor::sweep() {
  for (int i = 0; i < kSweepBatchSize; ++i) {
    sweep_ = store_.next_queue(*sweep_);
    if (!sweep_) return;
    if (paused_.contains(sweep_->queue)) continue;
    forced_.insert(sweep_->queue);
    enqueue(sweep_->queue);
  }
}

bool Compactor::idle() const {
  return copy_ == nullptr && queues_.empty() && awaiting_quiet_.empty() &&
         !(credit_changed_ && !awaiting_credit_.empty()) && !sweep_ && removals_.empty() &&
         removing_.empty();
}

std::vector<ShardId> Compactor::take_wanted_checkpoints() {
  std::vector<ShardId> shards(wanted_checkpoints_.begin(), wanted_checkpoints_.end());
  wanted_checkpoints_.clear();
  return shards;
}

void Compactor::scan_queues(TimePoint now) {
  next_scan_ = now + kScanInterval;
  for (int i = 0; i < kMaxScansPerPoll && !queues_.empty(); ++i) {
    const QueueId queue = queues_.front();
    queues_.pop_front();
    in_queues_.erase(queue);
    if (begin_step(queue) == Step::kDone) continue;
    enqueue(queue);  // the queue may have more segments to compact
    if (copy_ != nullptr) return;
  }
}

Step Compactor::begin_step(QueueId queue) {
  const SegmentTable* const table = store_.table(queue);
  if (table == nullptr) {  // the queue has no segments left
    forced_.erase(queue);
    deferred_.erase(queue);
    debt_.forget(queue);
    return Step::kDone;
  }
  // Reserve disk space for compaction lazily, once there are segments that could need it.
  if (reserve_ != nullptr && reserving_ && !has_reserve_ && !filling_reserve_ &&
      now_ >= next_reserve_) {
    fill_reserve();
  }
  const std::vector<SegmentUsage> usage = assess(queue);
  garbage_ = 0;
  for (const SegmentUsage& segment : usage) garbage_ += segment.garbage();
  const GcThresholds configured = thresholds_of(queue);
  if (paused_.contains(queue)) return Step::kDone;
  const bool requested = forced_.contains(queue);
  const GcThresholds thresholds = requested ? forced(configured) : configured;
  const bool needs_checkpoint = waits_for_checkpoint(usage, thresholds);
  const std::uint64_t earned = 2 * stats_.reclaimed_bytes;
  const std::uint64_t credit = earned - std::min(earned, stats_.copied_bytes);
  const auto step = next_gc_step(usage, thresholds, credit, max_copy_bytes_);
  if (!step && !needs_checkpoint) {
    // A manual run lasts until the files on disk show its result.
    if (requested && removing_.contains(queue)) return Step::kRetryLater;
    forced_.erase(queue);
    deferred_.erase(queue);
    if (next_gc_step(usage, configured, kNoLimit)) awaiting_credit_.insert(queue);
    return Step::kDone;
  }
  // Postpone non-urgent compaction until the consumers are idle: they may be about to settle the
  // messages that would be copied.
  const bool urgent = requested || exceeds_space_bound(usage, configured) ||
                      nears_space_bound(usage, configured) || has_oversized(usage, configured);
  if (!urgent && !is_quiet(queue, *table)) return Step::kDone;
  if (needs_checkpoint) wanted_checkpoints_.insert(store_.shard_of(queue));
  if (!step) return Step::kDone;
  if (step->kind == GcStep::Kind::kSeal) {
    store_.end_active(queue);
    wanted_checkpoints_.insert(store_.shard_of(queue));
    return Step::kRetryLater;
  }
  CopyPlan plan = store_.begin_collecting(queue, step->first, step->count);
  if (step->kind == GcStep::Kind::kSplit) plan.split_bytes = configured.segment_bytes;
  copy_ = std::make_shared<Copy>(context_, store_.worker(), std::move(plan));
  copy_->planned_bytes = step->copied_bytes;
  for (std::size_t i = step->first; i < step->first + step->count; ++i) {
    copy_->source_bytes += usage[i].bytes;
  }
  if (allowance_ >= kMinSliceBytes) begin_slice();
  return Step::kRetryLater;
}

GcThresholds Compactor::thresholds_of(QueueId queue) const {
  GcThresholds thresholds = options_.thresholds;
  const auto configured = overrides_.find(queue);
  if (configured == overrides_.end()) return thresholds;
  const GcOverrides& overrides = configured->second;
  thresholds.slack_bytes = overrides.min_bytes.value_or(thresholds.slack_bytes);
  thresholds.min_bytes = overrides.min_bytes.value_or(thresholds.min_bytes);
  thresholds.slack_bytes /= std::max(1u, overrides.shared_by);
  thresholds.min_bytes /= std::max(1u, overrides.shared_by);
  thresholds.min_messages = overrides.min_messages.value_or(thresholds.min_messages);
  thresholds.valid_percent = overrides.valid_percent.value_or(thresholds.valid_percent);
  return thresholds;
}

GcThresholds Compactor::forced(GcThresholds thresholds) {
  thresholds.min_bytes = 0;
  thresholds.min_messages = 0;
  thresholds.valid_percent = kForcedValidPercent;
  thresholds.slack_bytes = 0;
  return thresholds;
}

void Compactor::begin_slice() {
  slice_running_ = true;
  copy_->slice_end = copy_->copier.progress_bytes() + static_cast<std::uint64_t>(allowance_);
  executor_.post_idle({[copy = copy_] {
                         copy->finished = copy->copier.step() == Step::kDone;
                         const bool is_over = copy->copier.progress_bytes() >= copy->slice_end;
                         return copy->finished || is_over ? Step::kDone : Step::kRetryLater;
                       },
                       [this, before = copy_->copier.progress_bytes()] {
                         slice_running_ = false;
                         const std::uint64_t copied = copy_->copier.progress_bytes() - before;
                         allowance_ -= static_cast<double>(copied);
                         slice_bytes_ += copied;
                         if (copy_->finished) end_copy();
                       }});
}

void Compactor::end_copy() {
  const std::shared_ptr<Copy> copy = std::exchange(copy_, nullptr);
  SegmentCopier& copier = copy->copier;
  const CopyPlan& plan = copier.plan();
  failing_ = !copier.status().is_ok();
  if (failing_) {
    ++stats_.failed_copies;
    next_scan_ = now_ + kGcRetryDelay;
    if (copier.status().code() == Code::kNoSpace) {
      max_copy_bytes_ = copy->planned_bytes / 2;
      // release_reserve() below frees disk space. Retry at once, before other writers use it.
      if (has_reserve_) next_scan_ = now_;
      needs_space_ = !has_reserve_;
      release_reserve();
    }
    store_.end_collecting(plan);
    for (const SegmentName segment : copier.rebuilt_indexes()) {
      store_.on_index_rebuilt(plan.queue, segment);
    }
    // NOT_FOUND is expected if the queue was deleted during the compaction.
    if (copier.status().code() != Code::kNotFound) {
      context_.log.warn(
          "segments_not_collected",
          {{"queue", plan.queue_name}, {"queue_id", plan.queue->id}, {"reason", copier.status()}});
    }
    return;
  }
  next_scan_ = now_;
  // Reserve disk space for future compactions again, before other writers take the reclaimed space.
  if (!has_reserve_) next_reserve_ = now_;
  // A NO_SPACE failure lowers the compaction size limit. Raise it again only gradually, because a
  // compaction that does not fit on the disk is wasted work.
  if (max_copy_bytes_ < options_.thresholds.segment_bytes) {
    max_copy_bytes_ = std::max(max_copy_bytes_, copy->planned_bytes) * 2;
  } else {
    max_copy_bytes_ = kNoLimit;
  }
  std::vector<std::unique_ptr<Segment>> segments = copier.take_segments();
  auto removal = std::make_shared<Removal>();
  std::uint64_t output_bytes = 0;
  for (const auto& segment : segments) {
    output_bytes += segment->disk_bytes();
    removal->copies.push_back(segment->name());
  }
  const std::uint64_t reclaimed = copy->source_bytes - std::min(copy->source_bytes, output_bytes);
  const TimePoint began = clock_.now();
  auto flags = store_.install(plan, std::move(segments), reclaimed);
  stats_.last_pause = clock_.now() - began;
  stats_.longest_pause = std::max(stats_.longest_pause, stats_.last_pause);
  if (!flags) return;  // the queue was deleted
  ++stats_.copies;
  stats_.copied_bytes += output_bytes;
  stats_.reclaimed_bytes += reclaimed;
  credit_changed_ = true;
  removal->queue = plan.queue;
  removal->flags = std::move(*flags);
  for (const CopySource& source : plan.sources) removal->sources.push_back(source.name);
  remove_sources(std::move(removal));
  store_.drop_consumed(plan.queue);
}

void Compactor::fill_reserve() {
  filling_reserve_ = true;
  next_reserve_ = now_ + kReserveRetryDelay;
  executor_.post_idle({[reserve = reserve_] { return reserve->fill(); },
                       [this] {
                         filling_reserve_ = false;
                         has_reserve_ = reserve_->is_complete();
                       }});
}

void Compactor::set_reserving(bool reserving) {
  // A running fill postpones the change to the next call.
  if (reserve_ == nullptr || filling_reserve_ || std::exchange(reserving_, reserving) == reserving)
    return;
  if (reserving) return fill_reserve();
  has_reserve_ = true;  // the file may be left from before a restart
  release_reserve();
}

void Compactor::release_reserve() {
  if (!has_reserve_) return;
  has_reserve_ = false;
  next_reserve_ = now_ + kReserveRetryDelay;
  executor_.post({[reserve = reserve_] {
                    reserve->release();
                    return Step::kDone;
                  },
                  {}});
}

// Deletes the old segments after a compaction. First marks the settled messages in the new
// segments' index files. The order matters, because an ack that arrived during the compaction may
// be stored only in an old index file.
void Compactor::remove_sources(std::shared_ptr<Removal> removal) {
  if (removal->queue->dropped) return;
  removing_.insert(removal->queue->id);
  executor_.post({[this, removal] {
                    SegmentFiles& files = store_.worker().files;
                    removal->status = write_flags(files, *removal);
                    if (removal->status.is_ok()) files.remove(*removal->queue, removal->sources);
                    return Step::kDone;
                  },
                  [this, removal] {
                    removing_.erase(removing_.find(removal->queue->id));
                    if (removal->status.is_ok() || removal->status.code() == Code::kNotFound)
                      return;
                    context_.log.warn("segments_not_removed",
                                      {{"queue", removal->queue->id}, {"reason", removal->status}});
                    removal->status = Status();
                    // Prepare to retry. Fetch the settled flags again, because consumers may have
                    // settled more messages since this attempt began.
                    for (std::size_t i = 0; i < removal->copies.size(); ++i) {
                      removal->flags[i] = store_.flags(removal->queue, removal->copies[i]);
                    }
                    removals_.push_back(removal);
                    next_removal_ = now_ + kGcRetryDelay;
                  }});
}

Status Compactor::write_flags(SegmentFiles& files, const Removal& removal) {
  for (std::size_t i = 0; i < removal.copies.size(); ++i) {
    const IndexFlags& flags = removal.flags[i];
    if (flags.first >= flags.end) continue;
    const SegmentName copy = removal.copies[i];
    auto opened = files.open(*removal.queue, copy);
    // If a segment was split into several, one of them may already be fully settled and deleted.
    if (opened.status().code() == Code::kNotFound && removal.copies.size() > 1) continue;
    if (!opened.is_ok()) return opened.status();
    (*opened)->index_unsynced = true;
    SEGUE_RETURN_IF_ERROR(write_index_flags(*(*opened)->index, copy.first, flags));
    SEGUE_RETURN_IF_ERROR(files.sync(*removal.queue, copy));
  }
  return {};
}

}  // namespace segue::storage
