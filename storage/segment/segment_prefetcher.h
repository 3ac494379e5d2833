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

/// Reads one piece of a file ahead, on a thread of its own, while the owner works on the piece
/// before: so the disk and the processor are busy at once, past the page cache too.
///
/// One thread, the owner's; it may go on using the file meanwhile, whose reads and writes must be
/// safe from two threads then (PosixFile's are). The thread is started by the first begin().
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

  /// Begins to read [offset, offset + size) of the segment's file, aligned as the file wants it.
  /// What was begun before is forgotten. The file is let go when it is read.
  void begin(const Segment& segment, std::shared_ptr<File> file, std::uint64_t offset,
             std::size_t size);
  /// Where the piece ends that was begun, if it is of this segment and has the byte at `offset`;
  /// else 0.
  std::uint64_t end_of(const Segment& segment, std::uint64_t offset) const;
  /// Waits for the piece, changes its memory for that in `to`, which has what was read, and forgets
  /// it. Where it begins in the file; none if it could not be read.
  std::optional<std::uint64_t> take(SegmentBuffer& to);

 private:
  enum class State { kIdle, kWanted, kEnding };

  void run();
  /// Returns when the thread does not use what is below.
  void settle(std::unique_lock<std::mutex>& lock);

  Segment segment_;
  std::uint64_t offset_ = 0;
  std::uint64_t end_ = 0;  // 0: none was begun
  // The thread uses these while one is wanted.
  std::shared_ptr<File> file_;
  SegmentBuffer bytes_;
  bool failed_ = false;

  std::mutex mutex_;  // guards state_
  std::condition_variable changed_;
  State state_ = State::kIdle;
  std::thread thread_;
};

}  // namespace segue::storage
