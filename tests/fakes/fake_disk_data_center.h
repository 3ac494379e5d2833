#pragma once

#include <algorithm>
#include <deque>
#include <functional>
#include <limits>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "common/base/check.h"
#include "storage/api/disk_data_center.h"

namespace segue::storage {

/// An in-memory DiskDataCenter for tests. By default flush() commits and poll() completes all work.
/// Tests can delay or fail work, inspect the log, and simulate a crash with restart(). Not
/// thread-safe.
class FakeDiskDataCenter final : public DiskDataCenter, public ShardCopies {
 public:
  // ---- test controls

  /// LogRecord::sync of the last record that append() accepted.
  bool last_record_syncs = false;
  /// If false, flushed records are committed only by commit().
  bool commit_on_flush = true;
  /// If false, stores, loads, checkpoints and background jobs complete only through finish().
  bool finish_on_poll = true;
  /// Simulates a full disk: append() accepts only records that may use the reserved WAL space.
  bool wal_full = false;
  std::uint32_t known_shards = 1;
  /// The results reported by store() and checkpoint().
  Status store_result;
  Status checkpoint_result;
  /// The number of calls to stored().
  mutable std::uint64_t stored_calls = 0;
  /// If this is an error, load() fails with it.
  Status load_result;
  /// The value that backup() returns, and the options last passed to begin_backup().
  BackupState backup_state;
  BackupOptions backup_options;
  /// Messages whose records load() reports as corrupt.
  std::set<std::pair<QueueId, Sequence>> corrupt;
  /// The corrupt messages that load() fails to quarantine.
  std::set<std::pair<QueueId, Sequence>> not_quarantined;
  std::uint64_t free_bytes = 1ull << 40;
  std::uint64_t stored_catalog_id = 0;

  /// Commits up to `records` flushed records, oldest first.
  void commit(std::size_t records = std::numeric_limits<std::size_t>::max()) {
    while (records-- > 0 && !written_.empty()) {
      ReplayedRecord record = std::move(written_.front());
      written_.pop_front();
      committed_[record.shard] = record.index;
      log_.push_back(std::move(record));
    }
  }
  /// Completes the oldest pending jobs. Their callbacks run in the next poll().
  void finish(std::size_t jobs = std::numeric_limits<std::size_t>::max()) {
    while (jobs-- > 0 && !started_.empty()) {
      finished_.push_back(std::move(started_.front()));
      started_.pop_front();
    }
  }

  /// Simulates a crash followed by open_disk_data_center(). Discards pending callbacks and
  /// everything that was not committed or checkpointed.
  Status restart(const std::function<Status(DiskDataCenter&, const std::vector<RecoveredShard>&)>&
                     shards_ready,
                 const std::function<Status(const ReplayedRecord&)>& replay,
                 std::vector<Committed>* log_ends = nullptr) {
    queued_.clear();
    written_.clear();
    started_.clear();
    finished_.clear();
    committed_.clear();
    queues_.clear();
    last_index_.clear();
    std::vector<RecoveredShard> shards;
    for (const auto& [shard, saved] : checkpoints_) {
      RecoveredShard recovered{shard, saved.applied, saved.state, {}};
      for (const auto& [id, queue] : saved.queues) {
        queues_[id] = queue;
        recovered.queues.push_back(stored(id));
      }
      last_index_[shard] = saved.applied;
      shards.push_back(std::move(recovered));
    }
    SEGUE_RETURN_IF_ERROR(shards_ready(*this, shards));
    for (const ReplayedRecord& record : log_) {
      const LogIndex applied = checkpoints_.contains(record.shard)
                                   ? checkpoints_[record.shard].applied
                                   : released_[record.shard];
      if (record.index <= applied) continue;
      SEGUE_RETURN_IF_ERROR(replay(record));
      last_index_[record.shard] = record.index;
    }
    if (log_ends != nullptr) {
      log_ends->clear();
      for (const auto& [shard, index] : last_index_) log_ends->push_back({shard, index});
    }
    return {};
  }

