#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <unordered_map>
#include <utility>
#include <vector>

#include "common/base/loop_time.h"
#include "common/base/range_set.h"
#include "common/config/config.h"
#include "common/process/logging.h"
#include "router/catalog/catalog_view.h"
#include "router/delivery/consumer.h"
#include "router/delivery/get_path.h"
#include "router/delivery/settle_confirms.h"
#include "router/delivery/unsettled_keys.h"
#include "router/nodes/node_requests.h"
#include "router/session/session_table.h"

namespace segue::router {

/// Manages consumers. Forwards deliveries to clients without parsing them, and
/// forwards settles (acks, rejects and requeues) to nodes. Resubscribes consumers after
/// reconnecting to their node. Not thread-safe.
class DeliveryPath final : private PartitionedConsumer::Output {
 public:
  DeliveryPath(const LimitsConfig& limits, Duration subscribe_timeout, CatalogView& catalog,
               ShardRoutes& routes, SessionTable& sessions, NodeRequests& requests,
               const LoopTime& time, Logger& log);

  void set_limits(const LimitsConfig& limits) { limits_ = limits; }

  // ---- client events; the caller has checked that the queue exists and is accessible

  void consume(const RequestContext& context, Session& session, const v1::Consume& consume,
               const v1::QueueDefinition& queue);
  /// If the consumer was the last one of an auto-delete queue, replies once the queue is deleted.
  void cancel(const RequestContext& context, Session& session, const v1::Cancel& cancel);
  void qos(const RequestContext& context, Session& session, const v1::Qos& qos);
  GetPath& gets() { return gets_; }
  void on_settle(Session& session, const v1::Settle& settle);
  /// A receipt that is known to cover only a few `bytes` waits briefly, because an ack that follows
  /// makes it unnecessary.
  void on_received(Session& session, const v1::Received& received,
                   std::optional<std::uint64_t> bytes);
  /// Sends the receipts, and reviews the partitioned consumers, that have waited until
  /// next_timer().
  void run_timers();
  TimePoint next_timer() const {
    return receipts_.empty() && reviews_.empty() ? TimePoint::max() : timer_;
  }
  void end_session(Session& session);

  // ---- permission changes

  void on_users_changed() { users_changed_ = true; }
  /// Makes recheck_access() check one session, whose token has expired or was replaced.
  void on_rights_changed(const Session& session);
  /// Takes back the messages of queues that a session's user may no longer read. Cancels consumers
  /// of those queues, and closes a session that may hold such messages from Get requests. Call once
  /// per loop iteration: each call does a limited amount of work.
  void recheck_access();
  bool has_pending_work() const { return users_changed_ || !unchecked_.empty(); }

  // ---- node events

  /// Forwards deliveries to clients. Returns FRAME_ERROR if the frame is invalid, in which case the
  /// caller must reconnect to the node.
  Status on_deliveries(Node& node, v1::NodeDeliveries& deliveries, const SharedBytes& bodies);
  void on_consumer_events(Node& node, const v1::ConsumerEvents& events);
  void on_node_up(Node& node);
  void on_node_down(Node& node);
  /// Resubscribes the consumers of one shard, which has requeued their deliveries.
  void on_consumers_lost(const ShardRoute& route);

  /// Subscribes the queue's consumers to its new partitions.
  void on_partitions_changed(const v1::QueueDefinition& queue);
  void on_queue_deleted(QueueId queue);
  /// Ends the consumers of queues that no longer exist.
  void on_catalog_replaced();
  void on_tick();

  std::size_t consumer_count() const { return consumers_.size() - parts_; }
  std::size_t consumer_count(const Session& session) const;
  /// Returns the consumers of `queue`, or of all queues. The pointers are valid until the next
  /// event.
  std::vector<const Consumer*> consumers(std::optional<QueueId> queue) const;
  /// Returns the approximate memory used for the session's consumers and Get deliveries.
  std::uint64_t held_bytes(const Session& session) const;
  /// Returns the number of consumers, per-session records and unconfirmed acks in memory. Used to
  /// detect leaks.
  std::size_t retained_count() const {
    return consumers_.size() + sessions_consumers_.size() + gets_.retained_count() +
           confirms_.pending() + keys_.retained_count();
  }

 private:
  /// The consumers of one session.
  struct SessionConsumers {
    std::unordered_map<std::uint64_t, ConsumerId> by_number;
    /// The client-chosen consumer numbers already used in this session, which must not be reused.
    /// Number N is stored as N - 1, because RangeSet cannot hold 2^64 - 1. If the numbers have too
    /// many gaps, the lowest are forgotten.
    RangeSet used_numbers;
    std::size_t settled_ranges = 0;  // in all of the session's consumers
    std::size_t metadata_bytes = 0;  // the consumers' tags and arguments
    /// Lets the router recognize late acks from cancelled consumers. When a node disconnects, it
    /// requeues its deliveries, so their tags become invalid. Maps each consumer number to its
    /// highest invalid tag.
    std::map<std::uint64_t, std::uint64_t> stale_tags;
  };

  /// A session's use of a queue, whose read permission must be checked again.
  struct Reader {
    SessionId session;
    QueueId queue;
    std::optional<ConsumerId> consumer;  // nullopt for Get requests
  };

