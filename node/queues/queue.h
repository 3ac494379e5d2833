#pragma once

#include <cstdint>
#include <limits>
#include <map>
#include <memory>
#include <span>
#include <string>
#include <vector>

#include "common/base/ids.h"
#include "node/queues/busiest_keys.h"
#include "node/queues/consumer/message_groups.h"
#include "node/queues/dedupe/dedupe_window.h"
#include "node/queues/discard_counts.h"
#include "node/queues/lane_messages.h"
#include "node/queues/last_value_index.h"
#include "node/queues/messages/delay_schedule.h"
#include "node/queues/queue_readers.h"
#include "node/queues/queue_settings.h"
#include "node/queues/traffic_meter.h"

namespace segue::node {

struct Queue;

/// Means that a queue is not in a work list (QueueList). For each such list, a queue stores its
/// index in a `*_slot` member, so that it can be removed in O(1).
inline constexpr std::uint32_t kNoSlot = std::numeric_limits<std::uint32_t>::max();

/// One FIFO sequence of messages, with its own id in the log and on disk. A queue has a lane for
/// each priority in use, one for delayed messages (docs/decisions/0008), and with x-fair one for
/// each hash of a key. The lanes of the priorities, including 0, are its plain lanes. Reactor
/// thread only.
struct Lane {
  Lane(QueueId id, ShardId shard, QueueTotals& totals);

  LaneMessages messages;
  /// The client-visible queue that this sub-queue belongs to. After a restart, it is null for
  /// priority and delay sub-queues until the queue's definition is loaded from the catalog.
  Queue* parent = nullptr;
  std::unique_ptr<MessageGroups> groups;    // null unless the queue uses message groups
  std::unique_ptr<DelaySchedule> schedule;  // null unless this sub-queue is for delayed messages
  std::unique_ptr<LastValueIndex> last_values;  // null unless this is a served last-value queue
  std::uint32_t shard_slot = kNoSlot;
  std::uint32_t memory_slot = kNoSlot;
  std::uint32_t head_slot = kNoSlot;
  std::uint32_t sweep_slot = kNoSlot;
  std::uint32_t unstored_slot = kNoSlot;
  std::uint32_t dead_slot = kNoSlot;
  std::uint32_t delay_slot = kNoSlot;
  std::uint32_t backoff_slot = kNoSlot;
  bool defined = false;   // true once the queue's settings are loaded from the catalog
  bool hidden = false;    // true while the shard is a follower; see QueueTable::hide()
  bool exported = false;  // true while the shard logs its transient queues for a move or a stop
  bool handed_over : 1 = false;    // true if the messages come from a move or an orderly stop
  bool files_counted : 1 = false;  // see count_files()
  /// True after a restart or failover, while routers may still reclaim some of the ready messages.
  bool awaits_holders = false;

  /// Returns true if changes to the messages go through the shard's log and into checkpoints.
  bool logged() const { return messages.durable() || exported; }
  /// Returns this lane as a Queue, or null if it is not one. Only the lane for priority 0 is
  /// a Queue.
  Queue* as_queue() const { return priority_of_lane(messages.id()) == 0 ? parent : nullptr; }
  /// Returns the owning queue's settings, or the defaults while `parent` is null.
  const QueueSettings& queue_settings() const;
  /// Returns how many of the message's deliveries count towards the delivery limit after a crash.
  /// That includes RedeliveryTracker::shared_crash_count().
  std::uint32_t failed_deliveries(Sequence sequence) const;
  /// Returns the queue's name, which is empty until it is loaded from the catalog.
  std::string queue_name() const;
  /// Returns the quoted queue name for errors and logs, or the id if the name is not known yet.
  std::string display_name() const;
  /// Counts the lane's files towards max_bytes, whether they exist yet or not. They count until
  /// QueueTable::measure_overhead() finds the lane empty.
  void count_files();
  /// Returns true if some of the lane's messages are waiting for their commit.
  bool awaits_commit() const { return messages.proposed().next_sequence > messages.window().end(); }
  /// Returns true while a last-value queue rebuilds its index. No message may be delivered or
  /// dropped meanwhile, because it may still have to replace an older one.
  bool awaits_index() const { return last_values && !last_values->is_built(); }
  /// Returns true if no message may expire at the moment.
  bool defers_expiry() const { return awaits_holders || awaits_index(); }
  /// Returns true if a consumer with credit or a get request is waiting on the queue.
  bool has_waiting_readers() const;
  /// Like LaneMessages::attach_totals(), but also moves the memory of a stream's positions.
  void attach_totals(QueueTotals& totals, std::uint64_t stored_bytes);
};

struct QueueTraffic : TrafficMeter {
  Lazy<BusiestKeys> keys;     // counted only if the queue uses keys
  std::uint64_t keyless = 0;  // messages without a key, counted only if the queue has groups
};

/// The stored positions of a stream's named readers. Change them with Queue::set_position().
struct StreamPositions : std::map<std::string, Sequence> {
  std::uint64_t memory_bytes = 0;
};

/// A queue as clients see it. Holds the state that all its lanes (sub-queues) share, such as the
/// name, settings and consumers. The Lane base class holds the messages of priority 0, so a plain
/// queue needs only one object. Reactor thread only.
struct Queue : Lane {
  Queue(QueueId id, ShardId shard, QueueTotals& totals) : Lane(id, shard, totals) { parent = this; }

