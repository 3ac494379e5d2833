// Replaces operator new and operator delete in the server programs, so that the event loop's thread
// reuses the small blocks that it has just freed. A lone message needs about a hundred of them, and
// this cache takes a fifth of malloc's instructions. All blocks still come from malloc, so any
// thread may free them, and MemoryGauge sees them. See docs/decisions/0061-fewer-wake-ups.md.

#include <malloc.h>

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <cstdlib>
#include <new>

namespace {

// A block of size class n has room for 16 * n + 8 bytes. These are the sizes that glibc hands out.
constexpr std::size_t kStepBytes = 16;
constexpr std::size_t kExtraBytes = 8;
constexpr std::size_t kSizeClasses = 128;
constexpr std::size_t kMaxCachedBytes = (kSizeClasses - 1) * kStepBytes + kExtraBytes;

// A loop iteration that serves a hundred clients needs that many blocks of each small class at
// once. With only 15, batches to many queues and MQTT batches take about 5 % more instructions.
constexpr std::size_t kMaxBlocks = 199;  // gives a FreeList an odd number of cache lines
constexpr std::size_t kMaxBytesPerClass = 32 << 10;

struct FreeList {
  std::uint32_t count;
  std::uint32_t limit;
  std::array<void*, kMaxBlocks> blocks;
};

// The cached blocks of each size class, at most 4 MiB in all. Only the main thread uses these
// lists, so they need no lock.
std::array<FreeList, kSizeClasses> free_lists;
// The current thread caches the blocks that are smaller than this.
thread_local std::size_t cached_below = 0;

[[gnu::constructor]] void enable_for_main_thread() {
  for (std::size_t size_class = 0; size_class < kSizeClasses; ++size_class) {
    const std::size_t limit = kMaxBytesPerClass / (size_class * kStepBytes + kExtraBytes);
    free_lists[size_class].limit = static_cast<std::uint32_t>(std::min(limit, kMaxBlocks));
  }
  cached_below = kMaxCachedBytes + 1;
}

/// Returns the smallest size class with room for `bytes`. Requires at most kMaxCachedBytes.
std::size_t size_class_for(std::size_t bytes) {
  return (bytes + kStepBytes - kExtraBytes - 1) / kStepBytes;
}

// Not inlined, so that operator new needs no stack frame.
[[gnu::noinline]] void* allocate(std::size_t bytes) {
  // Any thread's block may end up in the cache, so it must have the full room of its class.
  if (bytes <= kMaxCachedBytes) bytes = size_class_for(bytes) * kStepBytes + kExtraBytes;
  void* const block = std::malloc(bytes);
  if (block == nullptr) throw std::bad_alloc();
  return block;
}

}  // namespace

void* operator new(std::size_t bytes) {
  if (bytes >= cached_below) return allocate(bytes);
  FreeList& list = free_lists[size_class_for(bytes)];
  return list.count == 0 ? allocate(bytes) : list.blocks[--list.count];
}

void operator delete(void* block, std::size_t bytes) noexcept {
  if (bytes >= cached_below || block == nullptr) return std::free(block);
  FreeList& list = free_lists[size_class_for(bytes)];
  const std::uint32_t count = list.count;
  if (count == list.limit) return std::free(block);
  list.count = count + 1;
  list.blocks[count] = block;
}

void operator delete(void* block) noexcept {
  if (block == nullptr) return;
  // Round down, in case another malloc has been preloaded whose sizes lie between the classes.
  const std::size_t room = ::malloc_usable_size(block);
  operator delete(block, room - (room - kExtraBytes) % kStepBytes);
}
