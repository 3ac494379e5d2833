#pragma once

#include <atomic>
#include <memory>
#include <string>

#include "storage/io/background_thread.h"
#include "storage/io/file_system.h"

namespace segue::storage {

/// Makes a start read its log from the disk, and have it sooner: what the page cache has of the
/// log's files is forgotten, and they are read into it again while the start is busy with others.
/// Only advice: whoever reads the files finds what is wrong with them.
class WalPrefetch {
 public:
  /// Forgets what is cached of the .wal files in `directory`. With `executor`, it then reads them,
  /// in the order of their numbers, whenever nothing else is to be done there. `files` outlives the
  /// executor's work.
  WalPrefetch(FileSystem& files, const std::string& directory, BackgroundExecutor* executor);
  /// Ends the reading, after the piece that is being read.
  ~WalPrefetch() { over_->store(true); }
  WalPrefetch(const WalPrefetch&) = delete;
  WalPrefetch& operator=(const WalPrefetch&) = delete;

 private:
  std::shared_ptr<std::atomic<bool>> over_ = std::make_shared<std::atomic<bool>>(false);
};

}  // namespace segue::storage
