#pragma once

#include <cstdint>
#include <deque>
#include <limits>
#include <memory>
#include <optional>
#include <set>
#include <unordered_map>
#include <utility>
#include <vector>

#include "common/base/clock.h"
#include "common/base/step.h"
#include "storage/api/gc_options.h"
#include "storage/gc/gc_debt.h"
#include "storage/gc/gc_reserve.h"
#include "storage/gc/publish_limit.h"
#include "storage/gc/segment_copier.h"
#include "storage/gc/segment_gc_policy.h"
#include "storage/io/background_thread.h"
#include "storage/segment/segment_context.h"
#include "storage/store/segment_store.h"

namespace segue::storage {

/// The garbage collector. Reclaims the disk space of settled (for example, acked) messages in all
/// queues. next_gc_step() chooses which segments to compact.
///
/// A compaction, also called a copy, writes the unsettled messages to new segments. These then
/// replace the old segments. Each compaction is split into low-priority background jobs, called
/// slices, which are rate-limited. See docs/design/garbage-collection.md.
///
/// Reactor thread only.
class Compactor {
 public:
  /// The references must outlive the compactor. Stop the executor before destroying the compactor.
  Compactor(SegmentContext& context, BackgroundExecutor& executor, SegmentStore& store,
            GcOptions options, const Clock& clock);
  ~Compactor();

  /// Starts any work that is due. Call on every loop iteration.
  void poll(TimePoint now);
  /// Records that `bytes` of messages were logged. If compaction falls behind, the limit on
  /// publishers starts from the rate that these calls show.
  void on_published(std::uint64_t bytes) { published_bytes_ += bytes; }
  /// Stops starting new work. A compaction in progress is abandoned after its current background
  /// job.
  void stop() { stopped_ = true; }
  /// Returns true if no work is running or scheduled. Work that is waiting for a checkpoint does
  /// not count.
  bool idle() const;

  /// Applies an operator's command to `queue`, or to all queues if it is nullopt. kRun returns
  /// PRECONDITION_FAILED while paused. kPause lets a compaction in progress finish.
  Status command(GcCommand command, std::optional<QueueId> queue);
  QueueGc queue(QueueId queue) const { return {paused_.contains(queue), forced_.contains(queue)}; }
  /// Sets garbage collection thresholds for one queue, overriding the node's defaults.
  void set_overrides(QueueId queue, const GcOverrides& overrides);
  /// Discards the state of a deleted queue.
  void forget(QueueId queue);

  /// Creates or deletes the reserve for compacting on a full disk, if GcOptions::keeps_reserve is
  /// set.
  void set_reserving(bool reserving);
  /// Frees the disk space reserved for compaction. Call when a compaction or a checkpoint fails
  /// with NO_SPACE.
  void release_reserve();
  /// Returns true if the caller should free disk space for compaction, and resets the flag. The
  /// flag is set when a compaction fails with NO_SPACE and has no reserved space left.
  bool take_space_request() { return std::exchange(needs_space_, false); }
  /// Returns and clears the list of shards that need a checkpoint before collection can continue.
  std::vector<ShardId> take_wanted_checkpoints();
  GcStats stats() const;
  /// Returns how urgent compaction is, for DiskBudget::set_pressure(). See GcDebt::pressure().
  double pressure(std::uint64_t free_bytes) const { return debt_.pressure(free_bytes); }

