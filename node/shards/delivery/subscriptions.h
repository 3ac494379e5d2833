#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <unordered_map>
#include <utility>
#include <vector>

#include "common/base/loop_time.h"
#include "common/process/logging.h"
#include "node/base/incremental_task_queue.h"
#include "node/base/memory_budget.h"
#include "node/base/peer/delivery_credit.h"
#include "node/base/peer/peer_output.h"
#include "node/queues/consumer/ack_deadlines.h"
#include "node/queues/consumer/consumer.h"
#include "node/queues/queue_table.h"
#include "node/shards/delivery/awaited_routers.h"
#include "node/shards/delivery/crash_verdict.h"
#include "node/shards/delivery/deferred_subscriptions.h"
#include "node/shards/delivery/delivery_rates.h"
#include "node/shards/delivery/displacement_order.h"
#include "node/shards/delivery/recovered_lanes.h"
#include "node/shards/delivery/timeout_history.h"
#include "node/shards/retention/auto_delete.h"
#include "node/shards/retention/unused_queues.h"
#include "node/shards/shard_table.h"
#include "segue/v1/peer.pb.h"

namespace segue::node {

/// Manages the consumers of all peers: subscription, credit and cancellation. A consumer that a
/// failure separates from its router becomes absent: it keeps its deliveries until its holder
/// returns or its reservation ends. Reactor thread only.
class Subscriptions {
 public:
  /// `routers` is the number of routers that may restore consumers after a restart. The references
  /// must outlive this object.
  Subscriptions(std::size_t routers, const storage::MessageStore& disk, QueueTable& queues,
                ShardTable& shards, PeerOutput& output, DeliveryCredit& credit,
                AutoDelete& auto_delete, UnusedQueues& unused, DeliveryRates& rates,
                IncrementalTaskQueue& tasks, const MemoryBudget& memory, const LoopTime& clock,
                Logger& log)
      : disk_(disk),
        queues_(queues),
        shards_(shards),
        output_(output),
        credit_(credit),
        auto_delete_(auto_delete),
        unused_(unused),
        rates_(rates),
        tasks_(tasks),
        memory_(memory),
        clock_(clock),
        log_(log),
        awaited_(routers, clock),
        recovery_(queues, shards, clock) {
    auto_delete.set_claim_check(
        [this](const Queue& queue) { return awaited_.awaits_claim(queue.messages.id()); });
  }

  /// Postpones a new subscription while it could displace a consumer that awaited() expects back.
  void on_command(PeerId peer, const v1::ConsumerCommand& command);
  AwaitedRouters& awaited() { return awaited_; }
  RecoveredLanes& recovery() { return recovery_; }
  /// Returns the queues that have accepted an exclusive consumer since the previous call.
  std::set<QueueId> take_exclusively_consumed() { return std::exchange(exclusively_consumed_, {}); }
  /// Continues with the subscriptions, single active consumers and queues whose wait is over, and
  /// requeues the deliveries of the absent consumers that nobody has reclaimed.
  void end_waits();
  /// Returns true if the queue must neither deliver nor drop messages. See RecoveredLanes.
  bool awaits_holders(const Queue& queue) const { return recovery_.contains(queue); }
  void on_peer_lost(PeerId peer);
  /// Cancels and notifies the consumers of a queue that is being deleted.
  void end_consumers_of(Queue& queue);

  /// Ends the peer's consumers of one shard, or of all, because of a failure inside the broker.
  /// Their deliveries and roles wait for `router`, unless that is empty, or else for their claims.
  void interrupt(PeerId peer, std::optional<ShardId> shard, const std::string& router);
  /// Restarts deliveries to the peer's consumers that came with `shard`.
  void resume(PeerId peer, ShardId shard);
  /// Gives up the shard's consumers, in their order of precedence as single active consumers. The
  /// caller must remove them from their queues.
  std::vector<std::shared_ptr<Consumer>> extract(ShardId shard);
  /// Puts the shard's consumers that have announced claims into its last checkpoint. Their clients
  /// can then claim them even if the router restarts together with this node.
  void store_claims(ShardId shard);
  DeferredSubscriptions::Commands extract_deferred(ShardId shard);
  /// Subscribes a consumer without any checks, reply or delivery. Requires an unused `number`.
  Consumer& add(PeerId peer, std::uint64_t number, Queue& queue, const v1::Subscribe& terms);

