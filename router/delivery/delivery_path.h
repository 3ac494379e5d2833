#pragma once

#include <algorithm>
#include <cstdint>
#include <deque>
#include <map>
#include <optional>
#include <vector>

#include "common/base/loop_time.h"
#include "common/config/config.h"
#include "common/process/logging.h"
#include "router/catalog/catalog_view.h"
#include "router/delivery/consumer_table.h"
#include "router/delivery/crash_culprit.h"
#include "router/delivery/delivery_flow.h"
#include "router/delivery/get_path.h"
#include "router/delivery/oversized_headers.h"
#include "router/delivery/reclaims.h"
#include "router/delivery/revocations.h"
#include "router/delivery/settle_confirms.h"
#include "router/delivery/settle_path.h"
#include "router/nodes/node_requests.h"
#include "router/session/session_table.h"

namespace segue::router {

/// Starts and ends consumers, and resubscribes them after reconnecting to their node. Hands
/// deliveries to DeliveryFlow, and settles to SettlePath. Not thread-safe.
class DeliveryPath {
 public:
  DeliveryPath(const LimitsConfig& limits, std::uint64_t max_partition_subscriptions,
               const TimeoutsConfig& timeouts, CatalogView& catalog, ShardRoutes& routes,
               SessionTable& sessions, NodeRequests& requests, DeliveryMemory& memory,
               const LoopTime& time, Logger& log);

  void set_limits(const LimitsConfig& limits) { limits_ = limits; }

  // ---- client events; the caller has checked that the queue exists and is accessible

  void consume(const RequestContext& context, Session& session, const v1::Consume& consume,
               const v1::QueueDefinition& queue);
  /// If the consumer was the last one of an auto-delete queue, replies once the queue is deleted.
  void cancel(const RequestContext& context, Session& session, const v1::Cancel& cancel);
  void qos(const RequestContext& context, Session& session, const v1::Qos& qos);
  /// Limits the unsettled deliveries of all the session's consumers on `channel` together,
  /// including later ones. Streams and no_ack consumers are exempt. A `count` of 0 removes the
  /// limit.
  void share_prefetch(const Session& session, std::uint32_t channel, std::uint32_t count) {
    flow_.share_limit(session.id(), channel, count);
  }
  GetPath& gets() { return gets_; }
  OversizedHeaders& oversized_headers() { return oversized_headers_; }
  const OversizedHeaders& oversized_headers() const { return oversized_headers_; }
  void on_settle(Session& session, const v1::Settle& settle);
  /// A receipt that is known to cover only a few `bytes` waits briefly, because an ack that follows
  /// makes it unnecessary.
  void on_received(Session& session, const v1::Received& received,
                   std::optional<std::uint64_t> bytes);
  /// Sends the receipts, and reviews the shared prefetch limits, that have waited until
  /// next_timer().
  void run_timers();
  TimePoint next_timer() const { return std::min(flow_.next_timer(), settles_.next_timer()); }
  void end_session(Session& session);

  // ---- permission changes

  void on_users_changed() { users_changed_ = true; }
  /// Makes recheck_access() check one session, whose token has expired or was replaced.
  void on_rights_changed(const Session& session);
  /// Takes back the messages of queues that a session's user may no longer read. Cancels consumers
  /// of those queues, and closes a session that may hold such messages from Get requests. Call once
  /// per loop iteration: each call does a limited amount of work.
  void recheck_access();
  bool has_pending_work() const {
    return users_changed_ || !unchecked_.empty() || !resizes_.empty();
  }

  // ---- node events

  /// Forwards deliveries to clients. Returns FRAME_ERROR if the frame is invalid, in which case the
  /// caller must reconnect to the node.
  Status on_deliveries(Node& node, v1::NodeDeliveries& deliveries, const SharedBytes& bodies);
  void on_consumer_events(Node& node, const v1::ConsumerEvents& events);
  void on_node_up(Node& node);
  void on_node_down(Node& node);
  /// Resubscribes the consumers of one shard, which no longer has them.
  void on_consumers_lost(const ShardRoute& route);

  /// Subscribes the queue's oldest consumer to its new partitions, and schedules the others.
  void on_partitions_changed(const v1::QueueDefinition& queue);
  /// Subscribes more consumers to new partitions, or cancels them if there is no memory for that.
  /// Call once per loop iteration: each call does a limited amount of work.
  void continue_resizes();
  void on_queue_deleted(QueueId queue);
  /// Ends the consumers of queues that no longer exist.
  void on_catalog_replaced();
  void on_tick();

