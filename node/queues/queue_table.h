#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <string_view>
#include <unordered_map>
#include <utility>
#include <vector>

#include "common/base/ids.h"
#include "node/queues/consumer/lookahead_pool.h"
#include "node/queues/lane_timers.h"
#include "node/queues/node_activity.h"
#include "node/queues/queue.h"
#include "node/queues/scan_budget.h"
#include "node/queues/tracer.h"

namespace segue::node {

/// An unordered set of queues or sub-queues with O(1) insertion and removal. Each entry stores its
/// own index in the member `kSlot`.
template <typename Entry, std::uint32_t Entry::* kSlot>
class QueueList {
 public:
  bool empty() const { return queues_.empty(); }
  std::size_t size() const { return queues_.size(); }
  Entry& operator[](std::size_t at) const { return *queues_[at]; }
  auto begin() const { return queues_.begin(); }
  auto end() const { return queues_.end(); }
  void add(Entry& queue) {
    if (queue.*kSlot != kNoSlot) return;
    queue.*kSlot = static_cast<std::uint32_t>(queues_.size());
    queues_.push_back(&queue);
  }
  void remove(Entry& queue) {
    const std::uint32_t at = queue.*kSlot;
    if (at == kNoSlot) return;
    queues_[at] = queues_.back();
    queues_[at]->*kSlot = at;
    queues_.pop_back();
    queue.*kSlot = kNoSlot;
  }
  /// Empties the list and returns its entries.
  std::vector<Entry*> take_all() {
    for (Entry* queue : queues_) queue->*kSlot = kNoSlot;
    return std::exchange(queues_, {});
  }

 private:
  std::vector<Entry*> queues_;
};

/// Owns all queues of the node and their lanes. A lane is a sub-queue for one priority or for
/// delayed messages. Also keeps lists of the queues that have pending work, so that periodic tasks
/// can skip idle queues. Reactor thread only.
class QueueTable {
 public:
  /// Returns the queue, or null if `id` is unknown, is hidden or names an internal sub-queue.
  Queue* find_queue(QueueId id) const {
    const auto at = queues_.find(id);
    return at == queues_.end() || at->second->hidden ? nullptr : at->second.get();
  }
  /// Returns the sub-queue with this id, or null if it is unknown or hidden. The priority 0
  /// sub-queue has the same id as its queue.
  Lane* find(QueueId id) const {
    Lane* lane = find_any(id);
    return lane == nullptr || lane->hidden ? nullptr : lane;
  }
  /// Like find(), but also returns hidden sub-queues.
  Lane* find_any(QueueId id) const {
    if (priority_of_lane(id) == 0) {
      const auto queue = queues_.find(id);
      return queue == queues_.end() ? nullptr : queue->second.get();
    }
    const auto at = lanes_.find(id);
    return at == lanes_.end() ? nullptr : at->second.get();
  }
  Lane& find_or_add(QueueId id, ShardId shard);
  /// Destroys the sub-queue `lane`. Requires that its shard no longer refers to it. If `lane` has
  /// priority 0, it is the queue object itself, so the queue is destroyed.
  void erase(Lane& lane);
  /// Makes `lane` look deleted to lookups, totals and work lists, except those that manage memory.
  /// This keeps clients and timers away from the queues of a follower.
  void hide(Lane& lane);
  void unhide(Lane& lane);
  /// Makes `lane` a sub-queue of `queue`. Does nothing if it already is one.
  static void attach(Queue& queue, Lane& lane);
  /// Returns the queue's readers, creating them if necessary.
  QueueReaders& make_readers(Queue& queue) {
    if (!queue.readers) queue.readers = std::make_unique<QueueReaders>(activity_.consumers);
    return *queue.readers;
  }

  /// Gives a last-value queue an empty index, and schedules its rebuild.
  void make_index(Queue& queue, const MemoryShares& shares);
  /// Returns the number of virtual hosts that have keys, and may add no more.
  std::uint32_t count_out_of_keys(const MemoryShares& shares) const;