  /// Returns null if the peer has no such consumer.
  Consumer* find(PeerId peer, std::uint64_t number);
  /// Returns the session that has yet to settle a message, or 0. Visits all consumers.
  std::uint64_t session_holding(const Lane& lane, Sequence sequence) const;
  /// Returns the consumer that holds the queue's oldest unsettled delivery, or null. It may be
  /// cancelled, or belong to a session's gets. Visits all consumers of the node.
  const Consumer* oldest_holder(const Queue& queue) const;
  TimePoint now() const { return clock_.now; }
  /// Returns the pseudo-consumer that tracks a session's gets, creating it on first use. Returns
  /// null if `number` belongs to a subscription or to another shard.
  Consumer* find_for_gets(PeerId peer, std::uint64_t number, const Queue& queue);
  /// Returns the claim through which a session's gets from `queue` spend credit. Requires
  /// `consumer.for_gets()`.
  CreditClaim& claim_for_gets(Consumer& consumer, const Queue& queue);
  /// Starts or restarts the acknowledgement timeout of these deliveries, if the consumer or queue
  /// has one. Deliveries that the client has not received yet get extra time for the transfer.
  void lease(Consumer& consumer, const Lane& lane, NumberRange numbers);
  /// Records that the client has received the deliveries up to `number`, and starts their
  /// acknowledgement timeout.
  void on_received(Consumer& consumer, std::uint64_t number);
  /// Keeps the deliveries `numbers`, which the router returns unseen, out of the statistics.
  void on_returned_unsent(Consumer& consumer, NumberRange numbers);
  /// Restarts the timeouts of the queue's unsettled deliveries after x-consumer-timeout has
  /// changed.
  void retime(const Queue& queue) { retimed_.insert(queue.messages.id()); }
  /// Records in `moved` how long each of the consumer's deliveries has until its timeout.
  void save_deadlines(Consumer& consumer, v1::MovedConsumer& moved) const {
    leases_.save(consumer, clock_.now, moved);
  }
  /// Replaces the timeouts that lease() has started with the remaining times in `moved`.
  void restore_deadlines(Consumer& consumer, const v1::MovedConsumer& moved);
  /// Requeues deliveries whose acknowledgement timeout has passed.
  void on_tick();
  TimeoutHistory& timeouts() { return timeouts_; }
  const TimeoutHistory& timeouts() const { return timeouts_; }
  /// Cancels the messages among `sequences` that are delivered and unsettled, and revokes their
  /// deliveries. Returns those that were not cancelled before. Visits all consumers of the node.
  RangeSet cancel_deliveries(Lane& lane, const RangeSet& sequences);

  /// Queues `work` behind the consumer's earlier tasks. It may run over several loop iterations.
  /// Calls after_change() when the consumer has no tasks left. May destroy `consumer` before
  /// returning.
  void add_task(Consumer& consumer, IncrementalTaskQueue::Task work);
  /// Removes the consumer's unsettled deliveries in the range `numbers`, and appends them to
  /// `taken`, oldest first. Returns how many were removed.
  ///
  /// Stops early when `budget` reaches 0. Each range of consecutive messages costs one unit. In a
  /// queue with message groups, each message does.
  std::uint64_t take(Consumer& consumer, NumberRange numbers, std::size_t& budget,
                     std::vector<Unacked::Run>& taken);
  /// Queues whose deliveries are paused until end_requeue(). The pause keeps newer messages from
  /// overtaking those being requeued.
  using PausedQueues = std::set<QueueId>;
  /// Requeues the deliveries obtained from take(). Pauses the affected queues and records them in
  /// `queues`, which the caller must pass to end_requeue(). `verdict` is set after a crash.
  void requeue(const std::vector<Unacked::Run>& runs, std::int64_t backoff_ms, RequeueCause cause,
               PausedQueues& queues, CrashVerdict* verdict = nullptr);
  /// Acts like requeue(), but does not increment the delivery counts. The messages are flagged as
  /// redelivered unless `unseen` is set, and become ready after `delay_ms`.
  void release(const std::vector<Unacked::Run>& runs, PausedQueues& queues, bool unseen = false,
               std::int64_t delay_ms = 0);
  void end_requeue(const PausedQueues& queues);

