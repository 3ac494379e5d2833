#pragma once

#include <cstdint>
#include <list>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "common/base/clock.h"
#include "common/base/range_set.h"
#include "router/base/ids.h"
#include "router/delivery/held_deliveries.h"
#include "router/delivery/tag_map.h"
#include "router/flow/memory_pool.h"
#include "router/nodes/shard_routes.h"
#include "router/session/request_context.h"
#include "segue/v1/client.pb.h"
#include "segue/v1/peer.pb.h"

namespace segue::router {

class SharedPrefetch;
struct Consumer;

/// The subscription of a consumer, or of a session's gets, to one queue or partition. If the router
/// reconnects to the node, it resubscribes, and the delivery numbers continue.
struct Subscription {
  enum class State {
    kWaiting,     // not subscribed, because the queue's node is down
    kSubscribed,  // Subscribe was sent; deliveries may arrive
    kCancelling,  // Unsubscribe was sent; in-flight deliveries may still arrive
    kCancelled,   // no more deliveries arrive, but earlier ones can still be settled
  };

  /// Whether the node knows the client's deliveries. See Reclaims.
  enum class Hold {
    kConfirmed,
    kLost,      // the next Subscribe must report them
    kReported,  // waiting for v1::Reclaimed
  };

  ConsumerId id;                 // identifies the subscription to nodes
  Consumer* consumer = nullptr;  // null for gets
  QueueId queue;
  const ShardRoute* route = nullptr;
  v1::Subscribe terms;
  State state = State::kWaiting;
  TimePoint deadline = TimePoint::max();  // for the reply to the consumer's Consume or Cancel
  std::uint64_t delivered = 0;
  /// The node's numbers for the deliveries that were acked, rejected or requeued. Using a set makes
  /// a repeated ack count only once. Includes those that a failure has taken from the client.
  RangeSet settled;
  std::uint64_t lost_through = 0;  // the highest number that a failure has taken
  HeldDeliveries held;
  std::size_t counted_held_bytes = 0;  // its part of Consumer::held_bytes
  Hold hold = Hold::kConfirmed;
  /// A settle that waits until `hold` is kConfirmed, and its id in SettleConfirms or 0.
  struct Postponed {
    v1::Settle settle;
    std::uint64_t confirm_id;
  };
  std::vector<Postponed> postponed;
  RangeSet postponed_numbers;
  /// See v1::Claim.acked. Kept until the node has answered.
  std::vector<NumberRange> acked_tickets;
  /// A batch of deliveries that has not left the router yet.
  struct Unsent {
    std::uint64_t last_number;
    std::uint64_t bytes;
    Reservation memory;  // less than `bytes` if SharedBodies has the rest
  };
  std::list<Unsent> unsent;
  /// The node's numbers for the unsettled deliveries of suspects. See v1::NodeDelivery.
  RangeSet suspects;
  /// True if the node's next delivery is probably a suspect that needs a trial.
  bool expects_trial = false;
  /// The node's numbers for the deliveries that were revoked before the client had them.
  std::map<v1::RevokeReason, RangeSet> revoked;

  /// Returns the highest number that has left the router for the client.
  std::uint64_t written() const;
  /// Returns the node's number of the oldest delivery that is not settled, or 0 if there is none.
  std::uint64_t oldest_unsettled() const {
    const bool has_prefix = !settled.empty() && settled.front().first == 1;
    const std::uint64_t number = has_prefix ? settled.front().last + 1 : 1;
    return number <= delivered ? number : 0;
  }
  void add_settled(NumberRange numbers);
  /// Releases the memory of the deliveries up to the node's `number`.
  void on_sent(std::uint64_t number) {
    while (!unsent.empty() && unsent.front().last_number <= number) unsent.pop_front();
  }
  /// Returns true if the node must get a Subscribe once it is up. A cancelled consumer needs one
  /// only for its deliveries.
  bool needs_subscribe() const { return state == State::kWaiting || hold == Hold::kLost; }
};

/// A client's consumer.
struct Consumer {
  SessionId session;
  std::uint64_t number = 0;  // identifies the consumer to the client
  std::uint32_t channel = 0;
  /// These are kept only for listings. `arguments` is a serialized FieldTable.
  std::string tag;
  std::string arguments;
  std::string destination;
  std::uint32_t prefetch_count = 0;
  bool takes_bursts = false;  // see drops_bursts()
  bool direct_reply = false;  // needs no permission on its queue
  bool is_cancelled = false;  // by the client, which can still settle its deliveries

