#pragma once

#include <atomic>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <vector>

#include "common/base/clock.h"
#include "storage/api/disk_data_center.h"
#include "storage/backup/online_backup.h"
#include "storage/checkpoint/checkpoint_job.h"
#include "storage/copy/file_shard_copies.h"
#include "storage/directory/data_directory.h"
#include "storage/engine/segment_scrubber.h"
#include "storage/gc/compactor.h"
#include "storage/io/background_thread.h"
#include "storage/io/bad_blocks.h"
#include "storage/recovery/wal_high_water_marks.h"
#include "storage/segment/segment_context.h"
#include "storage/store/segment_store.h"
#include "storage/wal/wal_writer.h"

namespace segue::storage {

/// The node's storage engine, implemented on files. Combines the WAL, the segment store and
/// checkpoints.
class FileDiskDataCenter final : public DiskDataCenter {
 public:
  using ShardsReady = std::function<Status(DiskDataCenter&, std::vector<RecoveredShard>)>;
  using Replay = std::function<Status(const ReplayedRecord&)>;

  /// Like open_disk_data_center(), but runs background work on `executor`.
  static Result<OpenedDisk> open(FileSystem& files, DiskOptions options,
                                 std::unique_ptr<BackgroundExecutor> executor,
                                 const ShardsReady& shards_ready, const Replay& replay);
  ~FileDiskDataCenter() override;

  Status append(LogRecord record) override;
  bool flush() override;
  void stop_writing_inline() override { wal_->stop_writing_inline(); }
  void probe() override { wal_->probe(); }
  LogTimings timings() const override { return wal_->timings(); }
  std::vector<Committed> poll() override;
  void store(ShardId shard, QueueId queue, std::vector<MessageRun> runs,
             std::function<void(Status)> done) override;
  void load(QueueId queue, Sequence from, Sequence through, std::size_t max_bytes,
            std::function<void(Result<LoadedMessages>)> done) override;
  std::uint64_t settle(QueueId queue, Sequence first, Sequence last) override;
  void find_due(QueueId queue, const DueScan& scan, std::function<void(FoundDue)> done) override;
  std::int64_t next_expiry_ms(QueueId queue, const ExpiryScan& scan) const override;
  void find_expired(QueueId queue, const ExpiryScan& scan,
                    std::function<void(Result<ExpiredMessages>)> done) override;
  void drop_queue(QueueId queue) override;
  std::optional<NumberRange> valid_run(QueueId queue, Sequence from,
                                       Sequence through) const override;
  std::uint64_t body_bytes(QueueId queue, Sequence first, Sequence last) const override;
  StoredQueue stored(QueueId queue) const override;
  void checkpoint(ShardId shard, LogIndex applied, std::string state,
                  std::function<void(Status)> done) override;
  void release_log(ShardId shard, LogIndex applied) override;
  std::vector<ShardId> pinning_log() const override;
  std::vector<ShardId> take_wanted_checkpoints() override;
  std::vector<StoredSegment> segments(QueueId queue, Sequence after, std::size_t limit,
                                      const ExpiryRule& rule) const override;
  Status collect(GcCommand command, std::optional<QueueId> queue) override;
  QueueGc collecting(QueueId queue) const override;
  void set_gc(QueueId queue, const GcOverrides& overrides) override;
  Status begin_backup(BackupOptions options) override;
  void continue_backup() override { backup_->resume(); }
  void cancel_backup() override { backup_->cancel(); }
  BackupState backup() const override { return backup_->state(); }
  void run_in_background(std::function<void()> work, std::function<void()> done) override;
  std::uint64_t catalog_id() const override { return directory_->catalog_id(); }
  Status set_catalog_id(std::uint64_t catalog_id) override {
    return directory_->set_catalog_id(files_, catalog_id);
  }
  DiskStats stats() const override;
  ShardCopies& copies() override { return copies_; }
  HeldLog* held_log() override { return &copies_.held_log(); }
  void stop() override;

  const SegmentStore& segment_store() const { return segments_; }
  bool gc_is_idle() const { return !collector_ || collector_->idle(); }

 private:
  struct CheckpointCall {
    LogIndex applied;
    std::string state;
    std::function<void(Status)> done;
  };

  FileDiskDataCenter(FileSystem& files, DiskOptions options,
                     std::unique_ptr<BackgroundExecutor> executor,
                     std::unique_ptr<DataDirectory> directory);

