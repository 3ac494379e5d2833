#pragma once

#include <functional>
#include <map>
#include <memory>
#include <set>
#include <span>
#include <string>
#include <unordered_map>
#include <vector>

#include "common/base/step.h"
#include "storage/api/disk_data_center.h"
#include "storage/io/background_thread.h"
#include "storage/segment/segment_context.h"
#include "storage/segment/segment_files.h"
#include "storage/segment/segment_reader.h"
#include "storage/segment/segment_snapshot.h"
#include "storage/segment/segment_table.h"
#include "storage/segment/segment_writer.h"
#include "storage/store/index_scan.h"

namespace segue::storage {

/// The I/O objects that background jobs use. Owned by SegmentStore.
struct SegmentWorker {
  explicit SegmentWorker(SegmentContext& context)
      : files(context), writer(files), quarantine(context), reader(context, files, quarantine) {}

  SegmentFiles files;
  SegmentWriter writer;
  Quarantine quarantine;
  SegmentReader reader;
};

/// The segment metadata that the scrubber needs to verify a segment's checksums in the background.
struct ScrubSegment {
  std::shared_ptr<QueueFiles> queue;
  std::string queue_name;
  SegmentName name;
  std::uint32_t messages = 0;
  std::uint64_t records_end = 0;
  std::vector<std::uint64_t> valid;  // bit i is set if the segment's message i is unsettled
};

/// Owns the in-memory segment metadata of every queue and schedules the background I/O that updates
/// the files. Implements the operations of MessageStore, where they are documented.
///
/// Reactor thread only.
class SegmentStore {
 public:
  /// `queue_name` is an optional callback that looks up a queue's name. The references must outlive
  /// the store. Stop the executor before destroying the store.
  SegmentStore(SegmentContext& context, BackgroundExecutor& executor,
               std::function<std::string(QueueId)> queue_name);
  ~SegmentStore();

  /// Writes messages to the queue's segments in the background, then calls `done`.
  ///
  /// If the write fails, all later writes in flight for this queue are rolled back too. Their
  /// callbacks may run in a later poll. To retry, store the messages of all those writes again.
  void store(ShardId shard, QueueId queue, std::vector<MessageRun> runs,
             std::function<void(Status)> done);
  void load(QueueId queue, Sequence from, Sequence through, std::size_t max_bytes,
            std::function<void(Result<LoadedMessages>)> done);
  std::uint64_t settle(QueueId queue, Sequence first, Sequence last);
  void find_expired(QueueId queue, const ExpiryScan& scan,
                    std::function<void(Result<ExpiredMessages>)> done);
  void find_due(QueueId queue, const DueScan& scan, std::function<void(FoundDue)> done);
  void drop_queue(QueueId queue);
  StoredQueue stored(QueueId queue) const;
  /// Returns the queue's table, or null if nothing is stored. Valid until the next non-const call.
  const SegmentTable* table(QueueId queue) const;
  /// Returns true if the queue has segments, and keeps them in `directory`.
  bool uses_directory(QueueId id, const std::string& directory) const;
  /// Returns the shard's queues that have a table.
  std::set<QueueId> queues_of(ShardId shard) const;

  /// Captures the state of the shard's segments for a checkpoint, and marks their changes as saved.
  /// Call checkpointed() or put_back() before taking another snapshot of the shard.
  ShardSnapshot snapshot(ShardId shard);
  /// Call after a successful checkpoint. Marks the segments that the checkpoint finalized as
  /// sealed, which allows them to be compacted.
  void checkpointed(const ShardSnapshot& snapshot);
  /// Call after a failed checkpoint. Marks the snapshot's changes as unsaved again, so that the
  /// next checkpoint writes them.
  void put_back(const ShardSnapshot& snapshot);

  /// Makes the next checkpoint rewrite the settled flag of every message in the segment. Call after
  /// rebuilding the segment's index file, because a rebuilt index may list settled messages as
  /// unsettled.
  void on_index_rebuilt(const std::shared_ptr<QueueFiles>& queue, SegmentName segment);
  /// Reports `status` as damage, unless it is OK or the segment was deleted in the meantime.
  void report_failure(const std::shared_ptr<QueueFiles>& files, SegmentName segment,
                      const Status& status);

  /// Adds a queue found by recovery.
  void add_recovered(std::shared_ptr<QueueFiles> files, SegmentTable table);
  /// Deletes a queue's directory after its pending reads and writes. A new queue may use the same
  /// path at once. If many deletions are waiting, the directory goes through the trash.
  void remove_directory(const std::shared_ptr<QueueFiles>& files);
  /// Starts to empty the trash, in short jobs that take turns with the other background work.
  void empty_trash();
  /// Leaves the rest of the trash to the next start, so that it does not delay a shutdown.
  void stop() { stopped_ = true; }