  /// The first subscription is to the queue itself. A partitioned queue adds one per partition.
  std::list<Subscription> subscriptions;
  /// Null while the client's tags are those of the only subscription.
  std::unique_ptr<TagMap> tags;
  /// Null while the node enforces the prefetch limit. Implies `tags`.
  SharedPrefetch* shared = nullptr;
  /// The partition that was asked first, if the queue had partitions when the consumer started.
  std::optional<QueueId> first_turn;

  /// The client's Consume and Cancel requests. Each is null unless it awaits its reply.
  std::unique_ptr<RequestContext> consume_request;
  std::unique_ptr<RequestContext> cancel_request;

  /// The tag of the oldest unsettled delivery or 0, and since when that has been so.
  std::uint64_t oldest_held = 0;
  TimePoint progressed_at{};
  /// Set while suspects are delivered one at a time. It is the time at which that ends anyway.
  std::optional<TimePoint> trials_end_at;
  TimePoint next_trials_at{};

  std::size_t metadata_bytes = 0;   // of the tag, the arguments and the stream filters
  std::size_t settled_ranges = 0;   // in all subscriptions
  std::size_t held_bytes = 0;       // the sum of their HeldDeliveries::bytes()
  std::uint64_t counted_bytes = 0;  // see ConsumerTable::recount()

  Subscription& first() { return subscriptions.front(); }
  const Subscription& first() const { return subscriptions.front(); }
  ConsumerId id() const { return first().id; }
  QueueId queue() const { return first().queue; }
  /// Returns the number of deliveries that were sent to the client.
  std::uint64_t last_tag() const { return tags ? tags->last_tag() : first().delivered; }
  std::uint64_t unsettled() const {
    if (first().terms.no_ack()) return 0;
    if (tags) return tags->unsettled();
    return first().delivered - first().settled.count() - first().postponed_numbers.count();
  }
  /// Returns true if deliveries wait in `shared` for their turn.
  bool has_unwritten() const;
  /// Updates `progressed_at`. Call at least once per second.
  void note_progress(TimePoint now) {
    std::uint64_t oldest = 0;
    if (unsettled() > 0) oldest = tags ? tags->oldest_held() : first().oldest_unsettled();
    if (std::exchange(oldest_held, oldest) != oldest || oldest == 0) progressed_at = now;
  }
  /// Counts an extension of the oldest delivery's timeout as progress, because its job is alive.
  void note_extensions(const v1::Settle& settle, TimePoint now) {
    for (const v1::SettledTags& part : settle.settled()) {
      if (part.outcome() == v1::OUTCOME_EXTEND && part.tags().first() <= oldest_held &&
          oldest_held <= part.tags().last())
        progressed_at = now;
    }
  }
  /// Returns how long the client's oldest unsettled delivery has been its oldest. A worker that
  /// settles in order therefore has a short time, however much it has prefetched.
  Duration held_for(TimePoint now) const {
    return unsettled() == 0 ? Duration::zero() : now - progressed_at;
  }
};

/// A client's acks, rejects and requeues, ready to forward to the node. Each delivery tag has been
/// converted to the number that the node uses for that delivery.
struct TranslatedSettle {
  v1::PeerSettle settle;
  /// True if a failure has taken some of the deliveries. They can no longer be settled, because the
  /// node redelivers those messages.
  bool stale = false;
  /// The error text if a range is malformed or has tags that were never delivered.
  std::string invalid;
};

TranslatedSettle translate(const Subscription& subscription, const v1::Settle& settle);

/// Returns how many acks may wait in the router together with `settle`, without the consumer
/// running short of messages. Requires that `subscription.settled` includes `settle`.
std::uint64_t max_waiting_acks(const Subscription& subscription, const v1::PeerSettle& settle);

/// Returns the reason why a Settle range is malformed, or null if it is valid.
const char* check_settled_tags(const v1::SettledTags& tags);

}  // namespace segue::router