  // ---- inspection

  /// Returns the committed records that have not been checkpointed or released, in log order.
  const std::vector<ReplayedRecord>& log() const { return log_; }
  /// Records queued by append() and not yet flushed.
  std::size_t unflushed() const { return queued_.size(); }
  /// Returns the number of jobs whose callbacks have not run yet.
  std::size_t unfinished() const { return started_.size() + finished_.size(); }
  /// Returns the sequence numbers of the queue's stored, unsettled messages.
  std::vector<Sequence> stored_sequences(QueueId id) const {
    std::vector<Sequence> sequences;
    if (const auto queue = queues_.find(id); queue != queues_.end()) {
      for (const auto& [sequence, entry] : queue->second.messages) sequences.push_back(sequence);
    }
    return sequences;
  }
  /// Returns the last log index that the shard's checkpoint covers, or 0 without a checkpoint.
  LogIndex checkpointed(ShardId shard) const {
    const auto saved = checkpoints_.find(shard);
    return saved == checkpoints_.end() ? LogIndex{0} : saved->second.applied;
  }
  const std::string& checkpoint_state(ShardId shard) const { return checkpoints_.at(shard).state; }
  std::uint64_t flushes() const { return flushes_; }
  std::uint64_t loads() const { return loads_; }
  bool stopped() const { return stopped_; }

  // ---- DiskDataCenter

  Status append(LogRecord record) override {
    if (wal_full && !record.uses_reserve) {
      return Status(Code::kNoSpace, "the log cannot grow: no space left");
    }
    const auto last = last_index_.find(record.shard);
    SEGUE_CHECK(last == last_index_.end() || record.index == last->second.next());
    last_index_[record.shard] = record.index;
    last_record_syncs = record.sync;
    std::string bodies;
    for (const SharedBytes& body : record.bodies) bodies.append(body.view());
    queued_.push_back({record.shard, record.epoch, record.index,
                       SharedBytes::from(std::move(record.command)),
                       SharedBytes::from(std::move(bodies))});
    return {};
  }

  void stop_writing_inline() override {}
  void probe() override {}
  LogTimings timings() const override { return {}; }

  bool flush() override {
    ++flushes_;
    std::move(queued_.begin(), queued_.end(), std::back_inserter(written_));
    queued_.clear();
    if (commit_on_flush) commit();
    return true;
  }

  std::vector<Committed> poll() override {
    if (finish_on_poll) finish();
    std::deque<std::function<void()>> run;
    run.swap(finished_);
    for (auto& work : run) work();
    std::vector<Committed> committed;
    for (const auto& [shard, index] : committed_) committed.push_back({shard, index});
    committed_.clear();
    return committed;
  }

  void store(ShardId shard, QueueId id, std::vector<MessageRun> runs,
             std::function<void(Status)> done) override {
    Queue& queue = queues_[id];
    queue.shard = shard;
    const Sequence before = queue.last_stored;
    MessageBatchPtr original;
    MessageBatchPtr copied;
    for (const MessageRun& run : runs) {
      SEGUE_CHECK(run.count > 0 && run.first > queue.last_stored);
      if (run.batch != original) {
        original = run.batch;
        copied = copy_of(*original);
      }
      for (std::uint32_t i = 0; i < run.count; ++i) {
        queue.messages.emplace(run.first.next(i),
                               StoredMessage{copied, run.begin + i, run.arrived_ms});
      }
      queue.last_stored = run.last();
    }
    start([this, id, incarnation = queue.incarnation, before, result = store_result,
           done = std::move(done)] {
      const auto now = queues_.find(id);
      const bool exists = now != queues_.end() && now->second.incarnation == incarnation;
      if (exists && !result.is_ok()) {
        // Roll back the messages of the failed call.
        auto& messages = now->second.messages;
        messages.erase(messages.upper_bound(before), messages.end());
        now->second.last_stored = before;
      }
      done(exists ? result : dropped(id));
    });
  }

