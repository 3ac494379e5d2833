#include "router/delivery/get_deliveries.h"

#include <fmt/format.h>

#include <algorithm>
#include <iterator>

#include "common/messages/failure_reason.h"

namespace segue::router {

Subscription* GetDeliveries::find(QueueId queue) {
  const auto found = subscriptions_.find(queue);
  return found == subscriptions_.end() ? nullptr : &found->second;
}

Subscription& GetDeliveries::add(SessionId session, QueueId queue, ConsumerId id,
                                 const ShardRoute& route) {
  Subscription& subscription = subscriptions_[queue];
  subscription.id = id;
  subscription.queue = queue;
  subscription.route = &route;
  subscription.state = Subscription::State::kSubscribed;
  subscription.terms.set_queue_id(queue.value);
  subscription.terms.set_session(session.value);
  return subscription;
}

std::uint64_t GetDeliveries::delivered(Subscription& subscription, const v1::NodeDelivery& delivery,
                                       bool no_ack, TimePoint now) {
  const std::uint64_t number = delivery.first_number();
  const NumberRange done{subscription.delivered + 1, no_ack ? number : number - 1};
  if (done.first <= done.last) subscription.add_settled(done);
  subscription.delivered = number;
  if (no_ack) return 0;
  subscription.held.add(delivery, subscription.settled, now);
  tags_.emplace(++last_tag_, Delivery{subscription.queue, number});
  return last_tag_;
}

RangeSet GetDeliveries::tags_of(QueueId queue, const RangeSet& numbers) const {
  RangeSet tags;
  for (const auto& [tag, delivery] : tags_) {
    if (delivery.queue == queue && numbers.contains(delivery.number)) tags.add({tag, tag});
  }
  return tags;
}

GetDeliveries::Settled GetDeliveries::settle(const v1::Settle& settle) {
  Settled result;
  for (const v1::SettledTags& settled : settle.settled()) {
    if (const char* invalid = check_settled_tags(settled)) {
      result.invalid = invalid;
      continue;
    }
    const std::uint64_t first = settled.tags().first();
    const std::uint64_t last = settled.tags().last();
    std::uint64_t found = 0;
    auto at = tags_.lower_bound(first);
    while (at != tags_.end() && at->first <= last) {
      settle_one(at->second, settled, result);
      at = settled.outcome() == v1::OUTCOME_EXTEND ? std::next(at) : tags_.erase(at);
      ++found;
    }
    if (found < last - first + 1 || last - first + 1 == 0) {
      result.invalid = fmt::format(
          "a tag in the range {} to {} is already settled or was not returned by Get", first, last);
    }
  }
  return result;
}

void GetDeliveries::settle_one(const Delivery& delivery, const v1::SettledTags& settled,
                               Settled& result) {
  Subscription* const subscription = &subscriptions_.at(delivery.queue);
  auto part = std::ranges::find(result.parts, subscription, &Part::subscription);
  if (part == result.parts.end()) part = result.parts.insert(part, Part{subscription, {}});
  auto& ranges = *part->settle.mutable_settled();
  std::string reason = failure_reason(settled.reason());
  if (!ranges.empty() && ranges.rbegin()->reason() == reason &&
      ranges.rbegin()->outcome() == settled.outcome() &&
      ranges.rbegin()->delay_ms() == settled.delay_ms() &&
      ranges.rbegin()->unseen() == settled.unseen() &&
      ranges.rbegin()->is_nack() == settled.is_nack() &&
      ranges.rbegin()->was_revoked() == settled.was_revoked() &&
      ranges.rbegin()->tags().last() + 1 == delivery.number) {
    ranges.rbegin()->mutable_tags()->set_last(delivery.number);
    return;
  }
  v1::SettledTags& added = *ranges.Add();
  added.mutable_tags()->set_first(delivery.number);
  added.mutable_tags()->set_last(delivery.number);
  added.set_outcome(settled.outcome());
  added.set_delay_ms(settled.delay_ms());
  added.set_unseen(settled.unseen());
  added.set_is_nack(settled.is_nack());
  added.set_was_revoked(settled.was_revoked());
  if (!reason.empty()) added.set_reason(std::move(reason));
}

}  // namespace segue::router
