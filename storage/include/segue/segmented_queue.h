#pragma once

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>

#include "segue/polled_batch.h"
#include "segue/status.h"

namespace segue::storage {

/// Specifies when changes become durable, that is, survive a crash or power loss. In every mode,
/// sync() and close() make all changes durable, and all reads from disk are verified by checksums.
enum class Durability {
  /// Changes become durable at sync(), close() and automatic checkpoints. A crash loses the
  /// messages added since then, and may redeliver messages consumed since then. This is the fastest
  /// mode.
  kNone,
  /// Changes become durable within SegmentedQueueOptions::interval.
  kInterval,
  /// Changes are durable when the call returns. Each call waits for a sync, so use batches for
  /// throughput. Concurrent calls share one sync.
  kEveryCall,
};

struct SegmentedQueueOptions {
  /// The queue's own directory. Created if it does not exist.
  std::string directory;
  Durability durability = Durability::kEveryCall;
  /// Maximum time until a change is durable with Durability::kInterval. At least 2 ms.
  /// `milliseconds::max()` sets no limit.
  std::chrono::milliseconds interval{1000};
  /// Memory budget for cached messages; the rest stay on disk. At least 4 MiB. I/O buffers use
  /// about 30 MiB more.
  std::size_t memory_bytes = 64u << 20;
  /// Size at which a new segment file starts. A file is deleted once all its messages are settled.
  std::uint64_t segment_bytes = 64ull << 20;
  /// Bytes written to the WAL between checkpoints. Limits how much open() replays after a crash.
  std::uint64_t log_bytes = 256ull << 20;
  /// Whether segment files use the OS page cache. The cache speeds up poll() for recent messages.
  /// Bypassing it speeds up offer() and suits queues larger than RAM.
  ///
  /// Defaults to false with Durability::kEveryCall, because cache write-back would delay syncs.
  /// Defaults to true otherwise.
  std::optional<bool> page_cache;
  /// Maximum number of unacknowledged messages. Messages are stored in blocks of about 4 KiB. One
  /// unacknowledged message keeps its whole block on disk.
  std::uint32_t max_unacked = 65536;
  /// Optional callback for log lines about recovery and corruption. May be called on any thread.
  std::function<void(const std::string& line)> log;
};

struct SegmentedQueueStats {
  std::uint64_t messages = 0;      // number of messages in the queue, including `unacked`
  std::uint64_t unacked = 0;       // messages from poll_unacked() that await ack() or release()
  std::uint64_t damaged = 0;       // corrupt messages skipped since open()
  std::uint64_t memory_bytes = 0;  // size of the cached messages
  std::uint64_t disk_bytes = 0;    // size of the segment and WAL files
};

/// A persistent FIFO queue that runs the broker's storage engine inside your process. See
/// docs/how-to/embed-a-queue.md.
///
/// Only one process can open a directory at a time. All methods except close() are thread-safe, and
/// concurrent polls never return the same message. Each call takes one lock, so batches are
/// cheaper. With Durability::kEveryCall, small writes are synced under that lock, which is faster
/// than handing them to another thread.
///
/// A message is any byte string of 0 to 256 MiB. Settling a message removes it permanently.
///
/// Any call can return IO_ERROR after a failed write or sync; close and reopen the queue to
/// recover. Calls after close() return PRECONDITION_FAILED. On a full disk, offers fail with
/// NO_SPACE and polls continue. ack(), clear() and sync() return NO_SPACE if their changes took
/// effect but are not durable. The queue resumes without loss once space is available.
///
/// After fork(), the queue belongs to the parent. In the child, size() and stats() return zeros,
/// close() and the destructor do nothing, and all other calls return NOT_ALLOWED.
class SegmentedQueue {
 public:
  /// Opens or creates the queue. Unacknowledged messages are redelivered in their original order.
  ///
  /// Returns INVALID_CONFIG if the options are invalid, or the directory is in use or holds other
  /// data. Returns CORRUPTION, with the file and offset, or IO_ERROR if recovery fails.
  static Result<std::unique_ptr<SegmentedQueue>> open(SegmentedQueueOptions options);
  /// Closes the queue if it is still open, ignoring errors.
  ~SegmentedQueue();
  SegmentedQueue(const SegmentedQueue&) = delete;
  SegmentedQueue& operator=(const SegmentedQueue&) = delete;

  /// Appends a copy of `message`. Blocks while the memory budget is full of unflushed messages.
  /// Returns CONTENT_TOO_LARGE above 256 MiB.
  Status offer(std::string_view message);
  /// Appends `messages` in order, with a single sync under kEveryCall. Returns the number added,
  /// which is less than requested only if the disk is full. A crash during the call may keep a
  /// prefix of the batch.
  Result<std::size_t> offer_batch(std::span<const std::string_view> messages);

  /// Copies the first message into `to` and removes it permanently. Returns false if no message is
  /// ready. May block on disk I/O. Returns CORRUPTION if corrupt messages were skipped; the next
  /// call continues after them.
  Result<bool> poll(std::string& to);
  /// Works like poll(), but returns up to `max` messages without copying them. The batch may be
  /// smaller, because it includes only messages that are contiguous in memory.
  Result<PolledBatch> poll_batch(std::size_t max);
  /// Works like poll(), but leaves the message in the queue.
  Result<bool> peek(std::string& to);

  /// Works like poll_batch(), but keeps the messages until ack(). They are redelivered, ahead of
  /// later messages, after release() or the next open(). Returns RESOURCE_ERROR if `max_unacked` is
  /// reached.
  Result<PolledBatch> poll_unacked(std::size_t max = 1);
  /// Acknowledges messages [first, first + count) from poll_unacked(), removing them permanently.
  /// Ranges can be acknowledged in any order. If any message in the range is not awaiting an ack,
  /// returns NOT_FOUND and changes nothing.
  Status ack(std::uint64_t first, std::uint64_t count = 1);
  Status ack(const PolledBatch& batch) { return ack(batch.first(), batch.size()); }
  /// Requeues messages from poll_unacked() for the next poll. Fails like ack().
  Status release(std::uint64_t first, std::uint64_t count = 1);

  /// Returns the number of ready and unacknowledged messages.
  std::uint64_t size() const;
  bool empty() const { return size() == 0; }
  SegmentedQueueStats stats() const;
  /// Removes all messages, including unacknowledged ones.
  Status clear();
  /// Blocks until all earlier changes are durable.
  Status sync();
  /// Makes all changes durable, closes the queue and unlocks its directory. Unacknowledged messages
  /// stay in the queue, and polled batches stay valid. Requires that no other call is in progress.
  Status close();

 private:
  friend class SegmentedQueueOpener;
  class Impl;
  explicit SegmentedQueue(std::unique_ptr<Impl> impl);

  std::unique_ptr<Impl> impl_;
};

}  // namespace segue::storage