  void load(QueueId id, Sequence from, Sequence through, std::size_t max_bytes,
            std::function<void(Result<LoadedMessages>)> done) override {
    ++loads_;
    start([this, id, from, through, max_bytes, exists = queues_.contains(id),
           done = std::move(done)] {
      if (!load_result.is_ok()) return done(load_result);
      const auto queue = queues_.find(id);
      if (queue == queues_.end()) {
        if (exists) return done(dropped(id));
        LoadedMessages nothing;
        nothing.scanned_through = through;
        return done(nothing);
      }
      done(read(id, queue->second, from, through, max_bytes));
    });
  }

  std::uint64_t settle(QueueId id, Sequence first, Sequence last) override {
    const auto queue = queues_.find(id);
    if (queue == queues_.end()) return 0;
    auto& messages = queue->second.messages;
    const std::uint64_t bytes = body_bytes(id, first, last);
    messages.erase(messages.lower_bound(first), messages.upper_bound(last));
    return bytes;
  }

  std::int64_t next_expiry_ms(QueueId id, const ExpiryScan& scan) const override {
    const ExpiredMessages found = expired(id, scan);
    return found.ranges.empty() ? found.next_ms : scan.now_ms;
  }
  void find_expired(QueueId id, const ExpiryScan& scan,
                    std::function<void(Result<ExpiredMessages>)> done) override {
    start([this, id, scan, done = std::move(done)] { done(expired(id, scan)); });
  }

  /// Scans a few messages per call, to imitate small segments.
  void find_due(QueueId id, const DueScan& scan, std::function<void(FoundDue)> done) override {
    start([this, id, scan, done = std::move(done)] {
      FoundDue found;
      const auto queue = queues_.find(id);
      if (queue == queues_.end()) return done(found);
      const auto& messages = queue->second.messages;
      auto at = messages.lower_bound(scan.first);
      for (int i = 0; i < 7 && at != messages.end(); ++i, ++at) {
        const auto& [sequence, entry] = *at;
        found.scanned_through = sequence;
        const DueMessage due{entry.batch->due(entry.message, entry.arrived_ms), sequence};
        if (due >= scan.from && due < scan.below) found.messages.push_back(due);
      }
      found.more = at != messages.end();
      done(std::move(found));
    });
  }

  void drop_queue(QueueId id) override { queues_.erase(id); }

  std::optional<NumberRange> valid_run(QueueId id, Sequence from, Sequence through) const override {
    const auto queue = queues_.find(id);
    if (queue == queues_.end()) return {};
    const auto& messages = queue->second.messages;
    auto at = messages.lower_bound(from);
    if (at == messages.end() || at->first > through) return {};
    NumberRange run{at->first.value, at->first.value};
    while (++at != messages.end() && at->first.value == run.last + 1 && at->first <= through) {
      ++run.last;
    }
    return run;
  }
  std::uint64_t body_bytes(QueueId id, Sequence first, Sequence last) const override {
    std::uint64_t bytes = 0;
    const auto queue = queues_.find(id);
    if (queue == queues_.end()) return 0;
    const auto& messages = queue->second.messages;
    for (auto at = messages.lower_bound(first); at != messages.end() && at->first <= last; ++at) {
      bytes += at->second.batch->body_size(at->second.message);
    }
    return bytes;
  }
  StoredQueue stored(QueueId id) const override {
    ++stored_calls;
    StoredQueue counts;
    counts.id = id;
    const auto found = queues_.find(id);
    if (found == queues_.end()) return counts;
    const Queue& queue = found->second;
    counts.messages = queue.messages.size();
    for (const auto& [sequence, entry] : queue.messages) {
      counts.body_bytes += entry.batch->body_size(entry.message);
      counts.overhead_bytes += entry.batch->overhead_per_message();
    }
    counts.disk_bytes = counts.body_bytes;
    if (!queue.messages.empty()) counts.first_valid = queue.messages.begin()->first;
    counts.last_stored = queue.last_stored;
    return counts;
  }

