#pragma once

#include <cstdint>
#include <deque>
#include <limits>
#include <memory>
#include <optional>
#include <set>
#include <unordered_map>
#include <vector>

#include "common/base/clock.h"
#include "storage/api/gc_options.h"
#include "storage/gc/gc_reserve.h"
#include "storage/gc/segment_copier.h"
#include "storage/gc/segment_gc_policy.h"
#include "storage/io/background_thread.h"
#include "storage/segment/segment_context.h"
#include "storage/store/segment_store.h"

namespace segue::storage {

/// Collects the garbage of all queues' segments, one step of one queue after the other: chooses the
/// step (next_gc_step()), has the background thread copy when it has nothing else to do and no
/// faster than the budget allows, and puts the copy in place.
///
/// Lives on the reactor's thread.
class Compactor {
 public:
  /// The arguments outlive the collector; the executor is stopped before it ends.
  Compactor(SegmentContext& context, BackgroundExecutor& executor, SegmentStore& store,
            GcOptions options, const Clock& clock);
  ~Compactor();

  /// Goes on with what can be done now. Often.
  void poll(TimePoint now);
  /// Begins nothing more; what is being copied is broken off at its next slice.
  void stop() { stopped_ = true; }
  /// Nothing to do as the segments are now, but for what waits for a checkpoint.
  bool idle() const;

  /// Of one queue, or of all. PRECONDITION_FAILED for kRun while it is paused. kPause breaks off
  /// nothing: a copy under way is finished.
  Status command(GcCommand command, std::optional<QueueId> queue);
  QueueGc queue(QueueId queue) const { return {paused_.contains(queue), forced_.contains(queue)}; }
  /// From now on, for this queue.
  void set_overrides(QueueId queue, const GcOverrides& overrides);
  /// The queue was deleted.
  void forget(QueueId queue);

  /// A copy, or a checkpoint that lets one be made, found no space: gives it what is kept for that.
  void release_reserve();
  /// Shards whose checkpoint would let a segment be collected. Asks once for each.
  std::vector<ShardId> take_wanted_checkpoints();
  GcStats stats() const;

 private:
  static constexpr std::uint64_t kNoLimit = std::numeric_limits<std::uint64_t>::max();
  struct Copy;
  struct Removal;
/// A queue that has work due but is within its space bound.
struct Deferred {
std::uint64_t settled_count = 0;  // SegmentTable::settled_count() at the last scan
TimePoint quiet_at;  // when the work may start, unless more messages are settled
};

  void enqueue(QueueId queue);
  void measure(TimePoint now);
  void set_debt(QueueId queue, std::uint64_t bytes);
  GcThresholds thresholds_of(QueueId queue) const;
  static GcThresholds forced(GcThresholds thresholds);
  /// Puts some more queues in line when all are to be collected.
  void sweep();
  /// Returns true if none of the queue's stored messages was settled for a while. Otherwise arranges to check again later.
  bool is_quiet(QueueId queue, const SegmentTable& table);
  /// Enqueues the queues that were waiting to become quiet or for copy credit.
  void enqueue_waiting();
  void look(TimePoint now);
  /// Begins a step of the queue; false if it needs none.
  bool begin_step(QueueId queue);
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
  std::uint64_t slice_bytes_ = 0;  // copied, whatever became of it
  std::unordered_map<QueueId, std::uint64_t> debts_;
  std::unordered_map<QueueId, GcOverrides> overrides_;
  std::set<QueueId> paused_;
  std::set<QueueId> forced_;                     // to be collected beyond what the thresholds say
  std::optional<SegmentStore::Position> sweep_;  // all up to here are in line
  std::shared_ptr<Copy> copy_;                   // under way
  bool slice_running_ = false;
  bool stopped_ = false;
  std::deque<QueueId> queues_;  // that may have garbage worth a step
  std::set<QueueId> in_queues_;
  std::unordered_map<QueueId, Deferred> deferred_;
  std::set<QueueId> awaiting_quiet_;  // deferred queues whose quiet period has not ended
  TimePoint next_quiet_check_{};
  std::set<QueueId> awaiting_credit_;  // queues with a merge that the copy credit cannot pay for
  bool credit_changed_ = false;
  std::set<ShardId> wanted_checkpoints_;
  /// A step copies no more while it can be helped: the disk had no space for twice as much.
  std::uint64_t most_copied_ = kNoLimit;
  std::uint64_t garbage_ = 0;  // of the queue that was looked at last
  double allowance_ = 0;       // bytes that may be copied now
  TimePoint now_{};
  TimePoint allowed_at_{};
  TimePoint next_look_{};
  std::deque<std::shared_ptr<Removal>> removals_;  // failed; tried again
  TimePoint next_removal_{};
  int removing_ = 0;
  std::shared_ptr<GcReserve> reserve_;  // touched by jobs only; null if none is kept
  bool has_reserve_ = false;
  bool filling_reserve_ = false;
  TimePoint next_reserve_{};
};

}  // namespace segue::storage
