#include "client/wire/buffer_pool.h"

#include <utility>

namespace segue::client {

namespace {

// The pool keeps enough buffers for the publish batches that are typically unconfirmed at once.
constexpr std::size_t kMaxPooledBuffers = 32;
constexpr std::size_t kMaxPooledBufferBytes = std::size_t{2} << 20;

}  // namespace

std::string BufferPool::take(std::size_t bytes) {
  std::string buffer;
  {
    const std::lock_guard lock(mutex_);
    if (!free_.empty()) {
      buffer = std::move(free_.back());
      free_.pop_back();
    }
  }
  buffer.reserve(bytes);
  return buffer;
}

SharedBytes BufferPool::share(std::string buffer) {
  auto* kept = new std::string(std::move(buffer));
  const std::shared_ptr<const void> owner(static_cast<const void*>(kept),
                                          [pool = shared_from_this(), kept](const void*) {
                                            pool->recycle(std::move(*kept));
                                            delete kept;
                                          });
  return SharedBytes(owner, kept->data(), kept->size());
}

void BufferPool::recycle(std::string buffer) {
  if (buffer.capacity() > kMaxPooledBufferBytes) return;
  buffer.clear();
  const std::lock_guard lock(mutex_);
  if (free_.size() < kMaxPooledBuffers) free_.push_back(std::move(buffer));
}

}  // namespace segue::client