  /// Returns the number of queues, not counting hidden queues or internal sub-queues.
  std::size_t size() const { return queues_.size() - hidden_queues_; }
  std::vector<Lane*> all_lanes() const;
  /// Returns roughly the next `count` queues of a scan that wraps around, and advances `cursor`,
  /// which may start at any value. A scan can miss or repeat queues while others are added.
  std::vector<Queue*> scan(std::size_t& cursor, std::size_t count) const;
  /// Returns the queue and message counts of all virtual hosts combined. The result's `body_bytes`
  /// is not meaningful, and its `position_bytes` includes the hidden queues.
  QueueTotals totals() const;
  /// Returns the message totals of `vhost`. The reference stays valid while `vhost` has queues.
  /// Otherwise, the next totals_of() call may invalidate it.
  QueueTotals& totals_of(const std::string& vhost);
  std::size_t vhosts() const { return vhosts_.size(); }
  /// Returns null if the virtual host has no queues on this node.
  QueueTotals* find_totals(std::string_view vhost);
  /// Recomputes QueueTotals::overhead_bytes of every virtual host. Returns the work done, counted
  /// in visited sub-queues.
  std::size_t measure_overhead(const storage::MessageStore& disk);
  /// Sums the counts of all lanes, and fails if a QueueTotals differs. Meant for tests.
  Status check_totals(const storage::MessageStore& disk) const;
  NodeActivity& activity() { return activity_; }
  const NodeActivity& activity() const { return activity_; }
  Tracer& tracer() { return tracer_; }
  LookaheadPool& lookahead() { return lookahead_; }
  /// Returns the budget of the queue that Delivery is serving, or else of newly arrived gets.
  ScanBudget& scans() { return scans_; }
  /// Returns the retry backoffs of destroyed sub-queues, which the caller must free in steps.
  std::vector<RetrySchedule>& discarded_backoffs() { return discarded_backoffs_; }

  // ---- Work lists

  /// Schedules delivery from the queue that owns `lane`, if a consumer with credit or a get is
  /// waiting.
  void wake(Lane& lane) {
    if (!lane.hidden && lane.has_waiting_readers()) ready_.add(*lane.parent);
  }
  /// Makes sure that `lane` is checked for expired messages at `due_ms`, if its messages can
  /// expire.
  void note_expiring(Lane& lane, std::int64_t due_ms);
  /// Call after a delivery from `lane`. The next message may have a shorter TTL of its own.
  void note_new_head(Lane& lane);
  /// Schedules dropping the oldest messages if the queue that owns `lane` exceeds a length limit.
  void note_length(Lane& lane);
  /// Schedules delivery, expiry and length limit checks after `lane` gains ready messages. None of
  /// them expires before `due_ms`.
  void note_ready(Lane& lane, std::int64_t due_ms);
  /// Sets the timer for the lane's earliest retry backoff, if it has any.
  void note_backoff(Lane& lane) { backoff_timers_.fire_by(lane, lane.messages.next_retry_ms()); }
  /// Schedules the next step of rebuilding or pruning the lane's LastValueIndex, if it has one.
  void note_index_work(Lane& lane);
  void note_memory(Lane& lane) { in_memory_.add(lane); }
  void note_dead(Lane& lane) {
    if (!lane.hidden) dead_.add(lane);
  }
  void note_delay(Lane& lane) {
    if (!lane.hidden) delays_.add(lane);
  }

  auto& ready() { return ready_; }
  auto& over_length() { return over_length_; }
  auto& dedupes() { return dedupes_; }
  auto& in_memory() { return in_memory_; }
  auto& dead() { return dead_; }
  auto& delays() { return delays_; }
  auto& index_work() { return index_work_; }
  auto& head_timers() { return head_timers_; }
  auto& sweep_timers() { return sweep_timers_; }
  auto& backoff_timers() { return backoff_timers_; }

 private:
  NodeActivity activity_;
  Tracer tracer_;
  LookaheadPool lookahead_;
  ScanBudget scans_;
  std::vector<RetrySchedule> discarded_backoffs_;
  /// Message totals of the queues whose virtual host is not known yet, as during recovery.
  QueueTotals undefined_;
  QueueTotals hidden_;  // absorbs the counts of hidden sub-queues, and is never reported
  std::size_t hidden_queues_ = 0;
  std::uint64_t key_bytes_ = 0;  // of all last-value queues
  std::map<std::string, QueueTotals, std::less<>> vhosts_;
  std::unordered_map<QueueId, std::unique_ptr<Queue>> queues_;
  std::unordered_map<QueueId, std::unique_ptr<Lane>> lanes_;  // priority and delay sub-queues

  /// Queues to check for deliverable messages, because a consumer or get request is waiting.
  QueueList<Queue, &Queue::ready_slot> ready_;
  /// Queues that may exceed a length limit.
  QueueList<Queue, &Queue::over_length_slot> over_length_;
  /// Queues with deduplication enabled.
  QueueList<Queue, &Queue::dedupe_slot> dedupes_;

  /// Sub-queues that hold data in memory. They are the candidates for spilling to disk.
  QueueList<Lane, &Lane::memory_slot> in_memory_;
  QueueList<Lane, &Lane::dead_slot> dead_;     // sub-queues with new dead letters to forward
  QueueList<Lane, &Lane::delay_slot> delays_;  // sub-queues whose delayed messages changed
  std::deque<QueueId> index_work_;             // may name queues that no longer exist

  // A timer may fire too early, because it is not postponed when messages leave the queue.
  LaneTimers<&Lane::head_slot> head_timers_;        // when the first ready message expires
  LaneTimers<&Lane::sweep_slot> sweep_timers_;      // when any ready message expires
  LaneTimers<&Lane::backoff_slot> backoff_timers_;  // when a retry backoff ends
};

}  // namespace segue::node