  std::size_t consumer_count() const { return consumers_.consumer_count(); }
  std::size_t consumer_count(const Session& session) const;
  /// Returns true if the session has a consumer of the queue, or has fetched from it with a Get.
  bool consumes_from(const Session& session, QueueId queue) const;
  /// Returns true if the client holds deliveries that it has not settled.
  bool has_unsettled(const Session& session) const;
  /// Returns the consumers of `queue`, or of all queues. The pointers are valid until the next
  /// event.
  std::vector<const Consumer*> consumers(std::optional<QueueId> queue) const;
  std::vector<const Consumer*> consumers(const Session& session) const;
  /// Returns the approximate memory used for the session's consumers and Get deliveries.
  std::uint64_t memory_bytes(const Session& session) const;
  /// Returns true if a consumer or a get of the queue has recently waited for this router's memory.
  bool waits_for_memory(QueueId queue) const { return memory_waits_.contains(queue); }
  /// Returns the size of the session's unsent deliveries whose memory no other delivery waits for.
  std::uint64_t unawaited_bytes(const Session& session) const;
  /// Returns the number of consumers, per-session records and unconfirmed acks in memory. Used to
  /// detect leaks.
  std::size_t retained_count() const {
    return consumers_.subscriptions().size() + consumers_.sessions().size() +
           flow_.retained_count() + gets_.retained_count() + confirms_.pending() +
           reclaims_.retained_count();
  }

 private:
  /// A session's use of a queue, whose read permission must be checked again.
  struct Reader {
    SessionId session;
    QueueId queue;
    std::optional<ConsumerId> consumer;  // nullopt for Get requests
  };

  /// The progress of subscribing a queue's consumers to its new partitions.
  struct Resize {
    ConsumerId last{};                   // the last visited consumer
    std::optional<v1::Error> refusal{};  // set once there is no room, and applies to all later ones
  };

  /// Returns null also for a consumer that is cancelled or being cancelled.
  Consumer* find_active(const Session& session, std::uint64_t number);
  std::uint64_t next_window_bytes(const Session& session) const;
  /// Completes the Consume request, if it is pending, when a node confirms a subscription.
  void subscribed(Consumer& consumer);
  /// Returns RESOURCE_ERROR if the queue's partitions have no room for another consumer.
  Status check_room(const v1::QueueDefinition& queue) const;
  /// Subscribes the queue's next consumer to the new partitions, or cancels it. Returns false if
  /// there is no such consumer.
  bool resize_next(const v1::QueueDefinition& queue, Resize& resize);
  void resubscribe(const Node& node);
  void end_subscriptions(const RouteFilter& lost);
  /// Returns the subscription of a consumer or of a session's gets, or null.
  Subscription* find_any(ConsumerId id) const;
  void on_reclaimed(Subscription& subscription, const v1::Reclaimed& answer);
  /// Tells a session whose dialect reports timeouts. AMQP then closes the delivery's channel.
  void on_timed_out(ConsumerId id, const v1::TimedOut& event);
  void on_credit_waits(const v1::CreditWaits& waits);

  /// Ends a subscription, and requeues its deliveries whatever `terms.requeue` says.
  void unsubscribe(const ShardRoute& route, ConsumerId id, v1::Unsubscribe terms);
  /// Why a consumer ends. See Session for `interrupted` and `in_order`.
  struct Ending {
    bool interrupted = false;
    bool in_order = false;
    bool awaits_claim = false;
    std::optional<CrashCulprit> crash{};  // set if the client may have crashed
  };
  void unsubscribe_all(const Consumer& consumer, const Ending& ending);
  void on_unsubscribed(ConsumerId id, const v1::QueueReply& status);
  void cancelled(ConsumerId id);
  /// Answers the Cancel request once no subscription of the consumer is still being cancelled.
  void finish_cancel(Consumer& consumer);
  /// Removes a cancelled consumer without unsettled deliveries, but remembers any delivery tags
  /// that a failure has invalidated. A late ack of such a tag then gets SHARD_UNAVAILABLE
  /// instead of PRECONDITION_FAILED.
  void remove_if_done(Consumer& consumer);
  void remove(Consumer& consumer);
  /// Handles a subscription that its node, or the deletion of its queue, has ended.
  void on_ended(ConsumerId id, const v1::Error& reason);
  /// Removes a consumer that the broker has ended, and tells the client. If the client is waiting
  /// for a reply to Consume, that request fails with `reason`. If it is waiting for a reply to
  /// Cancel, that request succeeds. Otherwise a consumer that was still active gets
  /// ConsumerCancelled.
  void end(Consumer& consumer, const v1::Error& reason);

  void list_readers(SessionId session, const SessionConsumers& state);
  void list_readers(SessionId session, const GetDeliveries& gets);
  void recheck_access(const Reader& reader, RoutingBudget& budget);

  LimitsConfig limits_;
  const std::uint64_t max_partition_subscriptions_;
  const Duration subscribe_timeout_;
  const std::chrono::milliseconds claim_grace_;
  CatalogView& catalog_;
  ShardRoutes& routes_;
  SessionTable& sessions_;
  DeliveryMemory& memory_;
  const LoopTime& time_;
  Logger& log_;
  SettleConfirms confirms_;
  std::uint64_t next_id_ = 1;
  GetPath gets_;
  ConsumerTable consumers_;
  Revocations revocations_;
  DeliveryFlow flow_;
  SettlePath settles_;
  Reclaims reclaims_;
  OversizedHeaders oversized_headers_{time_, log_};
  bool users_changed_ = false;  // since `unchecked_` was last filled
  std::deque<Reader> unchecked_;
  TimePoint next_scan_{};  // of all subscriptions, by on_tick()
  std::map<QueueId, Resize> resizes_;
  std::map<QueueId, TimePoint> memory_waits_;  // when each report expires
};

}  // namespace segue::router