  void checkpoint(ShardId shard, LogIndex applied, std::string state,
                  std::function<void(Status)> done) override {
    Checkpoint saved{applied, std::move(state), {}};
    for (const auto& [id, queue] : queues_) {
      if (queue.shard == shard && !queue.messages.empty()) saved.queues.emplace(id, queue);
    }
    start([this, shard, saved = std::move(saved), result = checkpoint_result,
           done = std::move(done)]() mutable {
      if (result.is_ok()) {
        forget_log(shard, saved.applied);
        checkpoints_[shard] = std::move(saved);
      }
      done(result);
    });
  }

  void release_log(ShardId shard, LogIndex applied) override {
    released_[shard] = std::max(released_[shard], applied);
    forget_log(shard, applied);
  }

  /// The segments that segments() reports for each queue.
  std::map<QueueId, std::vector<StoredSegment>> segments_of;
  std::vector<std::pair<GcCommand, std::optional<QueueId>>> gc_commands;
  GcStats gc_stats;
  ScrubStats scrub_stats;

  std::vector<StoredSegment> segments(QueueId id, Sequence after, std::size_t limit,
                                      const ExpiryRule&) const override {
    std::vector<StoredSegment> found;
    const auto at = segments_of.find(id);
    if (at == segments_of.end()) return found;
    for (const StoredSegment& segment : at->second) {
      if (segment.first > after && found.size() < limit) found.push_back(segment);
    }
    return found;
  }
  Status collect(GcCommand command, std::optional<QueueId> id) override {
    if (command == GcCommand::kRun && gc_stats.paused) {
      return Status(Code::kPreconditionFailed, "garbage collection is paused; resume it first");
    }
    gc_commands.emplace_back(command, id);
    if (!id) gc_stats.paused = command == GcCommand::kPause;
    return Status::ok();
  }
  QueueGc collecting(QueueId) const override { return {}; }
  void set_gc(QueueId id, const GcOverrides& overrides) override { gc_overrides[id] = overrides; }
  std::map<QueueId, GcOverrides> gc_overrides;

  std::vector<ShardId> take_wanted_checkpoints() override {
    return std::exchange(wanted_checkpoints, {});
  }
  std::vector<ShardId> wanted_checkpoints;

  std::vector<ShardId> pinning_log() const override {
    return log_.empty() ? std::vector<ShardId>() : std::vector<ShardId>{log_.front().shard};
  }

  Status begin_backup(BackupOptions options) override {
    if (backup_state.stage == BackupState::Stage::kRunning) {
      return Status(Code::kPreconditionFailed, "a backup is being made");
    }
    backup_options = options;
    backup_state = {BackupState::Stage::kRunning, options.target, {}, 0, 0, 0};
    return {};
  }
  void continue_backup() override { backup_state.waiting = false; }
  void cancel_backup() override {
    if (backup_state.stage != BackupState::Stage::kRunning) return;
    backup_state.stage = BackupState::Stage::kFailed;
    backup_state.failure = Status(Code::kConnectionForced, "it was cancelled");
  }
  BackupState backup() const override { return backup_state; }

  std::uint64_t catalog_id() const override { return stored_catalog_id; }
  Status set_catalog_id(std::uint64_t catalog_id) override {
    stored_catalog_id = catalog_id;
    return {};
  }
  void run_in_background(std::function<void()> work, std::function<void()> done) override {
    start([work = std::move(work), done = std::move(done)] {
      work();
      if (done) done();
    });
  }

