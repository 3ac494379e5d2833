#include "router/delivery/revocations.h"

namespace segue::router {

void Revocations::on_revoked(Subscription& subscription, const v1::RevokedDeliveries& revoked) {
  for (const v1::Range& range : revoked.numbers()) {
    if (range.first() > range.last() || range.last() == UINT64_MAX) continue;
    const NumberRange numbers{range.first(), range.last()};
    subscription.revoked[revoked.reason()].add(numbers);
    if (revoked.reason() == v1::REVOKE_REASON_CANCELLED) {
      subscription.held.on_cancelled(numbers);
    } else {
      subscription.held.forget(numbers);
    }
  }
  report_written(subscription);
}

void Revocations::report_written(Subscription& subscription) {
  const std::uint64_t written = subscription.written();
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

void Revocations::on_queue_deleted(QueueId queue) {
  for (const auto& [session, gets] : gets_.all()) {
    if (const auto found = gets.subscriptions().find(queue); found != gets.subscriptions().end())
      revoke_all(found->second, v1::REVOKE_REASON_QUEUE_DELETED);
  }
}

void Revocations::report(const Subscription& subscription, const RangeSet& numbers,
                         v1::RevokeReason reason) {
  // Nobody else can receive these deliveries in the consumer's place.
  if (subscription.terms.no_ack() || subscription.terms.has_stream()) return;
  if (numbers.empty()) return;
  if (const Consumer* const consumer = subscription.consumer) {
    return send(consumer->session, consumer->number,
                consumer->tags ? consumer->tags->tags_of(subscription.id, numbers) : numbers,
                reason);
  }
  const SessionId session(subscription.terms.session());
  send(session, 0, gets_.find(session)->tags_of(subscription.queue, numbers), reason);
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
