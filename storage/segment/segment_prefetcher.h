#pragma once

#include <condition_variable>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <mutex>
#include <optional>
#include <thread>

#include "common/base/ids.h"
#include "common/base/status.h"
#include "storage/io/file_system.h"
#include "storage/segment/segment_buffer.h"
#include "storage/segment/segment_format.h"

namespace segue::storage {

/// Reads the next chunk of a file on a helper thread while the caller processes the current one.
/// Direct I/O gets no read-ahead from the kernel, so this keeps the disk and the CPU busy together.
///
/// Not thread-safe. The file must support concurrent use, as PosixFile does. The first begin()
/// starts the helper thread.
class SegmentPrefetcher {
 public:
  SegmentPrefetcher() = default;
  ~SegmentPrefetcher();
  SegmentPrefetcher(const SegmentPrefetcher&) = delete;
  SegmentPrefetcher& operator=(const SegmentPrefetcher&) = delete;

  struct Segment {
    QueueId queue;
    SegmentName name;
    bool operator==(const Segment&) const = default;
  };

  /// Starts reading [offset, offset + size), which must be aligned for the file. Discards any
  /// previous chunk. Holds a reference to `file` until the read completes.
  void begin(const Segment& segment, std::shared_ptr<File> file, std::uint64_t offset,
             std::size_t size);
  /// Returns the file offset at which the prefetched data ends. Returns 0 if that data does not
  /// include byte `offset` of `segment`.
  std::uint64_t end_of(const Segment& segment, std::uint64_t offset) const;
  /// Waits for the read started by begin() and swaps its data into `to`. Returns the file offset of
  /// the data, or nullopt if the read failed.
  std::optional<std::uint64_t> take(SegmentBuffer& to);

 private:
  enum class State { kIdle, kReading, kStopping };

  void run();
  /// Blocks until no read is in progress.
  void wait_until_idle(std::unique_lock<std::mutex>& lock);

  Segment segment_;
  std::uint64_t offset_ = 0;
  std::uint64_t end_ = 0;  // file offset at which the prefetched data ends, or 0 if there is none
  // While a read is in progress, only the helper thread may access the next three members.
  std::shared_ptr<File> file_;
  SegmentBuffer bytes_;
  bool failed_ = false;

  std::mutex mutex_;  // guards state_
  std::condition_variable changed_;
  State state_ = State::kIdle;
  std::thread thread_;
};

}  // namespace segue::storage