  DiskStats stats() const override {
    DiskStats stats;
    for (const ReplayedRecord& record : log_) {
      stats.wal_bytes += record.command.size() + record.bodies.size();
    }
    stats.wal_bytes_since_checkpoint = stats.wal_bytes;
    stats.free_bytes = free_bytes;
    stats.wal_space_low = wal_full;
    stats.gc = gc_stats;
    stats.scrub = scrub_stats;
    stats.wal_out_of_space = wal_full;
    return stats;
  }

  void stop() override {
    flush();
    stopped_ = true;
  }

  // ---- ShardCopies

  ShardCopies& copies() override { return *this; }
  std::uint32_t shard_count() const override { return known_shards; }
  void add_shards(std::uint32_t count, std::function<void(Status)> done) override {
    run_in_background([this, count] { known_shards = count; }, [done] { done({}); });
  }
  std::optional<ShardCopy> copy(ShardId shard) const override {
    if (copies_.contains(shard)) return copies_.at(shard);
    return last_index_.contains(shard) ? std::optional(ShardCopy()) : std::nullopt;
  }
  std::uint64_t bytes(ShardId shard) const override {
    std::uint64_t total = 0;
    for (const auto& [id, queue] : queues_) {
      if (queue.shard == shard) total += stored(id).disk_bytes;
    }
    return total;
  }
  void set_copy(ShardId shard, std::uint64_t id, std::uint64_t version,
                std::function<void(Status)> done) override {
    start([=, this] {
      copies_[shard] = {id, version, false};
      done({});
    });
  }
  void drop(ShardId shard, std::uint64_t version, std::function<void(Status)> done) override {
    start([=, this] {
      const auto in_shard = [&](const auto& item) { return item.shard == shard; };
      std::erase_if(queued_, in_shard);
      std::erase_if(written_, in_shard);
      std::erase_if(log_, in_shard);
      std::erase_if(queues_, [&](const auto& entry) { return in_shard(entry.second); });
      committed_.erase(shard);
      last_index_.erase(shard);
      checkpoints_.erase(shard);
      copies_[shard] = {0, version, true};
      done({});
    });
  }
  void recycle(ShardId shard, std::uint64_t version, std::function<void(Status)> done) override {
    drop(shard, version, std::move(done));
  }
  void set_aside(ShardId shard, std::function<void(Status)> done) override {
    start([=, this] {
      copies_[shard].set_aside = true;
      done({});
    });
  }
  std::shared_ptr<const std::optional<std::vector<StagedFile>>> list_staged(ShardId) override {
    return std::make_shared<std::optional<std::vector<StagedFile>>>(std::in_place);
  }
  void discard_staged(ShardId) override {}
  /// Transfers are not faked. Test them with the real engine on a FaultyFileSystem.
  std::unique_ptr<ShardExport> export_shard(ShardId, std::uint64_t) override { return nullptr; }
  std::unique_ptr<ShardImport> import_shard(ShardId, std::uint64_t, std::uint64_t) override {
    return nullptr;
  }

 private:
  struct StoredMessage {
    MessageBatchPtr batch;
    std::uint32_t message = 0;
    std::int64_t arrived_ms = 0;
  };
  struct Queue {
    ShardId shard;
    std::uint64_t incarnation = next_incarnation();  // distinguishes queues that reuse an id
    std::map<Sequence, StoredMessage> messages;
    Sequence last_stored;
  };
  struct Checkpoint {
    LogIndex applied;
    std::string state;
    std::map<QueueId, Queue> queues;
  };

  /// Returns a deep copy, so that stored messages do not pin the caller's buffers.
  static MessageBatchPtr copy_of(const MessageBatch& batch) {
    auto copy = MessageBatch::parse(SharedBytes::from(std::string(batch.serialized().view())),
                                    SharedBytes::from(std::string(batch.bodies().view())));
    return *copy;
  }
  static std::uint64_t next_incarnation() {
    static std::uint64_t incarnation = 0;
    return ++incarnation;
  }
  static Status dropped(QueueId id) {
    return Status(Code::kNotFound, "queue " + std::to_string(id.value) + " has nothing stored");
  }