 private:
  static constexpr std::uint64_t kNoLimit = std::numeric_limits<std::uint64_t>::max();
  struct Copy;
  struct Removal;
  /// Tracks a queue whose compaction is postponed until its consumers go idle. Compaction is never
  /// postponed for a queue that wastes too much disk space; see exceeds_space_bound().
  struct Deferred {
    // The queue's settlement counter at the last scan. A change means that consumers are active.
    std::uint64_t settled_count = 0;
    // The time when compaction may start, provided that no more messages are settled.
    TimePoint quiet_at;
  };
  void enqueue(QueueId queue);
  void measure(TimePoint now);
  /// Returns the sizes of the queue's segments, and updates its debt.
  std::vector<SegmentUsage> assess(QueueId queue);
  GcThresholds thresholds_of(QueueId queue) const;
  static GcThresholds forced(GcThresholds thresholds);
  /// Schedules the next batch of queues for compaction during a `segue gc run` on all queues.
  void sweep();
  /// Returns true if the queue's consumers are idle: no stored message has been settled for
  /// kQuietPeriod. Otherwise schedules another check.
  bool is_quiet(QueueId queue, const SegmentTable& table);
  /// Schedules another scan of the queues whose compaction was postponed, if it may now proceed.
  void enqueue_waiting();
  void scan_queues(TimePoint now);
  /// Starts the queue's next garbage collection step. Returns kRetryLater if the queue needs
  /// another scan.
  Step begin_step(QueueId queue);
  void begin_slice();
  void end_copy();
  void remove_sources(std::shared_ptr<Removal> removal);
  static Status write_flags(SegmentFiles& files, const Removal& removal);
  std::uint64_t rate() const;
  void fill_reserve();

  SegmentContext& context_;
  BackgroundExecutor& executor_;
  SegmentStore& store_;
  const GcOptions options_;
  const Clock& clock_;
  GcStats stats_;
  TimePoint measured_at_{};
  std::uint64_t measured_bytes_ = 0;
  // Total bytes copied by all compactions, even failed ones. Used to report the copy rate.
  std::uint64_t slice_bytes_ = 0;
  std::size_t next_assessed_ = 0;  // lets measure() visit `queues_` in turn
  GcDebt debt_;
  bool failing_ = false;               // the last copy failed
  std::uint64_t published_bytes_ = 0;  // since `measured_at_`
  PublishLimit publish_limit_;
  std::unordered_map<QueueId, GcOverrides> overrides_;
  std::set<QueueId> paused_;
  std::set<QueueId> forced_;                     // queues with an unfinished `segue gc run`
  std::optional<SegmentStore::Position> sweep_;  // progress of a `segue gc run` on all queues
  std::shared_ptr<Copy> copy_;                   // the compaction in progress, if any
  bool slice_running_ = false;
  bool stopped_ = false;
  std::deque<QueueId> queues_;  // queues to scan for work
  std::set<QueueId> in_queues_;
  std::unordered_map<QueueId, Deferred> deferred_;
  std::set<QueueId> awaiting_quiet_;  // queues to compact once their consumers go idle
  TimePoint next_quiet_check_{};
  /// Queues whose small segments cannot be merged yet, because of the limit on write amplification.
  /// They are retried after another compaction reclaims space.
  std::set<QueueId> awaiting_credit_;
  bool credit_changed_ = false;
  std::set<ShardId> wanted_checkpoints_;
  /// A soft limit on a compaction's output size, so that it fits on a nearly full disk. A NO_SPACE
  /// failure sets the limit to half the size that was attempted.
  std::uint64_t max_copy_bytes_ = kNoLimit;
  std::uint64_t garbage_ = 0;  // garbage bytes in the most recently scanned queue
  double allowance_ = 0;       // bytes that the rate limit allows to be copied now
  TimePoint now_{};
  TimePoint allowed_at_{};
  TimePoint next_scan_{};
  std::deque<std::shared_ptr<Removal>> removals_;  // failed segment deletions awaiting a retry
  TimePoint next_removal_{};
  std::multiset<QueueId> removing_;     // one entry for each segment deletion in progress
  std::shared_ptr<GcReserve> reserve_;  // disk space set aside for compaction; null if disabled
  bool reserving_ = true;
  bool has_reserve_ = false;
  bool needs_space_ = false;
  bool filling_reserve_ = false;
  TimePoint next_reserve_{};
};

}  // namespace segue::storage