  Result<OpenedDisk> recover(std::unique_ptr<FileDiskDataCenter> self,
                             const ShardsReady& shards_ready, const Replay& replay);
  /// Reads and verifies the entire log without modifying it.
  Result<RecoveredWal> verify_log(const std::vector<RecoveredShard>& shards, VerifiedLog& found);
  Status replay_log(const std::vector<RecoveredShard>& shards, const RecoveredWal& verified,
                    const Replay& replay);
  WalRecoveryOptions log_options(const std::vector<RecoveredShard>& shards) const;
  WalOptions wal_options();
  void begin_checkpoint(ShardId shard, CheckpointCall call);
  void hold_for_backup(bool holds);
  void end_checkpoint(ShardId shard, const CheckpointJob& job, CheckpointCall& call);
  TimePoint now() const;
  void prepare_wal_files();
  /// Returns false if the `log_ends` file is missing or damaged.
  Result<bool> load_log_ends();
  /// Saves the current WAL file number and each shard's last durable log index in the `log_ends`
  /// file. The next startup uses them to detect lost records. Writes in the background, once per
  /// second and for each new WAL file, unless nothing has changed.
  void update_log_ends(TimePoint time);
  struct LogEndsWritten {
    Status status;
    bool removed = false;  // true if the old `log_ends` file was deleted because the write failed
  };
  /// Writes the `log_ends` file synchronously.
  void write_log_ends();
  /// Saves the WAL positions in `note` to the `log_ends` file. If the write fails, deletes the
  /// old file if it names another WAL file, `marked_file`. Callable from any thread.
  LogEndsWritten put_log_ends(const WalMarks& note, std::uint64_t marked_file) const;
  /// Prepares to rewrite the `log_ends` file, which names a WAL file that must exist at startup.
  /// Protects both the old and the new WAL file from recycling, because a crash may interrupt the
  /// rewrite.
  void begin_log_ends();
  void end_log_ends(const LogEndsWritten& written);
  void refresh_free_bytes(TimePoint time);
  /// Brings the next refresh forward if `bytes` are a noticeable part of the free space.
  void on_space_taken(std::uint64_t bytes);
  /// Records the free space, and decides whether to keep the reserves.
  void set_free_bytes(std::uint64_t bytes);
  void report_damage();

  FileSystem& files_;
  const DiskOptions options_;
  std::unique_ptr<DataDirectory> directory_;
  const SystemClock clock_;
  Logger no_log_;  // used if the caller supplies no logger
  Logger& log_;
  // A file system wrapper that returns zeros for bad sectors instead of failing the read. The WAL
  // does not use it, because the WAL must be fully readable.
  BadBlocksFileSystem tolerant_files_;
  std::mutex damage_mutex_;  // guards damage_, which the background thread adds to
  std::vector<SegmentDamage> damage_;
  std::atomic<bool> has_damage_{false};  // saves poll() the lock
  SegmentContext context_;
  std::unique_ptr<BackgroundExecutor> executor_;
  SegmentStore segments_;
  std::optional<Compactor> collector_;
  std::optional<SegmentScrubber> scrubber_;
  std::unique_ptr<WalWriter> wal_;
  CopyTable copy_table_;
  FileShardCopies copies_;
  WalHighWaterMarks log_ends_;
  std::optional<WalHighWaterMarks> outer_log_ends_;  // see DiskOptions::outer_log_ends
  std::uint64_t last_marked_file_ = 0;
  // The number of the WAL file that the next startup expects to find, as saved in `log_ends`. 0 if
  // none is saved.
  std::uint64_t durable_marked_file_ = 0;
  bool writing_log_ends_ = false;
  bool log_ends_failed_ = false;  // true if the last write of `log_ends` failed
  TimePoint log_ends_due_{};
  // Limits each shard to one checkpoint at a time. Maps each shard that is writing a checkpoint to
  // its queued checkpoint() calls.
  std::map<ShardId, std::vector<CheckpointCall>> checkpoints_;
  // Set while checkpoints are postponed, because a backup needs the files to stay unchanged.
  bool defers_checkpoints_ = false;
  std::vector<std::pair<ShardId, CheckpointCall>> deferred_checkpoints_;
  std::unique_ptr<OnlineBackup> backup_;
  bool preparing_wal_files_ = false;
  bool refreshing_free_bytes_ = false;
  std::optional<TimePoint> free_bytes_refreshed_;
  std::uint64_t free_bytes_ = 0;
  // Running totals of the bytes that were passed to store(), that it has written, and that it had
  // written when `free_bytes_` was measured.
  std::uint64_t submitted_bytes_ = 0;
  std::uint64_t written_bytes_ = 0;
  std::uint64_t measured_bytes_ = 0;
  bool reserving_ = true;
};

}  // namespace segue::storage