  void start(std::function<void()> work) { started_.push_back(std::move(work)); }

  void forget_log(ShardId shard, LogIndex applied) {
    std::erase_if(log_, [&](const ReplayedRecord& record) {
      return record.shard == shard && record.index <= applied;
    });
  }

  ExpiredMessages expired(QueueId id, const ExpiryScan& scan) const {
    ExpiredMessages found;
    found.scanned_through = scan.from;
    const auto queue = queues_.find(id);
    if (queue == queues_.end()) return found;
    const auto& messages = queue->second.messages;
    for (auto at = messages.lower_bound(scan.from); at != messages.end(); ++at) {
      const auto& [sequence, entry] = *at;
      ++found.scanned;
      found.scanned_through = sequence;
      // Ignore the TTL of a message that has no arrival time, as the real storage engine does.
      const std::int64_t own =
          entry.arrived_ms == 0 ? kNoExpiration : entry.batch->expiration(entry.message);
      const std::int64_t due_ms = scan.rule.due(sequence, entry.arrived_ms, own);
      if (due_ms > scan.now_ms) {
        found.next_ms = std::min(found.next_ms, due_ms);
        if (scan.head_only) return found;
        continue;
      }
      if (found.ranges.size() == scan.max_ranges) {
        found.scanned_through = Sequence{sequence.value - 1};
        found.more = true;
        break;
      }
      found.ranges.push_back({sequence.value, sequence.value});
    }
    if (!found.ranges.empty()) found.next_ms = scan.now_ms;
    return found;
  }

  LoadedMessages read(QueueId id, const Queue& queue, Sequence from, Sequence through,
                      std::size_t max_bytes) const {
    LoadedMessages loaded;
    loaded.scanned_through = through;
    std::size_t bytes = 0;
    const auto end = queue.messages.upper_bound(through);
    for (auto at = queue.messages.lower_bound(from); at != end; ++at) {
      const auto& [sequence, entry] = *at;
      if (bytes >= max_bytes && bytes > 0) {
        loaded.scanned_through = Sequence{sequence.value - 1};
        break;
      }
      bytes += std::max<std::size_t>(1, entry.batch->body_size(entry.message));
      if (corrupt.contains({id, sequence})) {
        loaded.corrupt.push_back(sequence);
        if (not_quarantined.contains({id, sequence})) loaded.not_quarantined.push_back(sequence);
      } else if (extends(loaded.runs, sequence, entry)) {
        ++loaded.runs.back().count;
      } else {
        loaded.runs.push_back({sequence, entry.batch, entry.message, 1, entry.arrived_ms});
      }
    }
    return loaded;
  }
  static bool extends(const std::vector<MessageRun>& runs, Sequence sequence,
                      const StoredMessage& entry) {
    return !runs.empty() && runs.back().last().next() == sequence &&
           runs.back().batch == entry.batch && runs.back().arrived_ms == entry.arrived_ms &&
           runs.back().begin + runs.back().count == entry.message;
  }

  std::deque<ReplayedRecord> queued_;   // appended but not yet flushed
  std::deque<ReplayedRecord> written_;  // flushed but not yet committed
  std::vector<ReplayedRecord> log_;     // the committed WAL records
  std::map<ShardId, LogIndex> committed_;
  std::map<ShardId, LogIndex> last_index_;
  std::map<ShardId, LogIndex> released_;
  std::map<ShardId, Checkpoint> checkpoints_;
  std::map<ShardId, ShardCopy> copies_;
  std::map<QueueId, Queue> queues_;
  std::deque<std::function<void()>> started_;
  std::deque<std::function<void()>> finished_;
  std::uint64_t flushes_ = 0;
  std::uint64_t loads_ = 0;
  bool stopped_ = false;
};

}  // namespace segue::storage
