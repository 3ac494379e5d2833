#pragma once

#include <memory>
#include <mutex>
#include <string>
#include <vector>

#include "common/base/bytes.h"

namespace segue::client {

/// Recycles message body buffers, because page-faulting fresh memory costs more than filling it.
/// Thread-safe; the lock is held only for a push or a pop.
class BufferPool : public std::enable_shared_from_this<BufferPool> {
 public:
  /// Returns an empty string with capacity for at least `bytes`.
  std::string take(std::size_t bytes);
  /// Wraps `buffer` so that it returns to the pool when the last reference is dropped.
  SharedBytes share(std::string buffer);

 private:
  void recycle(std::string buffer);

  std::mutex mutex_;
  std::vector<std::string> free_;
};

}  // namespace segue::client