  struct Receipt {
    std::uint64_t tag = 0;
    std::uint64_t bytes = 0;
  };

  void write(std::uint64_t first_tag, PartitionedConsumer::Batch& batch) override;
  void release(const PartitionedConsumer::Batch& batch) override;
  void set_limit(ConsumerId member, std::uint32_t prefetch, bool paused) override;
  void await_quiet(ConsumerId member) override;
  void review_soon(ConsumerId member) override;
  void join_partitions(Consumer& head, const v1::QueueDefinition& queue);
  /// Returns the subscriptions of a consumer that the client knows, beginning with its own.
  std::vector<Consumer*> members_of(Consumer& consumer);
  /// Ends all subscriptions of a consumer that the client knows, and requeues their deliveries.
  void unsubscribe_all(Consumer& consumer, bool interrupted = false);
  /// Answers the Cancel request once no subscription of the consumer is still being cancelled.
  void finish_cancel(Consumer& consumer);
  void write(Consumer& consumer, std::uint64_t first_tag, std::uint32_t count, std::string batch,
             const SharedBytes& bodies);
  /// Sends a settle with the subscription's own tags to its node. Returns false if a tag is
  /// invalid.
  bool forward_settle(Consumer& consumer, const v1::Settle& settle,
                      const SettleConfirms::JoinPtr& join);
  void add_receipt(const Consumer& consumer, std::uint64_t tag, std::optional<std::uint64_t> bytes);
  void start_timer();

  void list_readers(SessionId session, const SessionConsumers& state);
  void list_readers(SessionId session, const GetDeliveries& gets);
  void recheck_access(const Reader& reader);
  void send_receipt(ConsumerId id, std::uint64_t tag);
  Consumer* find(ConsumerId id);
  Consumer* find(const Session& session, std::uint64_t number);
  /// Returns null also for a consumer that is cancelled or being cancelled.
  Consumer* find_active(const Session& session, std::uint64_t number);
  SessionConsumers* consumers_of(const Session& session);
  Status check_new(Session& session, std::uint64_t number);
  std::uint64_t next_window_bytes(const Session& session);
  void subscribe(Consumer& consumer);
  void resubscribe(const Node& node);
  void end_subscriptions(const RouteFilter& lost);
  void unsubscribe(const ShardRoute& route, ConsumerId consumer, bool requeue,
                   bool interrupted = false, std::optional<std::uint64_t> withheld_after = {});
  /// Completes the Consume request when the node first confirms the subscription.
  void subscribed(Consumer& consumer);
  void deliver(Consumer& consumer, v1::NodeDelivery& delivery, const SharedBytes& bodies);
  void after_deliveries(const Consumer& consumer, std::function<void(const v1::QueueReply&)> done);
  void on_unsubscribed(ConsumerId id, const v1::QueueReply& status);
  /// Tells a session whose dialect reports timeouts. AMQP then closes the delivery's channel.
  void on_timed_out(ConsumerId id, const v1::TimedOut& event);
  void cancelled(ConsumerId id);
  void remove_if_done(Consumer& consumer);
  /// Removes a cancelled consumer, but remembers any delivery tags that a node disconnect
  /// invalidated. A late ack of such a tag then gets SHARD_UNAVAILABLE instead of
  /// PRECONDITION_FAILED.
  void remove_cancelled(Consumer& consumer);
  void remove(ConsumerId id);
  /// Removes a consumer that the broker has ended, and tells the client. If the client is waiting
  /// for a reply to Consume, that request fails with `reason`. If it is waiting for a reply to
  /// Cancel, that request succeeds. Otherwise a consumer that was still active gets
  /// ConsumerCancelled.
  void ended(ConsumerId id, const v1::Error& reason);
  void settle_removed(Session& session, const v1::Settle& settle);
  void settle_gets(Session& session, const v1::Settle& settle);
  void send_settle_error(SessionId session_id, const v1::Error& error);
  void finish_settle(const SettleConfirms::JoinPtr& join, bool invalid);
  bool may_confirm(Session& session, const v1::Settle& settle);

  LimitsConfig limits_;
  const Duration subscribe_timeout_;
  CatalogView& catalog_;
  ShardRoutes& routes_;
  SessionTable& sessions_;
  NodeRequests& requests_;
  const LoopTime& time_;
  Logger& log_;
  SettleConfirms confirms_;
  std::uint64_t next_id_ = 1;
  UnsettledKeys keys_;
  GetPath gets_;
  std::unordered_map<ConsumerId, std::unique_ptr<Consumer>> consumers_;
  std::unordered_map<QueueId, std::set<ConsumerId>> by_queue_;
  std::unordered_map<SessionId, SessionConsumers> sessions_consumers_;
  std::map<ConsumerId, Receipt> receipts_;  // not sent yet
  std::set<ConsumerId> reviews_;
  TimePoint timer_{};           // for `receipts_` and `reviews_`
  std::size_t parts_ = 0;       // the entries of `consumers_` that clients do not know
  bool users_changed_ = false;  // since `unchecked_` was last filled
  std::deque<Reader> unchecked_;
  v1::RawDeliverFrame deliver_frame_;  // reused to avoid allocations
};

}  // namespace segue::router
