#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <utility>

#include "common/base/clock.h"
#include "common/base/range_set.h"
#include "router/base/ids.h"
#include "router/delivery/partitioned_consumer.h"
#include "router/nodes/shard_routes.h"
#include "router/session/request_context.h"
#include "segue/v1/client.pb.h"
#include "segue/v1/peer.pb.h"

namespace segue::router {

/// A client's consumer and its subscription on the queue's node. If the router reconnects to the
/// node, it resubscribes, and the delivery tags that the client sees stay consecutive.
struct Consumer {
  enum class State {
    kWaiting,     // not subscribed, because the queue's node is down
    kSubscribed,  // Subscribe was sent; deliveries may arrive
    kCancelling,  // Unsubscribe was sent; in-flight deliveries may still arrive
    kCancelled,   // no more deliveries arrive, but earlier ones can still be settled
  };

  ConsumerId id;  // identifies the consumer to nodes
  SessionId session;
  std::uint64_t number = 0;  // identifies the consumer to the client
  /// These are kept only for listings. `arguments` is a serialized FieldTable.
  std::string tag;
  std::uint32_t channel = 0;
  std::string arguments;

  bool direct_reply = false;  // needs no permission on its queue
  QueueId queue;
  const ShardRoute* route = nullptr;
  v1::Subscribe subscribe;
  State state = State::kWaiting;
  /// The offset that converts the node's delivery numbers to the client's delivery tags: tag = base
  /// + number. It is needed because the node restarts at 1 whenever the router resubscribes.
  std::uint64_t base = 0;
  std::uint64_t delivered = 0;
  /// The node's numbers for the deliveries that the client has acked, rejected or requeued. Using a
  /// set makes a repeated ack count only once.
  RangeSet settled;
  /// The client's Consume and Cancel requests. Each is null unless it awaits its reply.
  std::unique_ptr<RequestContext> consume_request;
  std::unique_ptr<RequestContext> cancel_request;
  TimePoint deadline{};  // for that reply

  /// When the client last settled a delivery or held none, and the settled deliveries at that time.
  TimePoint progressed_at{};
  std::uint64_t progress = 0;

  /// A consumer of a partitioned queue has a further Consumer for each partition, and is their
  /// `head`. All of them are members of its `partitions`, and their tags are not the client's.
  Consumer* head = nullptr;  // points to itself in the head, and is null for an ordinary queue
  std::unique_ptr<PartitionedConsumer> partitions;

  bool is_part() const { return head != nullptr && head != this; }
  /// Returns the consumer that the client knows.
  Consumer& whole() { return head != nullptr ? *head : *this; }
  bool is_ending() const { return state == State::kCancelling || state == State::kCancelled; }
  std::uint32_t prefetch_count() const {
    return partitions ? partitions->prefetch() : subscribe.prefetch_count();
  }
  std::uint64_t last_tag() const { return base + delivered; }
  /// These count the deliveries that the client has received, also from partitions.
  std::uint64_t client_deliveries() const {
    return partitions ? partitions->last_tag() : last_tag();
  }
  std::uint64_t unsettled() const {
    return subscribe.no_ack() ? 0
           : partitions       ? partitions->unsettled()
                              : delivered - settled.count();
  }
  /// Updates `progressed_at`. Call on every tick.
  void note_progress(TimePoint now) {
    const std::uint64_t held = unsettled();
    const std::uint64_t before = std::exchange(progress, client_deliveries() - held);
    if (held == 0 || progress != before) progressed_at = now;
  }
  /// Returns how long the client has held deliveries without settling any.
  Duration held_for(TimePoint now) const {
    return unsettled() == 0 ? Duration::zero() : now - progressed_at;
  }
  /// Resets the subscription after the connection to the node fails. The node redelivers the
  /// unacknowledged messages.
  void end_subscription() {
    base += delivered;
    delivered = 0;
    settled.clear();
    state = State::kWaiting;
  }
};

/// A client's acks, rejects and requeues, ready to forward to the node. Each delivery tag has been
/// converted to the number that the node uses for that delivery.
struct TranslatedSettle {
  v1::PeerSettle settle;
  /// True if some tags were delivered before the router last reconnected to the node. They can no
  /// longer be settled, because the node redelivers those messages.
  bool stale = false;
  /// The error text if a range is malformed or has tags that were never delivered.
  std::string invalid;
};

TranslatedSettle translate(const Consumer& consumer, const v1::Settle& settle);

/// Returns how many acks may wait in the router together with `settle`, without the consumer
/// running short of messages. Requires that `consumer.settled` includes `settle`.
std::uint64_t max_waiting_acks(const Consumer& consumer, const v1::PeerSettle& settle);

/// Returns the reason why a Settle range is malformed, or null if it is valid.
const char* check_settled_tags(const v1::SettledTags& tags);

}  // namespace segue::router
