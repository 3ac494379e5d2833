#include "storage/store/segment_store.h"

#include <fmt/format.h>

#include <algorithm>
#include <limits>

#include "common/base/check.h"
#include "storage/segment/queue_stat.h"

namespace segue::storage {

struct SegmentStore::StoreCall {
  std::shared_ptr<QueueFiles> files;
  std::uint64_t attempt = 0;
  SegmentPosition before;
  std::vector<SegmentWrite> writes;
  std::function<void(Status)> done;
  // The background thread updates the following fields while it performs the writes.
  std::size_t write = 0;
  WriteProgress progress;
  Status status;
};

struct SegmentStore::LoadCall {
  QueueId queue;
  std::shared_ptr<QueueFiles> files;
  std::string name;
  Sequence from;
  Sequence through;
  std::size_t max_bytes = 0;
  std::function<void(Result<LoadedMessages>)> done;
  SegmentLoad plan;
  std::optional<Result<ReadMessages>> read;
};

namespace {

Status not_found(QueueId id) {
  return Status(Code::kNotFound, fmt::format("queue {} was deleted", id.value));
}

/// Moves the messages in `read` to `to`, except any that were settled during the read.
void keep_valid(const SegmentTable& table, const SegmentLoad& plan, ReadMessages& read,
                LoadedMessages& to) {
  to.not_quarantined = std::move(read.not_quarantined);
  if (table.all_valid(plan)) {  // the common case
    to.runs = std::move(read.runs);
    to.corrupt = std::move(read.corrupt);
    return;
  }
  for (const MessageRun& run : read.runs) {
    table.for_valid(run.first, run.count, [&](Sequence first, std::uint32_t count) {
      to.runs.push_back(run.part(static_cast<std::uint32_t>(first.value - run.first.value), count));
    });
  }
  for (const Sequence sequence : read.corrupt) {
    table.for_valid(sequence, 1,
                    [&](Sequence first, std::uint32_t) { to.corrupt.push_back(first); });
  }
}

/// Returns the segments' file names without padding, such as "1-2,671". Shortens a long list.
std::string short_names(std::span<const SegmentName> segments) {
  constexpr std::size_t kMaxListed = 8;
  if (segments.size() > kMaxListed) {
    return fmt::format("{},({} more),{}", short_names(segments.first(1)), segments.size() - 2,
                       short_names(segments.last(1)));
  }
  std::string names;
  for (const SegmentName segment : segments) {
    if (!names.empty()) names += ',';
    names += std::to_string(segment.first.value);
    if (segment.generation > 0) names += fmt::format("-{}", segment.generation);
  }
  return names;
}

}  // namespace

SegmentStore::SegmentStore(SegmentContext& context, BackgroundExecutor& executor,
                           std::function<std::string(QueueId)> queue_name)
    : context_(context),
      executor_(executor),
      queue_name_(std::move(queue_name)),
      worker_(context) {}

SegmentStore::~SegmentStore() = default;

std::string SegmentStore::name_of(const QueueFiles& queue) const {
  std::string name = queue_name_ ? queue_name_(queue.id) : std::string();
  return name.empty() ? queue.name_in_directory() : name;
}

SegmentStore::Queue& SegmentStore::queue_for(ShardId shard, QueueId id) {
  std::unique_ptr<Queue>& queue = queues_[id];
  if (queue == nullptr) {
    const std::string name = queue_name_ ? queue_name_(id) : std::string();
    queue = std::make_unique<Queue>();
    queue->files =
        std::make_shared<QueueFiles>(id, shard,
                                     fmt::format("{}/shards/{}/queues/{}", context_.root,
                                                 shard.value, queue_directory_name(name, id)));
    by_shard_[shard].insert(id);
  }
  SEGUE_CHECK(queue->files->shard == shard);
  return *queue;
}

SegmentStore::Queue* SegmentStore::find(const std::shared_ptr<QueueFiles>& files) {
  const auto found = queues_.find(files->id);
  return found == queues_.end() || found->second->files != files ? nullptr : found->second.get();
}

const SegmentTable* SegmentStore::table(QueueId id) const {
  const auto found = queues_.find(id);
  return found == queues_.end() ? nullptr : &found->second->table;
}

bool SegmentStore::uses_directory(QueueId id, const std::string& directory) const {
  const auto found = queues_.find(id);
  return found != queues_.end() && found->second->files->directory == directory;
}

std::set<QueueId> SegmentStore::queues_of(ShardId shard) const {
  const auto found = by_shard_.find(shard);
  return found == by_shard_.end() ? std::set<QueueId>() : found->second;
}

// ---- store

void SegmentStore::store(ShardId shard, QueueId id, std::vector<MessageRun> runs,
                         std::function<void(Status)> done) {
  if (runs.empty()) return executor_.post_done([done = std::move(done)] { done(Status()); });
  Queue& queue = queue_for(shard, id);
  auto call = std::make_shared<StoreCall>();
  call->files = queue.files;
  call->attempt = queue.attempt;
  call->before = queue.table.end();
  SEGUE_CHECK(runs.front().first > call->before.last);
  call->writes = queue.table.append(runs, context_.segment_bytes);
  call->done = std::move(done);
  ++queue.pending_stores;
  executor_.post({[this, call] { return step_store(*call); }, [this, call] { end_store(*call); }});
}

Step SegmentStore::step_store(StoreCall& call) {
  QueueFiles& files = *call.files;
  if (files.failed_attempt == call.attempt) {
    call.status = files.failure;
    return Step::kDone;
  }
  if (worker_.files.needs_space_of_trash()) {
    // A replay would otherwise lack the space of the files that it writes again.
    const Result<Step> step = worker_.files.empty_some_trash();
    if (step.is_ok() && *step == Step::kRetryLater) return Step::kRetryLater;
  }
  const SegmentWrite& write = call.writes[call.write];
  call.status = worker_.writer.write_some(files, write, context_.step_bytes(), call.progress);
  if (!call.status.is_ok()) {
    files.failed_attempt = call.attempt;
    files.failure = call.status;
    return Step::kDone;
  }
  if (call.progress.messages == write.messages) {
    SEGUE_CHECK(write.data_offset + call.progress.bytes == write.records_end);
    call.progress = {};
    ++call.write;
  }
  return call.write == call.writes.size() ? Step::kDone : Step::kRetryLater;
}

void SegmentStore::end_store(StoreCall& call) {
  if (call.files->dropped) return call.done(not_found(call.files->id));
  if (Queue* const queue = find(call.files)) {
    --queue->pending_stores;
    if (call.status.is_ok()) {
      for (const SegmentWrite& write : call.writes) {
        queue->table.set_written(write.segment, write.first_ordinal + write.messages,
                                 write.records_end);
      }
      report_splits(*queue, call);
    } else if (call.attempt == queue->attempt) {
      // This store() call failed, so all later calls with the same `attempt` number will fail too.
      // Roll them all back. New calls get the next number, so they can succeed.
      ++queue->attempt;
      remove_segments(*queue, queue->table.rollback(call.before));
    }
    // The segment sizes have changed, so a segment may now be worth compacting. Notify the
    // compactor if there are settled messages to reclaim.
    if (queue->table.messages() < queue->table.total_messages()) touch(*queue);
    forget_if_empty(*queue);
  }
  call.done(call.status);
}

void SegmentStore::report_splits(Queue& queue, const StoreCall& call) {
  std::optional<Sequence> active;
  if (call.before.state == SegmentState::kActive) active = call.before.segment;
  for (const SegmentWrite& write : call.writes) {
    if (active && *active != write.segment) {
      const SegmentName both[] = {SegmentName(*active), SegmentName(write.segment)};
      log_change(queue, std::span(both).first(1), both, 0);
      update_queue_stat(queue);
    }
    active = write.segment;
  }
}

void SegmentStore::log_change(const Queue& queue, std::span<const SegmentName> from,
                              std::span<const SegmentName> into, std::uint64_t reclaimed_bytes) {
  const char* event = "segment_compacted";
  if (from.size() > 1) event = "segments_merged";
  if (into.size() > 1) event = "segment_split";
  // The field `shard` is omitted, because it would loosen the log's rate limit.
  context_.log.info(event, {{"queue", name_of(*queue.files)},
                            {"queue_id", queue.files->id},
                            {"from", short_names(from)},
                            {"into", short_names(into)},
                            {"reclaimed_bytes", reclaimed_bytes}});
}

void SegmentStore::update_queue_stat(const Queue& queue) {
  executor_.post({[this, files = queue.files, total = queue.table.total_messages(),
                   valid = queue.table.messages()] {
                    write_queue_stat(context_, files->directory, total, valid);
                    return Step::kDone;
                  },
                  {}});
}

// ---- load

void SegmentStore::load(QueueId id, Sequence from, Sequence through, std::size_t max_bytes,
                        std::function<void(Result<LoadedMessages>)> done) {
  auto call = std::make_shared<LoadCall>();
  call->queue = id;
  if (const auto found = queues_.find(id); found != queues_.end())
    call->files = found->second->files;
  call->from = from;
  call->through = through;
  call->max_bytes = max_bytes;
  call->done = std::move(done);
  begin_load(std::move(call));
}

void SegmentStore::begin_load(std::shared_ptr<LoadCall> call) {
  const Queue* const queue = call->files == nullptr ? nullptr : find(call->files);
  std::optional<SegmentLoad> plan;
  if (queue != nullptr) plan = queue->table.plan_load(call->from, call->through, call->max_bytes);
  if (!plan) {
    return executor_.post_done([this, call] { complete_load(call, {}); });
  }
  call->plan = std::move(*plan);
  if (call->name.empty()) call->name = name_of(*call->files);
  executor_.post_urgent({[this, call] {
                           call->read = worker_.reader.read(*call->files, call->name, call->plan);
                           return Step::kDone;
                         },
                         [this, call] { end_load(call); }});
}

void SegmentStore::end_load(const std::shared_ptr<LoadCall>& call) {
  const Queue* const queue = find(call->files);
  LoadedMessages loaded;
  if (queue != nullptr && call->read->is_ok()) {
    if ((*call->read)->index_rebuilt) on_index_rebuilt(call->files, call->plan.segment);
    keep_valid(queue->table, call->plan, **call->read, loaded);
  } else if (queue != nullptr && queue->table.has(call->plan.segment)) {
    return call->done(call->read->status());
  } else if (queue != nullptr) {
    return begin_load(call);  // retry: the segment was compacted or deleted during the read
  }
  call->from = call->plan.last.next();
  if (loaded.runs.empty() && loaded.corrupt.empty() && queue != nullptr &&
      call->from <= call->through) {
    // All messages just read were settled in the meantime, so read the rest of the range.
    return begin_load(call);
  }
  complete_load(call, std::move(loaded));
}

void SegmentStore::complete_load(const std::shared_ptr<LoadCall>& call, LoadedMessages loaded) {
  if (call->files != nullptr && call->files->dropped) {
    return call->done(not_found(call->queue));
  }
  loaded.scanned_through = call->through;
  // The load may have stopped before the end of the requested range. If so, end `scanned_through`
  // just before the first message that still needs loading.
  const SegmentTable* const now = table(call->queue);
  const auto next = now == nullptr ? std::nullopt : now->next_valid(call->from);
  if (next && *next <= call->through) loaded.scanned_through = Sequence{next->value - 1};
  call->done(std::move(loaded));
}

void SegmentStore::on_index_rebuilt(const std::shared_ptr<QueueFiles>& files, SegmentName segment) {
  Queue* const queue = find(files);
  if (queue != nullptr) {
    queue->table.mark_changed(segment, 0, std::numeric_limits<std::uint32_t>::max());
  }
}

void SegmentStore::report_failure(const std::shared_ptr<QueueFiles>& files, SegmentName segment,
                                  const Status& status) {
  const Queue* const queue = status.is_ok() ? nullptr : find(files);
  if (queue == nullptr || !queue->table.has(segment)) return;
  context_.report_damage({files->shard, files->id, segment.first, segment.first, status.message()});
}

// ---- index scans

void SegmentStore::run_scan(const std::shared_ptr<IndexScan>& scan,
                            std::function<void(Queue*)> done) {
  executor_.post({[this, scan] { return scan->step(worker_.files, worker_.reader); },
                  [this, scan, done = std::move(done)] {
                    if (scan->index_rebuilt) on_index_rebuilt(scan->files, scan->plan.segment);
                    report_failure(scan->files, scan->plan.segment, scan->status);
                    done(find(scan->files));
                  }});
}

void SegmentStore::find_expired(QueueId id, const ExpiryScan& request,
                                std::function<void(Result<ExpiredMessages>)> done) {
  const auto entry = queues_.find(id);
  auto plan = entry == queues_.end() ? std::nullopt : entry->second->table.plan_expiry(request);
  if (!plan) {
    ExpiredMessages nothing;
    nothing.scanned_through = request.from;
    return executor_.post_done([done = std::move(done), nothing] { done(nothing); });
  }
  auto scan = std::make_shared<ExpiredIndexScan>();
  scan->files = entry->second->files;
  scan->plan = std::move(*plan);
  scan->request = request;
  run_scan(scan, [scan, request, done = std::move(done)](Queue* queue) {
    ExpiredMessages found;
    found.scanned_through = Sequence{std::max<std::uint64_t>(request.from.value, 1) - 1};
    found.scanned = scan->findings.examined;
    if (queue == nullptr) return done(found);
    scan->findings.scanned_end = scan->plan.first + scan->scanned;
    queue->table.finish_expiry(scan->plan, scan->findings, request, found);
    if (!scan->status.is_ok() && queue->table.has(scan->plan.segment)) return done(scan->status);
    done(std::move(found));
  });
}

void SegmentStore::find_due(QueueId id, const DueScan& request,
                            std::function<void(FoundDue)> done) {
  const auto entry = queues_.find(id);
  auto plan = entry == queues_.end() ? std::nullopt : entry->second->table.plan_due(request);
  if (!plan) {
    FoundDue nothing;
    nothing.scanned_through = request.first;
    return executor_.post_done([done = std::move(done), nothing] { done(nothing); });
  }
  auto scan = std::make_shared<DueIndexScan>();
  scan->files = entry->second->files;
  scan->plan = std::move(*plan);
  scan->request = request;
  run_scan(scan, [scan, request, done = std::move(done)](Queue* queue) {
    if (queue == nullptr) return done({});
    scan->found.damage = scan->status;
    queue->table.finish_due(scan->plan, scan->remaining, request, scan->found);
    done(std::move(scan->found));
  });
}

// ---- settle and drop

std::uint64_t SegmentStore::settle(QueueId id, Sequence first, Sequence last) {
  const auto found = queues_.find(id);
  if (found == queues_.end()) return 0;
  Queue& queue = *found->second;
  SegmentTable::Settled settled = queue.table.settle(first, last);
  remove_segments(queue, std::move(settled.gone));
  touch(queue);
  forget_if_empty(queue);
  return settled.body_bytes;
}

void SegmentStore::remove_segments(Queue& queue, std::vector<SegmentName> segments) {
  if (segments.empty()) return;
  dropped_bytes_ += queue.table.take_dropped_bytes();
  // The caller's forget_if_empty() then removes the whole directory.
  if (queue.table.empty() && queue.pending_stores == 0) return;
  executor_.post({[this, files = queue.files, gone = std::move(segments)] {
                    worker_.files.remove(*files, gone);
                    return Step::kDone;
                  },
                  {}});
  update_queue_stat(queue);
}

void SegmentStore::forget_if_empty(Queue& queue) {
  if (!queue.table.empty() || queue.pending_stores > 0) return;
  // The queue's entry is about to be erased. Notify the compactor, so that it updates its totals.
  touch(queue);
  const auto files = queue.files;
  by_shard_[files->shard].erase(files->id);
  queues_.erase(files->id);
  remove_directory(files);
}

void SegmentStore::drop_queue(QueueId id) {
  const auto found = queues_.find(id);
  if (found == queues_.end()) return;
  const auto files = found->second->files;
  by_shard_[files->shard].erase(id);
  queues_.erase(found);
  files->dropped = true;
  remove_directory(files);
}

void SegmentStore::remove_directory(const std::shared_ptr<QueueFiles>& files) {
  // Each direct deletion needs a sync, so more than this would delay spills and checkpoints.
  constexpr std::size_t kMaxDirectRemovals = 64;
  const bool many = ++pending_removals_ > kMaxDirectRemovals;
  executor_.post({[this, files, many] {
                    if (many) {
                      worker_.files.move_to_trash(*files);
                    } else {
                      worker_.files.remove_queue(*files);
                    }
                    return Step::kDone;
                  },
                  [this, many] {
                    --pending_removals_;
                    if (many) empty_trash();
                  }});
}

void SegmentStore::empty_trash() {
  if (stopped_ || std::exchange(emptying_trash_, true)) return;
  executor_.post(job_of([this] { return worker_.files.empty_some_trash(); },
                        [this](const Result<Step>& step) {
                          emptying_trash_ = false;
                          if (!step.is_ok()) {
                            context_.log.warn("trash_not_emptied", {{"reason", step.status()}});
                          } else if (*step == Step::kRetryLater) {
                            empty_trash();
                          }
                        }));
}

StoredQueue SegmentStore::stored(QueueId id) const {
  StoredQueue counts;
  counts.id = id;
  const SegmentTable* const segments = table(id);
  if (segments == nullptr) return counts;
  counts.messages = segments->messages();
  counts.body_bytes = segments->body_bytes();
  counts.disk_bytes = segments->disk_bytes();
  counts.overhead_bytes = segments->overhead_bytes();
  counts.first_valid = segments->next_valid(Sequence{0}).value_or(Sequence{0});
  counts.last_stored = segments->end().last;
  return counts;
}

// ---- garbage collection

void SegmentStore::touch(Queue& queue) {
  if (queue.touched) return;
  queue.touched = true;
  touched_.push_back(queue.files->id);
}

std::vector<QueueId> SegmentStore::take_touched() {
  for (const QueueId id : touched_) {
    const auto found = queues_.find(id);
    if (found != queues_.end()) found->second->touched = false;
  }
  return std::exchange(touched_, {});
}

std::optional<SegmentStore::Position> SegmentStore::next_queue(Position after) const {
  for (auto shard = by_shard_.lower_bound(after.shard); shard != by_shard_.end(); ++shard) {
    const auto queue = shard->first == after.shard ? shard->second.upper_bound(after.queue)
                                                   : shard->second.begin();
    if (queue != shard->second.end()) return Position{shard->first, *queue};
  }
  return std::nullopt;
}

CopyPlan SegmentStore::begin_collecting(QueueId id, std::size_t first, std::size_t count) {
  Queue& queue = *queues_.at(id);
  CopyPlan plan{queue.files, queue.table.begin_collecting(first, count), name_of(*queue.files), {}};
  plan.to.first = plan.sources.front().name.first;
  for (const CopySource& source : plan.sources) {
    plan.to.generation = std::max(plan.to.generation, source.name.generation + 1);
  }
  return plan;
}

void SegmentStore::end_collecting(const CopyPlan& plan) {
  Queue* const queue = find(plan.queue);
  if (queue == nullptr) return;
  queue->table.end_collecting(plan.sources);
  touch(*queue);
  drop_consumed(plan.queue);
}

std::optional<std::vector<IndexFlags>> SegmentStore::install(
    const CopyPlan& plan, std::vector<std::unique_ptr<Segment>> copies,
    std::uint64_t reclaimed_bytes) {
  Queue* const queue = find(plan.queue);
  if (queue == nullptr) return {};
  touch(*queue);
  std::vector<SegmentName> from;
  std::vector<SegmentName> into;
  for (const CopySource& source : plan.sources) from.push_back(source.name);
  for (const auto& copy : copies) into.push_back(copy->name());
  log_change(*queue, from, into, reclaimed_bytes);
  auto flags = queue->table.install(std::move(copies), plan.sources);
  update_queue_stat(*queue);
  return flags;
}

std::optional<ScrubSegment> SegmentStore::next_sealed(QueueId id, Sequence after) const {
  const auto found = queues_.find(id);
  if (found == queues_.end()) return {};
  const Queue& queue = *found->second;
  const auto& all = queue.table.segments();
  auto at = std::upper_bound(all.begin(), all.end(), after,
                             [](Sequence s, const auto& segment) { return s < segment->first; });
  for (; at != all.end(); ++at) {
    const Segment& segment = **at;
    if (segment.state != SegmentState::kSealed || segment.validity.valid() == 0) continue;
    return ScrubSegment{queue.files,         name_of(*queue.files),
                        segment.name(),      segment.messages(),
                        segment.written_end, queue.table.all_flags(segment.name()).valid};
  }
  return {};
}

IndexFlags SegmentStore::flags(const std::shared_ptr<QueueFiles>& files, SegmentName segment) {
  Queue* const queue = find(files);
  return queue == nullptr ? IndexFlags() : queue->table.all_flags(segment);
}

void SegmentStore::drop_consumed(const std::shared_ptr<QueueFiles>& files) {
  Queue* const queue = find(files);
  if (queue == nullptr) return;
  remove_segments(*queue, queue->table.drop_consumed());
  forget_if_empty(*queue);
}

// ---- checkpoints

SegmentSnapshot SegmentStore::snapshot(Segment& segment) {
  SegmentSnapshot copy;
  copy.name = segment.name();
  copy.last = segment.last();
  copy.messages = segment.messages();
  copy.valid = segment.validity.valid();
  copy.body_bytes = segment.body_bytes;
  copy.timed = segment.timed;
  copy.seal = segment.state == SegmentState::kFull;
  copy.sealed = segment.state != SegmentState::kActive;
  copy.data_bytes = segment.data_bytes + (copy.seal ? SegmentFooter::kSize : 0);
  copy.changed = segment.changed;
  copy.flags = segment.dirty_flags();
  segment.changed = false;
  segment.dirty_first = segment.dirty_end = 0;
  return copy;
}

ShardSnapshot SegmentStore::snapshot(ShardId shard) {
  ShardSnapshot copy;
  copy.shard = shard;
  for (const QueueId id : queues_of(shard)) {
    Queue& queue = *queues_.at(id);
    remove_segments(queue, queue.table.drop_empty());
    if (queue.table.empty()) {
      forget_if_empty(queue);
      continue;
    }
    QueueSnapshot& to = copy.queues.emplace_back();
    to.files = queue.files;
    to.attempt = queue.attempt;
    to.total = queue.table.total_messages();
    to.valid = queue.table.messages();
    for (const auto& segment : queue.table.segments()) {
      to.segments.push_back(snapshot(*segment));
      to.changed = to.changed || to.segments.back().changed;
    }
  }
  return copy;
}

void SegmentStore::checkpointed(const ShardSnapshot& snapshot) {
  for (const QueueSnapshot& saved : snapshot.queues) {
    Queue* const queue = saved.changed ? find(saved.files) : nullptr;
    if (queue == nullptr) continue;
    for (const SegmentSnapshot& segment : saved.segments) {
      if (segment.seal) queue->table.set_sealed(segment.name);
    }
    touch(*queue);
  }
}

void SegmentStore::put_back(const ShardSnapshot& snapshot) {
  for (const QueueSnapshot& saved : snapshot.queues) {
    Queue* const queue = saved.changed ? find(saved.files) : nullptr;
    if (queue == nullptr) continue;
    for (const SegmentSnapshot& segment : saved.segments) {
      // The failed checkpoint did not seal this full segment, so it cannot be compacted yet. Notify
      // the compactor, which may request another checkpoint.
      if (segment.seal) touch(*queue);
      if (segment.changed) {
        queue->table.mark_changed(segment.name, segment.flags.first, segment.flags.end);
      }
    }
  }
}

void SegmentStore::add_recovered(std::shared_ptr<QueueFiles> files, SegmentTable table) {
  if (table.empty()) return;
  const QueueId id = files->id;
  by_shard_[files->shard].insert(id);
  auto queue = std::make_unique<Queue>();
  queue->files = std::move(files);
  queue->table = std::move(table);
  touch(*queue);
  queues_[id] = std::move(queue);
}

std::size_t SegmentStore::memory_bytes() const {
  std::size_t bytes = 0;
  for (const auto& [id, queue] : queues_) bytes += sizeof(Queue) + queue->table.memory_bytes();
  return bytes;
}

}  // namespace segue::storage
