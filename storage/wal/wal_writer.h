#pragma once

#include <algorithm>
#include <atomic>
#include <cstdint>
#include <deque>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <thread>
#include <vector>

#include "common/base/clock.h"
#include "common/base/ids.h"
#include "common/base/status.h"
#include "storage/api/log_record.h"
#include "storage/api/wal_options.h"
#include "storage/io/file_system.h"
#include "storage/io/spsc_ring.h"
#include "storage/io/thread_signal.h"
#include "storage/wal/wal_appender.h"
#include "storage/wal/wal_files.h"
#include "storage/wal/wal_recovery.h"

namespace segue::storage {

/// The WAL's disk usage. A record is unreleased until WalWriter::release() marks it as no longer
/// needed, normally after a checkpoint.
struct WalUsage {
  /// The total size of the WAL files that are still needed, including the one being written.
  std::uint64_t file_bytes = 0;
  /// The approximate number of bytes logged since the oldest record that is still needed.
  ///
  /// Each file recovered at startup counts as full, except the newest. This triggers a checkpoint
  /// sooner, so that repeated restarts cannot fill the disk with nearly empty files.
  std::uint64_t written_bytes = 0;
  /// True if the WAL is almost out of disk space. It then accepts only records that set
  /// LogRecord::uses_reserve, such as acks.
  bool space_low = false;
  /// The error that prevented creating the next WAL file, or success.
  Status space_problem;
  /// Increases when a checkpoint would let an idle WAL shrink.
  std::uint64_t shrink_requests = 0;
};

/// Appends to the node's write-ahead log with group commit.
///
/// A dedicated WAL thread does most of the writing. It exchanges records and results with the
/// reactor through lock-free queues. A write that fails for lack of space is retried. Any other
/// write or sync failure is fatal.
///
/// Reactor thread only, except for wants_files() and prepare_files().
class WalWriter {  // NOLINT(*.Padding): the padding prevents false sharing
 public:
  /// Opens the WAL for writing after recovery. Syncs the recovered log and starts a new file.
  /// Blocks on I/O. The caller must then call release() for each shard, with the last log index
  /// that its checkpoint covers.
  static Result<std::unique_ptr<WalWriter>> open(FileSystem& files, WalOptions options,
                                                 const RecoveredWal& recovered);
  /// Calls stop() if needed.
  ~WalWriter();
  WalWriter(const WalWriter&) = delete;
  WalWriter& operator=(const WalWriter&) = delete;

  /// Queues `record` for the next flush(), without locking or I/O.
  ///
  /// Returns NO_SPACE if the log cannot grow and has no room for the record. Only records with
  /// `uses_reserve` may use the reserved space. Returns CONTENT_TOO_LARGE above 1 GiB, and IO_ERROR
  /// after a fatal failure.
  Status append(LogRecord record);
  /// Starts writing the queued records as one group commit. If no other write is in progress, a
  /// small group may be written and synced on the calling thread. Returns false if poll() would
  /// find no new commit, except from the WAL thread.
  bool flush();
  /// See DiskLog.
  void stop_writing_inline() { writes_inline_ = false; }
  void probe();
  LogTimings timings() const;
  /// Returns the commit index of each shard that has committed records since the last call. The
  /// result is sorted by shard. Also retries a flush() that was postponed because the WAL thread
  /// was behind.
  std::vector<Committed> poll();

  /// Chooses between keeping full-size files and the reserve ready, and sizing the files by the
  /// load.
  void set_reserving(bool reserving) { reserving_ = reserving; }
  /// Reports the disk's free space. While a reserve is kept, append() then accepts messages beyond
  /// the prepared files only as far as that space can hold them. Otherwise a burst could use up the
  /// reserve before a failed write reveals that the disk is full.
  void set_free_bytes(std::uint64_t bytes);

  /// Marks the shard's records up to `applied` as no longer needed. The next prepare_files()
  /// recycles the files that hold only such records, oldest first.
  void release(ShardId shard, LogIndex applied);
  /// Suspends the recycling of WAL files while `holds` is true, so that a backup can copy them.
  void hold(bool holds);
  /// Recycles a file that WalOptions::holds has kept, in this run or an earlier one.
  void release_held(const WalFileUse& file) { files_.release_held(file.number, file.file_bytes); }
  const WalOptions& options() const { return options_; }
  /// Returns the WAL files that are still needed, oldest first. In each file, the committed records
  /// end at offset `used_bytes`.
  std::vector<WalFileUse> extent() const { return {used_.begin(), used_.end()}; }
  /// Returns the shards that keep the oldest file from being recycled, because they still need its
  /// records. Returns an empty list if that file is still being written.
  std::vector<ShardId> pinning() const;
  WalUsage usage() const;
  /// Returns the file number of the newest WAL file in use, or 0 if there is none.
  std::uint64_t current_file() const { return used_.empty() ? 0 : used_.back().number; }
  /// Protects WAL file `number` and all later files from recycling. Each call replaces the previous
  /// one. This is needed because startup fails if the WAL file named in the `log_ends` file is
  /// missing.
  void keep_files_from(std::uint64_t number) { files_.keep_from(number); }
  /// Returns each shard's highest log index that is synced or was passed to release().
  std::map<ShardId, LogIndex> durable_ends() const;
  /// Returns true if release() has marked every record in the log as no longer needed.
  bool all_released() const;