  bool auto_delete = false;
  bool deleting = false;  // the catalog has been asked to delete the queue
  /// True once an auto-delete queue has had a consumer. The queue is not auto-deleted before then.
  /// The flag survives restarts.
  bool had_consumer = false;
  bool had_consumer_proposed = false;  // true once `had_consumer` was submitted to the log
  /// True if the newest messages are in the fair lanes, and false if they are in the plain lanes.
  /// The other kind of lane delivers first, so that a change of x-fair keeps each key in order.
  bool appends_fair = false;
  std::uint16_t last_fair_lane = 0;  // the number of the fair lane that had the last turn
  /// The number of unfinished requeue operations, which may span several loop iterations. Delivery
  /// pauses until they finish, so that newer messages cannot overtake the requeued ones.
  std::uint32_t pending_requeues = 0;
  /// A quorum queue delivers in rounds of three, and the last of each is for a normal message.
  std::uint32_t round_position : 2 = 0;
  /// The second of the monotonic clock until which the last get counts as recent.
  std::uint32_t recent_get_until : 30 = 0;
  std::uint32_t ready_slot = kNoSlot;
  std::uint32_t over_length_slot = kNoSlot;
  std::uint32_t dedupe_slot = kNoSlot;
  std::int64_t rate_turn = 0;  // the last turn that the partition has used; see DeliveryRates
  std::string name;
  QueueSettings settings;
  std::unique_ptr<QueueReaders> readers;  // consumers and waiting gets; null if there are none
  std::unique_ptr<DedupeWindow> dedupe;   // null unless deduplication is enabled
  std::vector<Lane*> lanes;               // the fair lanes and priorities above 0, highest id first
  Lane* delay_lane = nullptr;             // sub-queue for delayed messages; created on first use
  Lazy<QueueTraffic> traffic;
  Lazy<DiscardCounts> discards;
  Lazy<StreamPositions> positions;

  /// Stores the position of a named reader, or deletes it if `position` is 0. Returns false if that
  /// changes nothing.
  bool set_position(const std::string& reader, Sequence position);

