#pragma once

#include <algorithm>
#include <atomic>
#include <chrono>
#include <limits>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <sstream>
#include <string>
#include <utility>
#include <vector>

#include "segue/v1/types.pb.h"
#include "storage/engine/file_disk_data_center.h"
#include "storage/recovery/missing_messages.h"
#include "tests/fakes/capture_logger.h"
#include "tests/fakes/eventually.h"
#include "tests/fakes/faulty_file_system.h"
#include "tests/storage/store/segment_fixture.h"

namespace segue::storage {

/// A queue's unsettled message bodies, by sequence.
using ModelQueue = std::map<std::uint64_t, std::string>;
using Model = std::map<std::uint64_t, ModelQueue>;

inline std::uint64_t count(const Model& model) {
  std::uint64_t messages = 0;
  for (const auto& [queue, stored] : model) messages += stored.size();
  return messages;
}

/// A clock that advances by a millisecond on every reading, so that timeouts cost no real time.
/// Thread-safe.
class RunningClock final : public Clock {
 public:
  TimePoint now() const override {
    return TimePoint(std::chrono::milliseconds(milliseconds_ += paused_ ? 0 : 1));
  }
  std::int64_t wall_ms() const override { return milliseconds_; }
  void advance(std::chrono::milliseconds time) { milliseconds_ += time.count(); }
  void set_paused(bool paused) { paused_ = paused; }
  bool paused() const { return paused_; }

 private:
  mutable std::atomic<std::int64_t> milliseconds_{1'000'000};
  std::atomic<bool> paused_ = false;
};

/// A minimal node for testing DiskDataCenter. It logs commands, applies them once committed, stores
/// messages, checkpoints and recovers. A failure that would terminate a real node sets dead().
class ModelNode {
 public:
  /// With kThread, the WAL thread's speed decides how many polls a commit takes. That shifts the
  /// background work, so the same operations can leave different files. kDeterministic has no
  /// thread, but cannot wait for space on a full disk.
  enum class Wal { kThread, kDeterministic };

  /// `steps` returns the number of background steps to run per poll. By default all of them run.
  ModelNode(FaultyFileSystem& files, std::uint64_t segment_bytes = 4096,
            std::function<int()> steps = {}, const std::string& directory = "/data",
            Wal wal = Wal::kThread)
      : files_(files), random_(files.fingerprint()) {
    DiskOptions options;
    options.directory = directory;
    options.cluster = "c";
    options.node_id = "n";
    options.shard_count = kShards;
    options.wal_file_bytes = 16 << 10;
    options.wal_reserve_bytes = 8 << 10;
    options.segment_bytes = segment_bytes;
    options.gc = gc_options();
    options.logger = &logger_.logger();
    options.clock = &clock_;
    // Seed the WAL's checksum salts, so that the same operations always produce the same bytes on
    // disk.
    options.random = &random_;
    if (wal == Wal::kDeterministic) options.wal_may_write = [] { return true; };
    options.fatal = [this](const Status&) { dead_ = true; };
    auto opened = FileDiskDataCenter::open(
        files, options, std::make_unique<InlineExecutor>([this, steps = std::move(steps)] {
          if (clock_.paused()) return 0;
          return steps ? steps() : std::numeric_limits<int>::max();
        }),
        [this](DiskDataCenter& disk, const std::vector<RecoveredShard>& shards) {
          disk_ = &disk;
          for (const RecoveredShard& shard : shards) restore(shard);
          return Status();
        },
        [this](const ReplayedRecord& record) {
          note_replayed(std::string(record.command.view()));
          apply(record.shard, std::string(record.command.view()));
          return Status();
        });
    opened_ = opened.is_ok() ? Status() : opened.status();
    if (!opened.is_ok()) {
      dead_ = true;
      return;
    }
    for (const Committed& end : opened->log_ends) index_[end.shard] = end.up_to;
    own_ = std::move(opened->disk);
    recovered_.clear();  // the recovered state is needed only during WAL replay
  }

  /// Returns options that collect even tiny amounts of garbage, with no effective rate limit.
  static GcOptions gc_options() {
    GcOptions gc;
    gc.thresholds.min_bytes = 500;
    gc.thresholds.min_messages = 5;
    gc.thresholds.slack_bytes = 200;
    gc.bytes_per_second = 1ull << 40;
    gc.keeps_reserve = true;
    return gc;
  }

  const Status& opened() const { return opened_; }
  bool dead() const { return dead_; }
  DiskDataCenter& disk() { return *own_; }
  RunningClock& clock() { return clock_; }
  const CaptureLogger& log() const { return logger_; }
  /// Returns the messages that recovery reported as lost with missing segment files.
  std::vector<MissingMessages::Loss> losses() const { return missing_.losses(); }

