#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <set>
#include <unordered_map>
#include <utility>
#include <vector>

#include "common/base/loop_time.h"
#include "router/catalog/catalog_view.h"
#include "router/delivery/consumer_table.h"
#include "router/delivery/revocations.h"
#include "router/delivery/shared_prefetch.h"
#include "router/flow/delivery_memory.h"
#include "router/nodes/node_requests.h"
#include "router/session/session_table.h"

namespace segue::router {

/// Passes deliveries from subscriptions to their clients, within the prefetch limits.
///
/// The node enforces the limit of an ordinary consumer, whose deliveries go straight to the client.
/// A consumer that has partitions, or shares a limit, joins the SharedPrefetch of its channel and
/// stays there. Not thread-safe.
class DeliveryFlow final : private SharedPrefetch::Output {
 public:
  /// `next_id` is the counter from which all subscriptions take their ids. The references must
  /// outlive this object.
  DeliveryFlow(ConsumerTable& consumers, const CatalogView& catalog, ShardRoutes& routes,
               SessionTable& sessions, NodeRequests& requests, Revocations& revocations,
               DeliveryMemory& memory, const LoopTime& time, std::uint64_t& next_id)
      : consumers_(consumers),
        catalog_(catalog),
        routes_(routes),
        sessions_(sessions),
        requests_(requests),
        revocations_(revocations),
        memory_(memory),
        time_(time),
        next_id_(next_id) {}

  /// Subscribes a consumer of `queue` wherever it is not subscribed yet, and the node is up. A new
  /// consumer starts with the deliveries that `claim` names.
  void start(Consumer& consumer, const v1::QueueDefinition& queue,
             const v1::Claim& claim = v1::Claim::default_instance());
  /// Sends Subscribe, with the deliveries that the client has from before a failure.
  void subscribe(Subscription& subscription);
  /// Sets the consumer's own limits, where 0 means none. Bytes are divided among the partitions.
  void set_limits(Consumer& consumer, std::uint32_t count, std::uint64_t bytes, bool paused);
  /// Sets the limit that the consumers on a channel share. 0 removes it.
  void share_limit(SessionId session, std::uint32_t channel, std::uint32_t count);
  /// Stops passing deliveries to a consumer that is being cancelled, if they can return unsent.
  void stop(Consumer& consumer);

  /// `memory` is the delivery's reservation, which is kept until the messages leave the router.
  void deliver(Subscription& subscription, v1::NodeDelivery& delivery, SharedBytes bodies,
               Reservation memory);
  /// Releases the memory of deliveries that have left the router, if their client defers its
  /// receipts. A native client does so to stop one consumer, which must not stop its others.
  void release_forwarded(Subscription& subscription);
  /// Frees the records of an idle subscription's old acknowledgements.
  void trim_idle(Subscription& subscription);
  /// Passes on the room of settled deliveries. Call before the settle is sent to the nodes.
  void on_settled(Consumer& consumer, const TagMap::Settled& settled);
  /// Lets the consumer hold several deliveries again if its suspects have had their trials, or if
  /// those take too long. Call at least once per second.
  void review_trials(Consumer& consumer);
  /// Frees the room of the deliveries `numbers`, which a failure has taken, and drops those that
  /// are still in the router.
  void on_lost(Subscription& subscription, const RangeSet& numbers);
  /// Call before the subscription is removed.
  void forget(const Subscription& subscription);
  void end_session(SessionId session);
  void on_queue_deleted(QueueId queue) { next_partitions_.erase(queue); }

  /// Runs `done` after the subscription's earlier deliveries have arrived, or at once if its node
  /// is down. `done` gets the status of the queue.
  void after_deliveries(const Subscription& subscription,
                        std::function<void(const v1::QueueReply&)> done);

  void run_timers();
  TimePoint next_timer() const { return timer_; }
  /// Returns the number of records in memory. Used to detect leaks.
  std::size_t retained_count() const { return shared_.size(); }

 private:
  using Channel = std::pair<SessionId, std::uint32_t>;

  void write(SharedPrefetch::Batch& batch) override;
  void release(const SharedPrefetch::Batch& batch) override;
  void set_window(ConsumerId source, std::uint64_t window) override;
  void send_barrier(ConsumerId source) override;

  void map_tags(Consumer& consumer);
  void join_channel(Consumer& consumer);
  /// Makes the consumer hold one delivery at a time, so that a crash has only one possible culprit.
  void begin_trials(Consumer& consumer);
  void add_partitions(Consumer& consumer, const v1::QueueDefinition& queue, bool has_claimed);
  /// Numbers the claimed deliveries as if they had just been delivered.
  void add_claimed(Consumer& consumer, const v1::Claim& claim);
  /// Makes the queue's next consumer start with the partition after `first`.
  void pass_first_turn(Consumer& consumer, QueueId first);
  /// Sends the messages to the client, with its tags starting at `first_tag`.
  void write(Subscription& subscription, std::uint64_t first_tag, SharedPrefetch::Batch& batch);
  void count_held(Subscription& subscription);
  void send_limits(const Subscription& subscription);
  void serve(const Consumer& consumer);
  void review_soon(const Channel& channel);

  ConsumerTable& consumers_;
  const CatalogView& catalog_;
  ShardRoutes& routes_;
  SessionTable& sessions_;
  NodeRequests& requests_;
  Revocations& revocations_;
  DeliveryMemory& memory_;
  const LoopTime& time_;
  std::uint64_t& next_id_;
  std::map<Channel, SharedPrefetch> shared_;
  /// For each partitioned queue, the position from the end of its list of partitions at which the
  /// next consumer starts.
  std::unordered_map<QueueId, int> next_partitions_;
  std::set<Channel> reviews_;
  std::vector<ConsumerId> answered_;    // barriers that run_timers() has yet to report
  TimePoint timer_ = TimePoint::max();  // for `reviews_` and `answered_`
  v1::RawDeliverFrame deliver_frame_;   // reused to avoid allocations
};

}  // namespace segue::router