  /// The lane that delivers next, and the most messages that it may deliver before another lane
  /// does.
  struct Turn {
    Lane& lane;
    std::uint32_t max_count = std::numeric_limits<std::uint32_t>::max();
  };
  /// Selects the highest priority that has ready messages, or else priority 0. A quorum queue gives
  /// a normal message its turn after two of high priority. Fair lanes take turns (stochastic
  /// fairness queueing, McKenney 1990).
  Turn next_turn() { return lanes.empty() ? Turn{*this} : next_lane_turn(); }
  /// Selects the lane from which a length limit drops, in delivery order. Of the fair lanes, it
  /// selects the longest, so that a noisy key does not displace the others.
  Turn next_drop();
  std::span<Lane* const> fair_lanes() const;
  /// Updates `appends_fair` to match x-fair, unless the lanes that it selects still hold
  /// messages from before the previous change. Call before adding messages.
  void choose_append_lanes();
  /// Returns true for a new partition that does not know yet which keys its parents still have.
  bool awaits_all_keys() const { return settings.awaits_parents && !messages.deferred().awaited(); }
  /// Returns true if the queue must deliver nothing at the moment.
  bool defers_deliveries() const { return settings.paused || awaits_all_keys(); }
  Lane& front_lane() { return next_turn().lane; }
  /// Gives a fair lane its turn back, because no client has seen the messages that it delivered.
  void restore_turn(const Lane& lane);
  /// Records that `lane` is about to deliver `count` messages. Ends the turn of a fair lane.
  void count_turn(const Lane& lane, std::uint32_t count);
  /// Calls `visit` for each of `lanes`, and then for priority 0. Omits delayed messages.
  template <typename Visit>
  void each_lane(const Visit& visit) {
    for (Lane* lane : lanes) visit(*lane);
    visit(*this);
  }
  template <typename Visit>
  void each_lane(const Visit& visit) const {
    for (const Lane* lane : lanes) visit(*lane);
    visit(*this);
  }
  std::uint64_t ready() const { return total_of<&LaneMessages::ready>(); }
  /// Returns the number of messages that are delayed or in retry backoff.
  std::uint64_t delayed() const {
    return total_of<&LaneMessages::in_backoff>() +
           (delay_lane != nullptr ? delay_lane->messages.ready() : 0);
  }
  std::uint64_t unacked() const { return total_of<&LaneMessages::unacked>(); }
  /// Returns the number of dead letters waiting to be logged or forwarded.
  std::uint64_t dead() const {
    std::uint64_t sum = total_of<&LaneMessages::dying>();
    each_lane([&](const Lane& lane) { sum += lane.messages.dead().count(); });
    return sum;
  }
  std::uint64_t waiting_ranges() const { return total_of<&LaneMessages::waiting_ranges>(); }
  std::uint64_t ready_bytes() const { return total_of<&LaneMessages::ready_bytes>(); }
  /// Returns how long the oldest ready message of any priority has been in the queue, or 0 if none
  /// is ready. A message whose arrival time is unknown counts from `unknown_arrival_ms`.
  std::uint64_t head_age_ms(const storage::MessageStore& disk, std::int64_t unknown_arrival_ms,
                            std::int64_t now_ms) const;
  /// Returns the timestamp property of the oldest ready message of the highest priority, or 0 if it
  /// has none or is only on disk.
  std::int64_t head_timestamp_ms(const storage::MessageStore& disk) const;
  /// Returns true if a length limit requires dropping the oldest messages.
  bool is_over_length() const {
    const QueueLimits& limits = settings.limits;
    if (limits.rejects || !limits.any()) return false;
    return ready() > limits.messages ||
           (limits.counts_bytes() && ready_bytes() > limits.body_bytes);
  }
  /// Returns true if publishes must pass refuse_overflow().
  bool may_refuse() const { return settings.limits.rejects || last_values; }
  /// Returns true if the next consumer waits only for its router to grant credit. A length limit or
  /// a TTL of 0 must not drop messages during that round trip.
  bool expects_grant() const {
    const Consumer* const next = readers ? readers->ring.front() : nullptr;
    return next != nullptr && next->expects_grant();
  }
  bool has_consumers() const { return readers && !readers->consumers.empty(); }
  std::uint32_t consumer_count() const {
    return readers ? static_cast<std::uint32_t>(readers->consumers.size()) : 0;
  }
  void drop_readers_if_unused() {
    if (!readers || !readers->consumers.empty() || !readers->candidates.empty()) return;
    if (readers->gets.empty()) readers.reset();
  }

 private:
  Turn next_lane_turn();
  Turn next_priority_turn();
  template <std::uint64_t (LaneMessages::*kCount)() const>
  std::uint64_t total_of() const {
    std::uint64_t sum = 0;
    each_lane([&](const Lane& lane) { sum += (lane.messages.*kCount)(); });
    return sum;
  }
};

}  // namespace segue::node
