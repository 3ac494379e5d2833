#pragma once

#include <cstdint>
#include <limits>
#include <list>
#include <map>
#include <memory>
#include <set>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "common/base/ids.h"
#include "common/base/status.h"
#include "common/base/step.h"
#include "storage/io/file_system.h"
#include "storage/segment/segment_context.h"
#include "storage/segment/segment_format.h"

namespace segue::storage {

/// The directory in which the files of queues wait to be deleted.
inline constexpr const char* kTrashName = "trash";

/// A queue's directory and its write status. Shared by the reactor thread and the background
/// thread. There is no lock, because each mutable field belongs to just one thread.
struct QueueFiles {
  QueueFiles(QueueId queue, ShardId shard_id, std::string path)
      : id(queue), shard(shard_id), directory(std::move(path)) {}

  /// Returns the queue name encoded in the directory name, for diagnostics. It may be truncated.
  std::string name_in_directory() const {
    return queue_name_of_directory(std::string_view(directory).substr(directory.rfind('/') + 1));
  }

  const QueueId id;
  const ShardId shard;
  const std::string directory;

  // On the reactor's thread only:
  bool dropped = false;  // the queue was deleted

  // On the background thread only:
  bool created = false;  // true once the queue's directory exists on disk
  /// After a write fails, the writes queued behind it must fail too, or the files would have a gap.
  /// Each write therefore carries an attempt number, which the reactor increments before it
  /// retries. Writes whose attempt number equals `failed_attempt` return `failure`.
  std::uint64_t failed_attempt = std::numeric_limits<std::uint64_t>::max();
  Status failure;

  std::string data_path(SegmentName segment) const;
  std::string index_path(SegmentName segment) const;
};

/// A segment's open data file and index file.
struct OpenSegment {
  std::shared_ptr<File> data;  // shared_ptr because the prefetcher also reads this file
  bool direct = false;         // `data` uses direct I/O
  std::unique_ptr<File> index;
  bool data_unsynced = false;
  bool index_unsynced = false;
  // The data file's last partial block, which ends at offset `tail_end`. Appends rewrite entire
  // blocks, so caching it saves a read.
  std::string tail;
  std::uint64_t tail_end = std::numeric_limits<std::uint64_t>::max();
};

/// An LRU cache of at most `max_open` open segments, so that idle queues use no file descriptors.
/// Also tracks the files and directories that need a sync.
///
/// Background thread only.
class SegmentFiles {
 public:
  /// The expected transfer size. Large transfers use direct I/O where it is enabled and supported.
  /// Small ones use the page cache, because a direct write for each of many queues would be slow.
  enum class Access { kAny, kLarge, kSmall };

  /// The alignment of offsets, sizes and buffers in all data file I/O.
  static constexpr std::size_t kBlock = 4096;
  /// Rounds `offset` down to a block boundary.
  static constexpr std::uint64_t block_of(std::uint64_t offset) { return offset / kBlock * kBlock; }

  explicit SegmentFiles(SegmentContext& context, std::size_t max_open = 128)
      : context_(context), max_open_(max_open), direct_(context.past_page_cache) {}
  ~SegmentFiles() = default;

  /// Creates empty segment files, and their directory if needed. The result is valid until the next
  /// call.
  Result<OpenSegment*> create(QueueFiles& queue, SegmentName segment, Access access);
  /// Opens an existing segment, or returns NOT_FOUND. The result is valid until the next call.
  Result<OpenSegment*> open(QueueFiles& queue, SegmentName segment, Access access = Access::kAny);

  /// Syncs the segment's data and index files. New files also need sync_names(). A failed sync is
  /// returned and also reported to SegmentContext::fatal.
  Status sync(QueueFiles& queue, SegmentName segment);
  /// Makes the directory entries of new files and directories durable.
  Status sync_names();
  /// Syncs the entire file system, which is faster than syncing many files individually.
  Status sync_everything();
  /// Deletes the segments' files. Data files go first, so recovery can treat a lone index file as
  /// an interrupted deletion. Failures are only logged, because recovery retries the deletion.
  void remove(QueueFiles& queue, std::span<const SegmentName> segments);
  /// Removes the queue's directory with everything in it.
  void remove_queue(QueueFiles& queue);
  /// Like remove_queue(), but only renames the directory into the trash, which needs no sync.
  void move_to_trash(QueueFiles& queue);
  /// Deletes a few directories from the trash. Returns kDone once it finds the trash empty.
  Result<Step> empty_some_trash();
  /// Returns true if the disk is nearly full while the trash holds files.
  bool needs_space_of_trash();

  std::size_t open_count() const { return open_.size(); }
  void close_all() {
    while (!open_.empty()) close_oldest();
  }

 private:
  using Key = std::pair<QueueId, SegmentName>;
  struct Slot {
    OpenSegment files;
    std::list<Key>::iterator lru_position;
  };

  Status open_data(const std::string& path, bool direct, OpenSegment& files);
  Result<OpenSegment*> open_or_create(QueueFiles& queue, SegmentName segment, Access access);
  Status make_directory(QueueFiles& queue);
  Status sync_file(File& file, bool& unsynced);
  void close_oldest();
  void close(const Key& key);
  bool remove_file(const std::string& path);

  SegmentContext& context_;
  const std::size_t max_open_;
  std::map<Key, Slot> open_;
  std::list<Key> recent_;  // the open segments in LRU order, most recently used first
  struct Unsynced {
    bool data = false;
    bool index = false;
  };
  std::map<Key, Unsynced> closed_unsynced_;
  std::set<std::string> unsynced_directories_;
  std::uint64_t next_trash_name_ = 0;
  bool has_trash_ = false;
  std::vector<std::string> synced_trash_;  // the names whose move into the trash is durable
  bool direct_;                            // direct I/O is enabled and supported
};

}  // namespace segue::storage