  // ---- garbage collection

  /// Returns the queues that changed since the previous call and may now need garbage collection.
  std::vector<QueueId> take_touched();
  struct Position {
    ShardId shard;
    QueueId queue;
  };
  /// Returns the next queue that has segments, ordered by shard and id, or nullopt at the end.
  std::optional<Position> next_queue(Position after) const;
  /// Returns the total size of the segments dropped because they were fully settled.
  std::uint64_t dropped_bytes() const { return dropped_bytes_; }
  /// Returns the queue's shard. Requires that the queue has segments.
  ShardId shard_of(QueueId queue) const { return queues_.at(queue)->files->shard; }
  // The next four methods forward to the queue's SegmentTable.
  void end_active(QueueId queue) { queues_.at(queue)->table.end_active(); }
  CopyPlan begin_collecting(QueueId queue, std::size_t first, std::size_t count);
  void end_collecting(const CopyPlan& plan);
  /// Finishes a compaction by replacing the original segments with `copies`. Messages may have been
  /// settled during the compaction. Returns the updated flags, which the caller must write to the
  /// new index files. Returns nullopt if the queue was deleted. Logs the change and updates
  /// `queue_stat`.
  std::optional<std::vector<IndexFlags>> install(const CopyPlan& plan,
                                                 std::vector<std::unique_ptr<Segment>> copies,
                                                 std::uint64_t reclaimed_bytes);
  /// Returns the next sealed segment whose checksums should be verified. Its first sequence number
  /// is greater than `after`. Skips segments whose messages are all settled.
  std::optional<ScrubSegment> next_sealed(QueueId queue, Sequence after) const;
  /// Returns which of a segment's messages are unsettled, or an empty range if the segment no
  /// longer exists.
  IndexFlags flags(const std::shared_ptr<QueueFiles>& queue, SegmentName segment);
  /// Deletes the queue's fully settled segments, except the one being appended to.
  void drop_consumed(const std::shared_ptr<QueueFiles>& queue);

  SegmentWorker& worker() { return worker_; }
  const SegmentWorker& worker() const { return worker_; }
  std::size_t memory_bytes() const;

 private:
  struct Queue {
    std::shared_ptr<QueueFiles> files;
    SegmentTable table;
    std::uint64_t attempt = 0;
    std::uint32_t pending_stores = 0;
    bool touched = false;
  };
  struct StoreCall;
  struct LoadCall;

  /// Returns the queue's name for diagnostics.
  std::string name_of(const QueueFiles& queue) const;
  Queue& queue_for(ShardId shard, QueueId id);
  Queue* find(const std::shared_ptr<QueueFiles>& files);
  void end_store(StoreCall& call);
  Step step_store(StoreCall& call);
  /// Reports each segment that `call` has filled and continued in a new one.
  void report_splits(Queue& queue, const StoreCall& call);
  /// Logs that the segments `from` have become the segments `into`.
  void log_change(const Queue& queue, std::span<const SegmentName> from,
                  std::span<const SegmentName> into, std::uint64_t reclaimed_bytes);
  /// Writes the queue's current counts to `queue_stat`, after the jobs that are already posted.
  void update_queue_stat(const Queue& queue);
  void begin_load(std::shared_ptr<LoadCall> call);
  void end_load(const std::shared_ptr<LoadCall>& call);
  void complete_load(const std::shared_ptr<LoadCall>& call, LoadedMessages loaded);
  /// Runs `scan` in the background, then calls `done` with the scanned queue. Passes null if the
  /// queue was deleted in the meantime.
  void run_scan(const std::shared_ptr<IndexScan>& scan, std::function<void(Queue*)> done);
  void touch(Queue& queue);
  void remove_segments(Queue& queue, std::vector<SegmentName> segments);
  /// Forgets a queue that has nothing stored, and removes its directory.
  void forget_if_empty(Queue& queue);
  SegmentSnapshot snapshot(Segment& segment);

  SegmentContext& context_;
  BackgroundExecutor& executor_;
  std::function<std::string(QueueId)> queue_name_;
  std::unordered_map<QueueId, std::unique_ptr<Queue>> queues_;
  std::map<ShardId, std::set<QueueId>> by_shard_;
  SegmentWorker worker_;
  std::vector<QueueId> touched_;
  std::uint64_t dropped_bytes_ = 0;
  std::size_t pending_removals_ = 0;  // the jobs of remove_directory()
  bool emptying_trash_ = false;
  bool stopped_ = false;
};

}  // namespace segue::storage
