#pragma once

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
  std::uint64_t file_bytes = 0;  // size of the active file and all files with unreleased records
  // Bytes written since the oldest record that is still needed. Files from before a restart count
  // at their full size, except the last one.
  std::uint64_t written_bytes = 0;
  bool space_low = false;     // only records with `uses_reserve`, such as acks, are accepted
  std::string space_problem;  // why the next file could not be created, or empty
};

/// Appends to the node's write-ahead log with group commit.
///
/// Call only from the reactor thread, except wants_files() and prepare_files(). Groups and their
/// results travel to and from a dedicated WAL thread through lock-free rings. A write that fails
/// for lack of space is retried; any other write or sync failure is fatal.
class WalWriter {  // NOLINT(*.Padding): the padding prevents false sharing
 public:
  /// Syncs the recovered log and continues it in a new file. Blocks on I/O. Afterwards, call
  /// release() with the checkpoint index of every shard.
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
  /// small group may be written and synced on the calling thread.
  void flush();
  /// Returns the new commit index of each shard that has advanced, sorted by shard. Also resumes a
  /// flush() that was deferred because too many groups were in flight.
  std::vector<Committed> poll();

  /// Marks the shard's records up to `applied` as no longer needed. The next prepare_files()
  /// recycles the files that hold only such records, oldest first.
  void release(ShardId shard, LogIndex applied);
  /// Suspends or resumes the recycling of files.
  void hold(bool holds);
  /// Returns the WAL files that are still needed, in order, ending with the one being written. The
  /// first `used_bytes` of each make up the committed log.
  std::vector<WalFileUse> extent() const { return {used_.begin(), used_.end()}; }
  /// Returns the shards that keep the oldest file from being recycled, because they still need its
  /// records. Returns an empty list if that file is still being written.
  std::vector<ShardId> pinning() const;
  WalUsage usage() const;
  /// Returns the number of the last file known to be in use, or 0 if there is none.
  std::uint64_t current_file() const { return used_.empty() ? 0 : used_.back().number; }
  /// Prevents recycling of files numbered `number` and up, until the next call. The `log_ends` file
  /// records a WAL file number, and startup fails if that WAL file is gone.
  void keep_files_from(std::uint64_t number) { files_.keep_from(number); }
  /// Returns each shard's highest log index that is known to be durable. Counts released records
  /// and the files before the one being written. After a successful stop(), counts all records.
  std::map<ShardId, LogIndex> durable_ends() const;
  /// Returns true if release() has marked every record in the log as no longer needed.
  bool all_released() const;

  /// Returns true if prepare_files() has work to do. After a failure, returns false for about a
  /// second to delay the retry. Cheap and thread-safe.
  bool wants_files() const { return files_.wants_preparation(); }
  /// Recycles released files and preallocates new ones. Blocks while zero-filling files, so it
  /// normally runs on the background thread. Must not be called after stop(). Failures surface
  /// through append() and usage() until a later call succeeds.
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
  };
  /// The WAL thread's reply to the reactor after writing the records of one or more flush() calls.
  struct Report {
    std::vector<WalFileProgress> progress;
    std::uint64_t handovers = 0;
    std::uint64_t bytes = 0;
  };

  WalWriter(FileSystem& files, WalOptions options, const RecoveredWal& recovered);

  // Called on the reactor thread.
  Status start(const RecoveredWal& recovered);
  Status check_space(std::uint64_t bytes, bool uses_reserve) const;
  std::uint64_t room() const;
  bool write_inline();
  void hand_over();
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
  std::uint64_t queued_bytes_ = 0;    // size of `queued_`
  bool flush_wanted_ = false;         // a flush() is deferred until the WAL thread catches up
  std::uint64_t flight_bytes_ = 0;    // bytes passed to the WAL thread, not yet reported written
  std::uint64_t in_flight_ = 0;       // flushes passed to the WAL thread, not yet reported written
  std::vector<Committed> committed_;  // commit indexes for the next poll(); shards may repeat
  std::deque<WalFileUse> used_;       // files that are still needed; the one being written is last
  /// True if used_.back() is the active file. False after starting on a full disk, until a file is
  /// available.
  bool writing_ = false;
  // The part of the log that is still needed, in spans of about 1 MiB. This lets release() reduce
  // written_bytes_ in smaller steps than entire files.
  std::deque<LogSpan> spans_;
  std::uint64_t written_bytes_ = 0;  // total size of the spans
  std::map<ShardId, LogIndex> released_;
  bool held_ = false;
  bool stopped_ = false;

  // Shared by both threads.
  SpscRing<Handover> handovers_;
  SpscRing<Report> reports_;
  ThreadSignal signal_;                    // wakes the WAL thread
  std::atomic<bool> report_waits_{false};  // the reactor was woken and has not polled yet

  // owned_ is a lock for the members below. The WAL thread takes it to write or sync, and the
  // reactor takes it to write a small group commit itself.
  std::atomic<bool> owned_{false};
  WalAppender appender_;
  std::optional<TimePoint> unsynced_since_;
  Status stop_status_;

  std::thread thread_;
};

}  // namespace segue::storage
