#pragma once

#include <condition_variable>
#include <cstddef>
#include <deque>
#include <mutex>
#include <thread>

#include "storage/io/disk_budget.h"
#include "storage/io/posix_file.h"

namespace segue::storage {

/// Frees the disk space of deleted files gradually, on its own thread.
///
/// The kernel frees a deleted file when its last descriptor is closed. For a large file that takes
/// 10 ms or more, which would block the caller and delay syncs of other files.
///
/// Thread-safe. The thread starts on first use. The destructor closes the remaining files.
class FileReleaser {
 public:
  /// When this many files are queued, release() closes further files on the calling thread.
  static constexpr std::size_t kMaxQueuedFiles = 64;

  FileReleaser() = default;
  ~FileReleaser();
  FileReleaser(const FileReleaser&) = delete;
  FileReleaser& operator=(const FileReleaser&) = delete;

  /// Closes a deleted file in the background. First waits until nobody else has the file open, and
  /// frees its space by truncating it in small steps. Requires a writable `descriptor`.
  void release(FileDescriptor descriptor);
  /// Counts the steps as deferrable work of `budget`, which must stay valid until the next call.
  /// Without a budget, they do not pause.
  void set_budget(DiskBudget* budget);

 private:
  void run();
  /// Queues a file again that is open elsewhere, and pauses briefly. Closing it now would leave the
  /// freeing to the other thread, which may be an event loop.
  void keep(FileDescriptor descriptor);
  /// Returns false if somebody else still has the file open.
  bool truncate_gradually(int descriptor);
  bool clients_are_idle();
  /// Sleeps until the budget allows another step after the one that `began` then. Sleeps less if
  /// many files are queued. Returns false at once on shutdown.
  bool pause(TimePoint began);

  SystemClock clock_;
  std::mutex mutex_;  // guards the members below
  std::condition_variable work_;
  std::deque<FileDescriptor> waiting_;
  DiskBudget* budget_ = nullptr;
  bool stopping_ = false;
  std::thread thread_;
};

}  // namespace segue::storage