  /// See MemoryShares::max_ranges(). A queue or consumer with more ranges gets no deliveries.
  std::uint64_t max_ranges() const { return memory_.shares().max_ranges(); }
  /// Cancels a consumer whose settles would exhaust the memory, and requeues its deliveries. May
  /// destroy `consumer`.
  void evict(Consumer& consumer, const std::string& reason);

  /// Reschedules the consumer after its credit or unsettled messages have changed. Destroys it if
  /// it is cancelled and has nothing left to settle.
  void after_change(Consumer& consumer);

 private:
  struct Peer {
    std::unordered_map<std::uint64_t, std::shared_ptr<Consumer>> consumers;
    // Consumers whose queue was deleted, oldest first. Used to evict the oldest when there are more
    // than kMaxOrphanedConsumers.
    std::deque<std::uint64_t> gone;
  };

  Peer& peer_of(PeerId peer) { return peers_[peer]; }
  /// Returns the peer's consumers by number, so that the log does not depend on hash table order.
  std::map<std::uint64_t, std::shared_ptr<Consumer>> consumers_of(PeerId peer,
                                                                  std::optional<ShardId> shard);
  bool must_wait(PeerId peer, const v1::ConsumerCommand& command);
  /// Sends Subscribed, which states the consumer's role.
  void report_subscribed(const Consumer& consumer);
  void handle_command(PeerId peer, const v1::ConsumerCommand& command);
  void subscribe(PeerId peer, std::uint64_t number, v1::Subscribe terms);
  /// Returns why the queue or the node cannot take the consumer.
  Status admit(const Queue& queue, const v1::Subscribe& terms) const;
  /// Cancels the queue's consumers, and requeues their deliveries as interrupt() does. Spares
  /// `former`, whose deliveries the new consumer reclaims.
  void displace_consumers(Queue& queue, const Consumer* former);
  void unsubscribe(Consumer& consumer, const v1::Unsubscribe& terms);
  /// Returns the earlier consumer of the holder that sends `terms`, or null.
  std::shared_ptr<Consumer> find_former(PeerId peer, std::uint64_t number,
                                        const v1::Subscribe& terms) const;
  /// Makes the consumer absent if a router or a claim may ask for its deliveries or its role.
  /// Otherwise interrupts it. The caller must keep it alive.
  void set_aside(Consumer& consumer, const std::string& router);
  /// Continues the delivery numbers of a new consumer, answers its Reclaim, and ends `former`,
  /// which may be null.
  void reclaim(Consumer& consumer, Consumer* former, const v1::Subscribe& terms);
  /// Makes absent consumers of the claims that the previous process has stored.
  void restore_claims();
  /// Starts a new generation, so that a router whose deliveries were given to others cannot reclaim
  /// them after a later failure of this node.
  void renew_generation(ShardId shard);
  /// Tells the router that the consumer's deliveries belong to the shard's current generation.
  void report_generation(const Consumer& consumer);
  /// Interrupts the absent consumers that `is_done` selects.
  void end_absent(const std::function<bool(const Consumer&)>& is_done);
  void unlist_holder(const Consumer& consumer);
  /// Ends the consumer for a cause inside the broker. The caller must keep it alive.
  void interrupt(Consumer& consumer);
  void leave_queue(Consumer& consumer, bool interrupted);
  /// Removes the consumer from the single-active-consumer list, promoting the next one if it was
  /// active.
  void remove_candidate(Consumer& consumer);
  /// Adds the consumer to its queue's round-robin if it has credit, and otherwise removes it.
  void offer(Queue& queue, Consumer& consumer);
  /// Offers the single active consumer. If a consumer of higher priority is to replace it,
  /// defers deliveries until it has settled the earlier ones, and then replaces it. Gives the
  /// role to nobody while the formerly active consumer may return.
  void offer_active(Queue& queue);
  /// Requeues the consumer's unsettled deliveries in `numbers` at their original positions. Logs a
  /// warning if `timed_out` is set. Ranges after `last_counted` keep their delivery counts, and
  /// those after `last_sent` are not flagged as redelivered either. For `crash`, see
  /// v1::Unsubscribe. May destroy `consumer`.
  void requeue_unsettled_ranges(Consumer& consumer, std::vector<NumberRange> numbers,
                                bool timed_out, std::uint64_t last_counted = UINT64_MAX,
                                std::uint64_t last_sent = UINT64_MAX,
                                std::optional<v1::Crash> crash = {});
  /// Requeues all of the consumer's unsettled deliveries. Only the tags up to `last_counted` count
  /// as failed deliveries, and only those up to `last_sent` may have reached the client.
  void requeue_all(Consumer& consumer, std::uint64_t last_counted,
                   std::uint64_t last_sent = UINT64_MAX, std::optional<v1::Crash> crash = {});
  /// Pauses deliveries from `queue` until end_requeue(), and records the pause in `queues`. Returns
  /// the sub-queue (Lane) to requeue into, or null if the queue was deleted.
  Lane* begin_requeue(QueueId queue, PausedQueues& queues);
  /// Lets a consumer that has waited for its router's memory try again.
  void on_credit(Consumer& consumer);
  void forget(Consumer& consumer);
  void restart_deadlines(Consumer& consumer);
  /// Adds the deliveries up to `number` to the statistics, unless they were counted when sent.
  void count_deliveries(Consumer& consumer, std::uint64_t number);
  /// Revokes and requeues the deliveries `numbers`, if they are unsettled. May destroy `consumer`.
  void time_out(Consumer& consumer, const std::vector<NumberRange>& numbers);
  void report_revoked(const Consumer& consumer, const RangeSet& numbers, v1::RevokeReason reason);
  /// Sends TimedOut if any of the deliveries `numbers` is unsettled, and the peer expects that
  /// event.
  void report_timeout(Consumer& consumer, NumberRange numbers);
  void log_timeout(const Consumer& consumer, QueueId queue, std::uint64_t messages);
  void refuse(PeerId peer, std::uint64_t number, std::string entity, const Status& error);

