#pragma once

#include <cstddef>
#include <map>
#include <memory>
#include <mutex>
#include <utility>
#include <vector>

#include "common/process/fork_guard.h"

namespace segue::storage {

/// Recycles buffers for message bodies read from disk, because page faults on fresh memory would
/// dominate the cost of a read. A buffer may be released on any thread and may outlive the pool.
///
/// Thread-safe. The mutex guards the free list and is held only for a push or a pop.
class SegmentBodyPool {
 public:
  /// Keeps at most `keep_bytes` of unused buffers.
  explicit SegmentBodyPool(std::size_t keep_bytes = 8u << 20)
      : free_(std::make_shared<FreeList>(keep_bytes)) {}

  /// Returns the size of the buffer that take() returns for `size`.
  static std::size_t capacity_for(std::size_t size) {
    return is_pooled(size) ? (size + kStep - 1) / kStep * kStep : size;
  }
  /// Returns an uninitialized buffer of at least `size` bytes.
  std::shared_ptr<char[]> take(std::size_t size) {
    if (!is_pooled(size)) return std::make_shared_for_overwrite<char[]>(size);
    const std::size_t capacity = capacity_for(size);
    std::unique_ptr<char[]> buffer = free_->pop(capacity);
    if (buffer == nullptr) buffer = std::make_unique_for_overwrite<char[]>(capacity);
    return {buffer.release(), [free = free_, capacity](char* used) {
              free->push(std::unique_ptr<char[]>(used), capacity);
            }};
  }

  std::size_t kept_bytes() const {
    const std::lock_guard lock(free_->mutex);
    return free_->bytes;
  }

 private:
  // Only these sizes are pooled: the allocator reuses smaller buffers well, and larger ones are
  // rare.
  static constexpr std::size_t kMinPooledBytes = 64u << 10;
  static constexpr std::size_t kMaxPooledBytes = 4u << 20;
  static constexpr std::size_t kStep = 64u << 10;

  static bool is_pooled(std::size_t size) {
    return size >= kMinPooledBytes && size <= kMaxPooledBytes;
  }

  struct FreeList {
    explicit FreeList(std::size_t max_bytes) : keep(max_bytes) {}

    std::unique_ptr<char[]> pop(std::size_t capacity) {
      const std::lock_guard lock(mutex);
      const auto found = buffers.find(capacity);
      if (found == buffers.end() || found->second.empty()) return nullptr;
      std::unique_ptr<char[]> buffer = std::move(found->second.back());
      found->second.pop_back();
      bytes -= capacity;
      return buffer;
    }
    void push(std::unique_ptr<char[]> buffer, std::size_t capacity) {
      // A child of fork() may destroy a PolledBatch, and may have inherited the mutex locked.
      if (fork_guard.is_inherited()) return;
      const std::lock_guard lock(mutex);
      if (bytes + capacity > keep) {
        // Message sizes change over time, so evict buffers of other sizes first.
        for (auto& [other, list] : buffers) {
          if (other == capacity) continue;
          bytes -= other * list.size();
          list.clear();
        }
      }
      if (bytes + capacity > keep) return;
      bytes += capacity;
      buffers[capacity].push_back(std::move(buffer));
    }

    const ForkGuard fork_guard;
    std::mutex mutex;
    const std::size_t keep;
    std::size_t bytes = 0;
    /// The unused buffers, keyed by their size in bytes.
    std::map<std::size_t, std::vector<std::unique_ptr<char[]>>> buffers;
  };

  std::shared_ptr<FreeList> free_;
};

}  // namespace segue::storage
