#include "router/delivery/consumer.h"

#include <fmt/format.h>

#include <algorithm>

#include "common/base/ranges_within.h"
#include "common/messages/failure_reason.h"

namespace segue::router {

void Subscription::add_settled(NumberRange numbers) {
  on_sent(numbers.last);
  if (!suspects.empty()) suspects.remove(numbers);
  const std::size_t ranges = settled.ranges().size();
  settled.add(numbers);
  if (consumer != nullptr) consumer->settled_ranges += settled.ranges().size() - ranges;
}

std::uint64_t Subscription::written() const {
  return consumer != nullptr && consumer->tags ? consumer->tags->written_through(id) : delivered;
}

bool Consumer::has_unwritten() const {
  std::uint64_t received = 0;
  for (const Subscription& one : subscriptions)
    received += one.delivered - one.settled.count() - one.postponed_numbers.count();
  return shared != nullptr && received > unsettled();
}

std::uint64_t max_waiting_acks(const Subscription& subscription, const v1::PeerSettle& settle) {
  constexpr std::uint64_t kLimit = 8;
  const auto is_ack = [](const v1::SettledTags& tags) { return tags.outcome() == v1::OUTCOME_ACK; };
  // Room that was granted to a subscription must not stay unused.
  if (subscription.terms.may_return_unsent()) return 0;
  // Only AMQP consumers have a channel. The ZeroMQ clients batch their own acks.
  if (subscription.consumer == nullptr || subscription.consumer->channel == 0 ||
      settle.confirm_id() != 0 || subscription.terms.prefetch_bytes() > 0 ||
      !std::all_of(settle.settled().begin(), settle.settled().end(), is_ack)) {
    return 0;
  }
  if (subscription.terms.prefetch_count() == 0) return kLimit;
  const std::uint64_t half = subscription.terms.prefetch_count() / 2;
  return std::min(kLimit,
                  half - std::min(half, subscription.delivered - subscription.settled.count()));
}

const char* check_settled_tags(const v1::SettledTags& tags) {
  if (tags.tags().first() == 0) return "tags begin at 1";
  if (tags.tags().last() < tags.tags().first()) return "the range's last tag is before its first";
  if (tags.outcome() < v1::OUTCOME_ACK || tags.outcome() > v1::OUTCOME_RETRY) {
    return "the outcome is not one of ack, reject, requeue, release, extend, retry";
  }
  return nullptr;
}

TranslatedSettle translate(const Subscription& subscription, const v1::Settle& settle) {
  TranslatedSettle result;
  result.settle.set_consumer(subscription.id.value);
  for (const v1::SettledTags& settled : settle.settled()) {
    if (const char* invalid = check_settled_tags(settled)) {
      result.invalid = invalid;
      continue;
    }
    NumberRange numbers{settled.tags().first(), settled.tags().last()};
    if (numbers.last > subscription.delivered) {
      result.invalid = fmt::format("tag {} was not delivered; the last delivered tag is {}",
                                   numbers.last, subscription.delivered);
      numbers.last = subscription.delivered;
    }
    const auto add = [&](NumberRange part) {
      v1::SettledTags& translated = *result.settle.add_settled();
      translated.mutable_tags()->set_first(part.first);
      translated.mutable_tags()->set_last(part.last);
      translated.set_outcome(settled.outcome());
      translated.set_delay_ms(settled.delay_ms());
      translated.set_unseen(settled.unseen());
      translated.set_is_nack(settled.is_nack());
      translated.set_was_revoked(settled.was_revoked());
      if (!settled.reason().empty()) translated.set_reason(failure_reason(settled.reason()));
    };
    if (numbers.first <= subscription.lost_through) {
      const NumberRange old{numbers.first, std::min(numbers.last, subscription.lost_through)};
      result.stale |= !ranges_within(subscription.settled, old).empty();
      for (const NumberRange& part : ranges_outside(subscription.settled, old)) add(part);
      numbers.first = old.last + 1;
    }
    if (numbers.first <= numbers.last) add(numbers);
  }
  return result;
}

}  // namespace segue::router