  const storage::MessageStore& disk_;
  QueueTable& queues_;
  ShardTable& shards_;
  PeerOutput& output_;
  DeliveryCredit& credit_;
  AutoDelete& auto_delete_;
  UnusedQueues& unused_;
  DeliveryRates& rates_;
  IncrementalTaskQueue& tasks_;
  const MemoryBudget& memory_;
  const LoopTime& clock_;
  Logger& log_;
  AckDeadlines leases_;        // acknowledgement deadlines of all consumers
  std::set<QueueId> retimed_;  // queues whose x-consumer-timeout changed since the last tick
  TimeoutHistory timeouts_;
  std::map<PeerId, Peer> peers_;
  /// Keeps consumers with unfinished tasks alive, even after their peer disconnects.
  std::unordered_map<const Consumer*, std::shared_ptr<Consumer>> busy_consumers_;
  AwaitedRouters awaited_;
  RecoveredLanes recovery_;
  DeferredSubscriptions deferred_;
  DisplacementOrder displacements_;
  std::set<QueueId> undecided_;  // queues whose active consumer waits for `awaited_`
  std::set<QueueId> exclusively_consumed_;
  /// The consumers that a returning router or client can take over, by queue and Holder.id.
  std::map<std::pair<QueueId, std::string>, std::weak_ptr<Consumer>> holders_;
  std::uint64_t last_absent_number_ = 0;
};

}  // namespace segue::node
