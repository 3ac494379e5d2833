#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "common/base/clock.h"
#include "common/base/step.h"
#include "common/process/logging.h"
#include "storage/api/disk_maintenance.h"
#include "storage/backup/backup_copy.h"
#include "storage/backup/backup_manifest.h"
#include "storage/io/background_thread.h"
#include "storage/wal/wal_recovery.h"

namespace segue::storage {

/// The subdirectory of a data directory that holds hard links during an online backup. Startup
/// removes it.
inline constexpr const char* kBackupLinksName = "backup.links";

/// Takes a crash-consistent backup of a running node's data directory.
///
/// The backup has four steps. Checkpointing and WAL recycling are paused during the first three.
/// 1. Hard-link the segments, checkpoints and `log_ends` file, to protect them from deletion.
/// 2. Take the snapshot, which only notes where the WAL ends.
/// 3. Copy the WAL, indexes and checkpoints.
/// 4. Copy the append-only .data files at a limited rate.
///
/// Belongs to the reactor thread. Stop or abandon the executor before destroying this object.
class OnlineBackup {
 public:
  struct Parts {
    FileSystem& files;
    FileSystem& messages;  // reads segment files without failing on bad sectors
    BackgroundExecutor& executor;
    Logger& log;
    const Clock& clock;
    std::string root;  // the data directory
    Identity identity;
    /// Suspends (true) or resumes (false) checkpoints and WAL recycling.
    std::function<void(bool)> hold;
    /// Returns the WAL files and their committed sizes.
    std::function<std::vector<WalFileUse>()> log_extent;
  };
  explicit OnlineBackup(Parts parts) : parts_(std::move(parts)) {}

  Status begin(BackupOptions options);
  /// See DiskMaintenance::continue_backup().
  void resume();
  void cancel();
  /// Starts the next copy job once the rate limit allows it.
  void poll(TimePoint now);
  const BackupState& state() const { return state_; }

 private:
  enum class Phase {
    kLink,
    kCatalog,
    kBeforeSnapshot,
    kSnapshot,
    kAfterSnapshot,
    kHeld,
    kThrottled,
    kFinish,
    kCleanUp
  };
  /// The state of one backup. Needs no lock: only one background job uses this state at a time, and
  /// the reactor thread uses it only between jobs.
  struct Work {
    BackupOptions options;
    std::unique_ptr<BackupTarget> target;
    bool target_prepared = false;
    std::vector<BackupSource> held;  // files to copy while checkpoints are suspended
    std::vector<BackupSource> throttled;
    std::size_t next = 0;  // index of the next file to copy in the current phase's list
    std::unique_ptr<BackupWalk> walk;
    BackupManifest manifest;
    std::uint64_t log_bytes = 0;
    std::uint64_t total_bytes = 0;
    std::uint64_t needed_bytes = 0;  // the estimated disk space for the whole backup
    /// The bytes that the current job counts against the rate limit. Includes an overhead per file.
    std::uint64_t job_cost = 0;
    /// The directory created last. Avoids a repeated mkdir for every file in that directory.
    std::string last_directory;
    Status status;
    bool finished = false;  // the current phase is complete
  };

  /// Does a part of a phase. Returns kDone when the phase is complete.
  using PhaseWork = Result<Step> (OnlineBackup::*)(Work&) const;
  void post(PhaseWork advance, bool idle, std::uint64_t max_cost);
  void post_next();
  void on_job_done();
  void enter(Phase phase);
  void enter_next() { enter(static_cast<Phase>(static_cast<int>(phase_) + 1)); }
  void fail(const Status& status);
  void end_hold();
  void take_log_extent();

  Result<Step> link_some(Work& work) const;
  Status prepare(Work& work) const;
  Status link_files(Work& work, const std::vector<std::string>& paths) const;
  Result<Step> copy_catalog_file(Work& work) const;
  Result<Step> copy_held(Work& work) const { return copy_some(work, work.held); }
  Result<Step> copy_throttled(Work& work) const { return copy_some(work, work.throttled); }
  Result<Step> copy_some(Work& work, const std::vector<BackupSource>& items) const;
  Result<Step> finish(Work& work) const;
  Result<Step> clean_up(Work& work) const;
  std::string links() const { return parts_.root + "/" + kBackupLinksName; }

  const Parts parts_;
  BackupState state_;
  std::shared_ptr<Work> work_;
  Phase phase_ = Phase::kLink;
  bool holds_ = false;
  bool busy_ = false;  // a background job is pending
  bool cancelled_ = false;
  TimePoint now_{};
  TimePoint next_at_{};
  TimePoint held_since_{};
};

}  // namespace segue::storage
