#include "router/delivery/revocations.h"

#include <algorithm>

namespace segue::router {

void Revocations::on_revoked(const Node& node, ConsumerId id,
                             const v1::RevokedDeliveries& revoked) {
  RangeSet numbers;
  for (const v1::Range& range : revoked.numbers()) {
    if (range.first() <= range.last() && range.last() < UINT64_MAX)
      numbers.add({range.first(), range.last()});
  }
  if (Subscription* const subscription = consumers_.find(id)) {
    if (subscription->route->node != &node) return;
    for (const auto& [first, last] : numbers.ranges())
      subscription->revoked[revoked.reason()].add({first, last});
    report_written(*subscription);
  } else if (const auto owner = gets_.owner_of(id)) {
    const GetDeliveries& gets = *gets_.find(owner->session);
    if (gets.subscriptions().at(owner->queue).route->node != &node) return;
    const auto is_revoked = [&](const GetDeliveries::Delivery& delivery) {
      return delivery.queue == owner->queue && numbers.contains(delivery.number);
    };
    send(owner->session, 0, gets.tags_of(is_revoked), revoked.reason());
  }
}

void Revocations::report_written(Subscription& subscription) {
  const Consumer& consumer = *subscription.consumer;
  const std::uint64_t last_tag =
      consumer.tags ? consumer.tags->written_through(subscription.id) : subscription.last_tag();
  const std::uint64_t written = std::max(last_tag, subscription.base) - subscription.base;
  for (auto& [reason, numbers] : subscription.revoked) {
    RangeSet due = numbers;
    due.remove({written + 1, UINT64_MAX - 1});
    numbers.remove_below(written + 1);
    report(subscription, due, reason);
  }
  std::erase_if(subscription.revoked, [](const auto& entry) { return entry.second.empty(); });
}

void Revocations::revoke_all(const Subscription& subscription, v1::RevokeReason reason) {
  if (subscription.oldest_unsettled() == 0) return;
  RangeSet numbers;
  numbers.add({subscription.oldest_unsettled(), subscription.delivered});
  report(subscription, numbers, reason);
}

void Revocations::on_gets_lost(const RouteFilter& lost) {
  for (const auto& [session, gets] : gets_.all()) {
    const auto is_lost = [&](const GetDeliveries::Delivery& delivery) {
      return lost(*gets.subscriptions().at(delivery.queue).route);
    };
    send(session, 0, gets.tags_of(is_lost), v1::REVOKE_REASON_REQUEUED);
  }
}

void Revocations::on_queue_deleted(QueueId queue) {
  const auto is_from_queue = [queue](const GetDeliveries::Delivery& delivery) {
    return delivery.queue == queue;
  };
  for (const auto& [session, gets] : gets_.all()) {
    if (gets.subscriptions().contains(queue))
      send(session, 0, gets.tags_of(is_from_queue), v1::REVOKE_REASON_QUEUE_DELETED);
  }
}

void Revocations::report(const Subscription& subscription, const RangeSet& numbers,
                         v1::RevokeReason reason) {
  // Nobody else can receive these deliveries in the consumer's place.
  if (subscription.terms.no_ack() || subscription.terms.has_stream()) return;
  const Consumer& consumer = *subscription.consumer;
  RangeSet tags;
  for (const auto& [first, last] : numbers.ranges())
    tags.add({subscription.base + first, subscription.base + last});
  if (consumer.tags && !tags.empty()) tags = consumer.tags->tags_of(subscription.id, tags);
  send(consumer.session, consumer.number, tags, reason);
}

void Revocations::send(SessionId session, std::uint64_t consumer, const RangeSet& tags,
                       v1::RevokeReason reason) {
  Session* const receiver = tags.empty() ? nullptr : sessions_.find(session);
  if (receiver == nullptr) return;
  v1::RouterFrame frame;
  v1::Revoked& revoked = *frame.mutable_revoked();
  revoked.set_consumer(consumer);
  revoked.set_reason(reason);
  write_ranges(tags.ranges(), revoked.mutable_tags());
  receiver->send(frame);
}

}  // namespace segue::router