  /// Logs a command and applies it once committed: "E queue first last" enqueues, "S queue first
  /// last" settles, and "D queue" deletes. After a false result, the command may or may not be in
  /// the WAL.
  bool run(std::uint64_t queue, const std::string& command) {
    const ShardId shard = shard_of(queue);
    LogRecord record;
    record.shard = shard;
    record.index = index_[shard].next();
    record.command = command;
    record.uses_reserve = command[0] != 'E';
    if (const Status appended = own_->append(std::move(record)); !appended.is_ok()) {
      if (appended.code() != Code::kNoSpace) dead_ = true;
      return false;
    }
    index_[shard] = index_[shard].next();
    own_->flush();
    if (!wait_for_commit(shard)) {
      dead_ = true;
      return false;
    }
    own_->poll();
    apply(shard, command);
    return true;
  }

  /// Starts writing the queue's first `count` in-memory messages to segments.
  void store(std::uint64_t queue, std::size_t count) {
    std::vector<MessageRun> runs;
    std::vector<std::uint64_t> sequences;
    for (const auto& [sequence, body] : memory_[queue]) {
      if (sequences.size() == count) break;
      if (storing_[queue].contains(sequence)) continue;
      sequences.push_back(sequence);
      runs.push_back(as_stored(queue, sequence, body));
    }
    if (runs.empty()) return;
    storing_[queue].insert(sequences.begin(), sequences.end());
    own_->store(shard_of(queue), QueueId{queue}, std::move(runs),
                [this, queue, sequences, attempt = attempts_[queue]](const Status& status) {
                  if (attempt != attempts_[queue]) return;
                  if (!status.is_ok()) {
                    // A failed store() also rolls back the queue's later store() calls, whose
                    // callbacks have yet to run. Ignore those callbacks, and include their messages
                    // in the retry.
                    ++attempts_[queue];
                    storing_[queue].clear();
                    return;
                  }
                  for (const std::uint64_t sequence : sequences) {
                    storing_[queue].erase(sequence);
                    memory_[queue].erase(sequence);
                  }
                });
  }

  /// Checkpoints the shard. Returns true on success.
  bool checkpoint(ShardId shard) {
    for (const auto& [queue, messages] : memory_) {
      if (shard_of(queue) == shard) store(queue, ~std::size_t{0});
    }
    std::ostringstream state;
    for (const auto& [queue, next] : next_) {
      if (shard_of(queue) == shard) state << queue << " " << next << "\n";
    }
    // A backup can hold the checkpoint back until after this call has returned.
    const auto result = std::make_shared<std::optional<Status>>();
    own_->checkpoint(shard, index_[shard], state.str(),
                     [result](Status status) { *result = std::move(status); });
    for (int i = 0; i < 1000 && !*result && !dead_; ++i) own_->poll();
    return *result && (*result)->is_ok();
  }

  std::uint64_t next_sequence(std::uint64_t queue) const {
    const auto next = next_.find(queue);
    return next == next_.end() ? 1 : next->second;
  }

  /// Returns all messages in memory and on disk, or nullopt if the disk cannot be read.
  std::optional<Model> stored() {
    Model all;
    std::set<std::uint64_t> queues;
    for (const auto& [queue, messages] : memory_) queues.insert(queue);
    for (const auto& [queue, next] : next_) queues.insert(queue);
    for (const std::uint64_t queue : queues) {
      ModelQueue messages = memory_[queue];
      if (!read_stored(queue, messages)) return {};
      if (!messages.empty()) all[queue] = std::move(messages);
    }
    return all;
  }

  /// Starts using a shard that was installed at run time.
  void open(const RecoveredShard& shard) {
    restore(shard);
    index_[shard.shard] = shard.applied;
  }
  /// Forgets a shard without changing its files.
  void close(ShardId shard) {
    const auto in_shard = [&](const auto& entry) { return shard_of(entry.first) == shard; };
    std::erase_if(next_, in_shard);
    std::erase_if(recovered_, in_shard);
    std::erase_if(memory_, in_shard);
    std::erase_if(storing_, in_shard);
    index_.erase(shard);
  }
  LogIndex index(ShardId shard) { return index_[shard]; }

  void poll() { own_->poll(); }
  void stop() { own_->stop(); }

  static constexpr std::uint32_t kShards = 2;
  static ShardId shard_of(std::uint64_t queue) {
    return ShardId{static_cast<std::uint16_t>(queue % kShards)};
  }
  static std::string body(std::uint64_t queue, std::uint64_t sequence) {
    return "q" + std::to_string(queue) + " " + body_of(sequence);
  }

