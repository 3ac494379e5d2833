#pragma once

#include <cstdint>
#include <functional>
#include <string>

#include "common/base/clock.h"
#include "common/base/status.h"
#include "common/process/logging.h"
#include "storage/io/bad_blocks.h"
#include "storage/io/file_system.h"
#include "storage/segment/segment_context.h"

namespace segue::storage {

/// The known data loss that a repair cannot undo.
struct RepairLoss {
  std::uint64_t log_records = 0;  // missing WAL records
  std::uint64_t messages = 0;     // messages that are certainly lost
  std::uint64_t unaccounted = 0;  // missing messages that consumers may already have acked
  std::uint64_t redelivered = 0;  // acked messages that consumers will receive again
  bool uncounted = false;         // an unknown number of other messages may be lost or redelivered

  bool any() const { return uncounted || log_records + messages + unaccounted + redelivered > 0; }
  RepairLoss& operator+=(const RepairLoss& other);
};

/// One action of a repair, or one problem that it cannot fix.
struct RepairStep {
  bool done = true;   // false if the repair could not fix the problem and the operator must act
  std::string file;   // relative to the directory passed to repair_data()
  std::string queue;  // name of the affected queue, if any
  std::string what;   // description for the operator
  RepairLoss loss;
};

/// Shared state for repairing one data directory. Reports steps, and saves the original of every
/// removed or overwritten file in the repair folder. Not thread-safe.
class RepairContext {
 public:
  using StepHandler = std::function<void(const RepairStep&)>;

  /// `folder` names the subdirectory of `directory` that keeps the originals of changed files. It
  /// is created on first use.
  RepairContext(FileSystem& files, std::string root, std::string directory, std::string folder,
                StepHandler on_step);

  /// Returns a file system that reads bad disk blocks as zeros, so they fail checksums.
  FileSystem& files() { return files_; }
  /// Returns the file system to use for the WAL and the catalog. Unlike files(), it reports a bad
  /// disk block as a read error.
  FileSystem& disk() { return disk_; }
  SegmentContext& segment_context() { return context_; }
  const std::string& directory() const { return directory_; }
  std::string path_of(const std::string& name) const { return directory_ + "/" + name; }
  const std::string& folder() const { return folder_; }

  void report_step(const std::string& path, std::string what, std::string queue = {},
                   const RepairLoss& loss = {});
  void report_unresolved(const std::string& path, std::string what, std::string queue = {});

  /// Moves `path`, if it exists, to the same relative path in the repair folder.
  Status move_aside(const std::string& path);
  /// Copies the file's contents from `offset` onward into the repair folder.
  Status keep_copy(const std::string& path, std::uint64_t offset = 0);
  /// Returns an error if a file sync failed during the repair. The state on disk is then unknown.
  const Status& failure() const { return failure_; }
  /// Returns true if any file was saved in the repair folder.
  bool saved_files() const { return saved_files_; }

 private:
  /// Returns the path in the repair folder for `path`, creating its parent directories.
  Result<std::string> prepare_saved_path(const std::string& path);

  FileSystem& disk_;
  BadBlocksFileSystem files_;
  const std::string root_;
  const std::string directory_;
  const std::string folder_;
  const StepHandler on_step_;
  bool saved_files_ = false;
  const SystemClock clock_;
  Logger no_log_;
  Status failure_;
  SegmentContext context_;
};

}  // namespace segue::storage
