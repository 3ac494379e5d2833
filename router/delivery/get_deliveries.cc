#include "router/delivery/get_deliveries.h"

#include <fmt/format.h>

#include <algorithm>
#include <iterator>

#include "common/messages/failure_reason.h"
#include "router/delivery/consumer.h"

namespace segue::router {

GetDeliveries::Subscription* GetDeliveries::find(QueueId queue) {
  const auto found = subscriptions_.find(queue);
  return found == subscriptions_.end() ? nullptr : &found->second;
}

GetDeliveries::Subscription& GetDeliveries::add(QueueId queue, ConsumerId id,
                                                const ShardRoute& route) {
  Subscription& subscription = subscriptions_[queue];
  subscription.id = id;
  subscription.route = &route;
  return subscription;
}

std::uint64_t GetDeliveries::delivered(const Subscription& subscription, QueueId queue,
                                       std::uint64_t number) {
  tags_.emplace(++last_tag_, Delivery{queue, subscription.incarnation, number});
  return last_tag_;
}

RangeSet GetDeliveries::tags_of(const std::function<bool(const Delivery&)>& selects) const {
  RangeSet tags;
  for (const auto& [tag, delivery] : tags_) {
    if (selects(delivery) && delivery.incarnation == subscriptions_.at(delivery.queue).incarnation)
      tags.add({tag, tag});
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
  const Subscription& subscription = subscriptions_.at(delivery.queue);
  if (delivery.incarnation != subscription.incarnation) {
    result.stale = true;
    return;
  }
  const auto same = [&](const Part& part) {
    return part.settle.consumer() == subscription.id.value;
  };
  auto part = std::find_if(result.parts.begin(), result.parts.end(), same);
  if (part == result.parts.end()) {
    part = result.parts.insert(part, Part{subscription.route, {}});
    part->settle.set_consumer(subscription.id.value);
  }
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

void GetDeliveries::on_lost(const RouteFilter& lost) {
  for (auto& [queue, subscription] : subscriptions_) {
    if (lost(*subscription.route)) ++subscription.incarnation;
  }
}

}  // namespace segue::router