 private:
  /// Waits until the shard's last record is committed. Time and background work are paused
  /// meanwhile, so that a test's course depends little on the speed of the WAL thread.
  bool wait_for_commit(ShardId shard) {
    bool committed = false;
    const bool ended = eventually([&] {
      if (dead_ || files_.halted()) return true;
      // Pause background work, unless the WAL is full and needs that work to free space.
      clock_.set_paused(true);
      if (own_->stats().wal_out_of_space) clock_.set_paused(false);
      for (const Committed& commit : own_->poll()) {
        if (commit.shard == shard && commit.up_to == index_[shard]) committed = true;
      }
      return committed;
    });
    clock_.set_paused(false);
    return ended && committed;
  }

  void restore(const RecoveredShard& shard) {
    std::istringstream state(shard.state);
    for (std::uint64_t queue = 0, next = 0; state >> queue >> next;) next_[queue] = next;
    for (const MissingSegment& segment : shard.missing) missing_.add(segment);
    for (const StoredQueue& stored : shard.queues) {
      recovered_[stored.id.value] = stored.last_stored.value;
    }
  }

  /// Wraps one message for store(). Messages in odd-numbered queues get an arrival time and a TTL.
  static MessageRun as_stored(std::uint64_t queue, std::uint64_t sequence,
                              const std::string& body) {
    if (queue % 2 == 0) return {Sequence{sequence}, batch_of({body}), 0, 1};
    v1::MessageHeader header;
    // The TTLs are unordered but all have four digits, so that headers have equal sizes.
    header.mutable_properties()->set_expiration(std::to_string(1000 + sequence * 7919 % 9000));
    MessageBatchBuilder builder;
    builder.add(header.SerializeAsString(), SharedBytes::from(body));
    auto batch =
        MessageBatch::parse(SharedBytes::from(builder.take().batch), SharedBytes::from(body));
    return {Sequence{sequence}, std::move(batch).value(), 0, 1,
            static_cast<std::int64_t>(1'000'000 + sequence)};
  }

  void note_replayed(const std::string& command) {
    std::istringstream in(command);
    char kind = 0;
    std::uint64_t queue = 0, first = 0, last = 0;
    in >> kind >> queue >> first >> last;
    if (kind == 'D') {
      missing_.forget(QueueId{queue});
    } else {
      missing_.found_in_log(QueueId{queue}, Sequence{first}, Sequence{last});
    }
  }

  void apply(ShardId, const std::string& command) {
    std::istringstream in(command);
    char kind = 0;
    std::uint64_t queue = 0, first = 0, last = 0;
    in >> kind >> queue >> first >> last;
    if (kind == 'E') {
      for (std::uint64_t s = first; s <= last; ++s) {
        // During replay, skip messages up to the last sequence recovered from segments. Each of
        // them is already on disk, or is settled by a later WAL record.
        if (s > recovered_[queue]) memory_[queue][s] = body(queue, s);
      }
      next_[queue] = std::max(next_sequence(queue), last + 1);
    } else if (kind == 'S') {
      auto& messages = memory_[queue];
      messages.erase(messages.lower_bound(first), messages.upper_bound(last));
      disk_->settle(QueueId{queue}, Sequence{first}, Sequence{last});
    } else {
      memory_.erase(queue);
      recovered_.erase(queue);
      next_.erase(queue);
      disk_->drop_queue(QueueId{queue});
    }
  }

  bool read_stored(std::uint64_t queue, ModelQueue& messages) {
    for (std::uint64_t from = 1; from <= next_sequence(queue);) {
      std::optional<Result<LoadedMessages>> loaded;
      own_->load(QueueId{queue}, Sequence{from}, Sequence{next_sequence(queue)}, 300,
                 [&](Result<LoadedMessages> result) { loaded = std::move(result); });
      for (int i = 0; i < 1000 && !loaded; ++i) own_->poll();
      if (!loaded || !loaded->is_ok() || !(*loaded)->corrupt.empty()) return false;
      for (const MessageRun& run : (*loaded)->runs) {
        for (std::uint32_t i = 0; i < run.count; ++i) {
          messages[run.first.value + i] = std::string(run.batch->body(run.begin + i));
        }
      }
      from = (*loaded)->scanned_through.value + 1;
    }
    return true;
  }

  FaultyFileSystem& files_;
  SeededRandom random_;
  RunningClock clock_;
  CaptureLogger logger_;
  std::atomic<bool> dead_ = false;
  Status opened_;
  DiskDataCenter* disk_ = nullptr;
  MissingMessages missing_;
  std::map<ShardId, LogIndex> index_;
  std::map<std::uint64_t, std::uint64_t> next_;
  std::map<std::uint64_t, std::uint64_t> recovered_;
  std::map<std::uint64_t, ModelQueue> memory_;
  std::map<std::uint64_t, std::set<std::uint64_t>> storing_;
  std::map<std::uint64_t, std::uint64_t> attempts_;  // number of failed store() calls, by queue
  std::unique_ptr<DiskDataCenter> own_;
};

}  // namespace segue::storage
