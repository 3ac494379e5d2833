#pragma once

#include <atomic>
#include <memory>
#include <string>

#include "storage/io/background_thread.h"
#include "storage/io/file_system.h"

namespace segue::storage {

/// Loads the WAL files into the page cache while startup is recovering segments. Evicts the files
/// first, so that recovery verifies the data on disk instead of old cached pages. Errors are
/// ignored, because recovery reports them.
class WalPrefetch {
 public:
  /// Evicts the .wal files in `directory` from the page cache. Then reads them back in order on
  /// `executor`, at idle priority. A null `executor` skips the reading. `files` must outlive the
  /// executor's work.
  WalPrefetch(FileSystem& files, const std::string& directory, BackgroundExecutor* executor);
  /// Cancels prefetching after the current chunk.
  ~WalPrefetch() { cancelled_->store(true); }
  WalPrefetch(const WalPrefetch&) = delete;
  WalPrefetch& operator=(const WalPrefetch&) = delete;

 private:
  std::shared_ptr<std::atomic<bool>> cancelled_ = std::make_shared<std::atomic<bool>>(false);
};

}  // namespace segue::storage