  /// Returns true if prepare_files() has work to do. After a failure, returns false for about a
  /// second to delay the retry. Cheap and thread-safe.
  bool wants_files() const { return files_.wants_preparation(); }
  /// Recycles obsolete WAL files and preallocates new ones. Blocks on I/O, so it normally runs on
  /// the background thread. If it fails, usage() reports the error and append() may return
  /// NO_SPACE. Must not be called after stop().
  void prepare_files() { files_.prepare(); }
  /// Makes the next prepare_files() free disk space by deleting one obsolete file kept for reuse.
  /// Files already prepared for writing stay.
  void give_up_spare_file() { files_.give_up_spare(); }

  /// Syncs all queued records, writes a clean-shutdown marker and joins the WAL thread. Only poll()
  /// may be called afterwards. Returns NO_SPACE or IO_ERROR if records could not be written.
  Status stop();

 private:
  /// The records that one flush() passes to the WAL thread.
  struct Handover {
    std::vector<LogRecord> records;
    std::uint64_t bytes = 0;
    bool switches_file = false;  // before the records are written
    bool probes = false;
  };
  /// The WAL thread's reply to the reactor after writing the records of one or more flush() calls.
  struct Report {
    std::vector<WalFileProgress> progress;
    std::uint64_t handovers = 0;
    std::uint64_t bytes = 0;
    Duration took{0};
  };

  /// The end of one shard's records in the log.
  struct ShardEnd {
    LogIndex written{};
    std::uint64_t group = 0;  // the group commit whose sync makes `written` durable
    LogIndex synced{};        // the durable index until then

    LogIndex durable(std::uint64_t synced_group) const {
      return group <= synced_group ? written : synced;
    }
  };

  WalWriter(FileSystem& files, WalOptions options, const RecoveredWal& recovered);

  // Called on the reactor thread.
  Status start(const RecoveredWal& recovered);
  Status check_space(std::uint64_t bytes, bool uses_reserve) const;
  std::uint64_t room() const;
  bool commit_unwritten();
  bool write_inline();
  void hand_over(bool switches_file = false, bool probes = false);
  /// Adapts the files to the load, and leaves the current one if it has the wrong size.
  void follow_load();
  /// Does the work of the WAL thread, for a writer that has none.
  void write_without_thread();
  void drain_reports();
  void begin_file(std::uint64_t number);
  void take_report(Report& report);
  struct LogSpan {
    std::uint64_t bytes = 0;
    std::map<ShardId, LogIndex> highest;
  };
  void release_files();
  bool is_released(const std::map<ShardId, LogIndex>& highest) const;
  void note_written(std::uint64_t bytes, const std::vector<Committed>& highest);
  LogIndex released(ShardId shard) const;
  void finish_log();
  void fail_stop(const Status& status);

  // Called on the WAL thread.
  void run();
  bool take_handovers(std::vector<Handover>& taken);
  void write_handovers(const std::vector<Handover>& taken);
  Status write_records(const std::vector<Handover>& taken, Report& report);
  std::optional<Duration> sync_if_due();

  // Called on either thread. own() and disown() lock and unlock the log for writing.
  void own();
  bool try_own() { return !owned_.exchange(true, std::memory_order_acquire); }
  void disown();
  Status sync_log();
  void note_writing();
  void note_unsynced();
  void fail(const Status& status);

  const WalOptions options_;
  const SystemClock system_clock_;
  const Clock& clock_;
  WalFiles files_;
  std::atomic<bool> stopping_{false};
  std::atomic<bool> failed_{false};

  // Accessed only by the reactor thread.
  std::vector<LogRecord> queued_;
  std::uint64_t queued_bytes_ = 0;  // total encoded size of the records in `queued_`
  /// True if flush() was postponed because the WAL thread was behind. poll() retries it.
  bool flush_wanted_ = false;
  /// The number of bytes that the reactor is waiting for the WAL thread to write.
  std::uint64_t flight_bytes_ = 0;
  /// The number of flush() calls that the WAL thread has not answered yet.
  std::uint64_t in_flight_ = 0;
  /// New commit indexes for the next poll() to return. A shard may appear more than once.
  std::vector<Committed> committed_;
  std::deque<WalFileUse> used_;  // the WAL files that are still needed, oldest first
  /// True if used_.back() is the active file. False after starting on a full disk, until a file is
  /// available.
  bool writing_ = false;
  /// Divides the records that are still needed into spans of about 1 MiB. This lets release() lower
  /// written_bytes_ without waiting for an entire file to become obsolete.
  std::deque<LogSpan> spans_;
  std::uint64_t written_bytes_ = 0;  // total size of `spans_`
  std::map<ShardId, LogIndex> released_;
  std::map<ShardId, ShardEnd> ends_;
  WalLoad load_;
  bool reserving_ = options_.reserving;
  /// The bytes that may still be appended without prepared files. See set_free_bytes().
  std::uint64_t affordable_bytes_ = UINT64_MAX;
  std::uint64_t shrink_requests_ = 0;
  LogTimings timings_;
  bool writes_inline_ = true;
  bool held_ = false;
  bool stopped_ = false;

  // Shared by both threads.
  SpscRing<Handover> handovers_;
  SpscRing<Report> reports_;
  ThreadSignal signal_;  // wakes the WAL thread
  /// Avoids waking the reactor more than once for unread reports. The WAL thread sets this flag
  /// when it wakes the reactor. The reactor clears it before reading `reports_`.
  std::atomic<bool> report_waits_{false};
  /// When the WAL thread began its current write, or max() if there is none.
  std::atomic<TimePoint> writing_since_{TimePoint::max()};

  // owned_ is a lock for the members below. The WAL thread takes it to write or sync, and the
  // reactor takes it to write a small group commit itself.
  std::atomic<bool> owned_{false};
  WalAppender appender_;
  std::optional<TimePoint> unsynced_since_;
  Status stop_status_;

  std::thread thread_;
};

}  // namespace segue::storage
