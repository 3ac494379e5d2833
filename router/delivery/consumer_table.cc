#include "router/delivery/consumer_table.h"

#include <fmt/format.h>

#include <utility>

#include "common/proto_helpers/error_cause.h"
#include "common/text/number_format.h"

namespace segue::router {

Status SessionConsumers::claim(std::uint64_t number, std::size_t max_consumers) {
  if (number == 0) {
    return Status(Code::kNotAllowed, "consumer number 0 is reserved for Get requests");
  }
  if (by_number.size() >= max_consumers) {
    const Status refusal(Code::kResourceError,
                         fmt::format("the session has {}; the limit is {}",
                                     counted(by_number.size(), "consumer"), max_consumers));
    return with_cause(refusal, Cause::CONSUMER_LIMIT);
  }
  if (used_numbers.contains(number - 1) || by_number.contains(number)) {
    return Status(Code::kNotAllowed,
                  fmt::format("consumer number {} was already used in this session", number));
  }
  used_numbers.add({number - 1, number - 1});
  if (used_numbers.ranges().size() > max_consumers) used_numbers.remove(used_numbers.front());
  return Status::ok();
}

Consumer& ConsumerTable::add(SessionId session, std::uint64_t number) {
  Consumer& consumer = sessions_[session].by_number[number];
  consumer.session = session;
  consumer.number = number;
  ++consumer_count_;
  return consumer;
}

Subscription& ConsumerTable::add_subscription(Consumer& consumer, ConsumerId id, QueueId queue,
                                              const ShardRoute& route, v1::Subscribe terms) {
  Subscription& added = consumer.subscriptions.emplace_back();
  added.id = id;
  added.consumer = &consumer;
  added.queue = queue;
  added.route = &route;
  added.terms = std::move(terms);
  added.terms.set_queue_id(queue.value);
  by_id_[id] = &added;
  by_queue_[queue].insert(id);
  recount(consumer);
  return added;
}

void ConsumerTable::unlist(const Subscription& subscription) {
  const auto same_queue = by_queue_.find(subscription.queue);
  same_queue->second.erase(subscription.id);
  if (same_queue->second.empty()) by_queue_.erase(same_queue);
  by_id_.erase(subscription.id);
}

void ConsumerTable::remove(Consumer& consumer) {
  for (const Subscription& subscription : consumer.subscriptions) unlist(subscription);
  SessionConsumers& state = sessions_.at(consumer.session);
  state.bytes -= consumer.counted_bytes;
  state.by_number.erase(std::uint64_t{consumer.number});
  --consumer_count_;
}

void ConsumerTable::remove(Subscription& subscription) {
  Consumer& consumer = *subscription.consumer;
  unlist(subscription);
  consumer.settled_ranges -= subscription.settled.ranges().size();
  consumer.held_bytes -= subscription.counted_held_bytes;
  consumer.subscriptions.remove_if([&](const Subscription& one) { return &one == &subscription; });
  recount(consumer);
}

Subscription* ConsumerTable::find(ConsumerId id) const {
  const auto found = by_id_.find(id);
  return found == by_id_.end() ? nullptr : found->second;
}

Consumer* ConsumerTable::find(SessionId session, std::uint64_t number) {
  const auto state = sessions_.find(session);
  if (state == sessions_.end()) return nullptr;
  const auto found = state->second.by_number.find(number);
  return found == state->second.by_number.end() ? nullptr : &found->second;
}

const SessionConsumers* ConsumerTable::find(SessionId session) const {
  const auto found = sessions_.find(session);
  return found == sessions_.end() ? nullptr : &found->second;
}

std::vector<ConsumerId> ConsumerTable::subscriptions_to(QueueId queue) const {
  const auto found = by_queue_.find(queue);
  if (found == by_queue_.end()) return {};
  return {found->second.begin(), found->second.end()};
}

void ConsumerTable::recount(Consumer& consumer) {
  constexpr std::uint64_t kSubscriptionBytes = 640;
  const std::uint64_t entries =
      consumer.settled_ranges + (consumer.tags ? consumer.tags->entries() : 0);
  const std::uint64_t bytes = consumer.metadata_bytes + consumer.held_bytes +
                              kMapEntryBytes * entries +
                              kSubscriptionBytes * consumer.subscriptions.size();
  if (bytes == consumer.counted_bytes) return;
  sessions_.at(consumer.session).bytes += bytes - std::exchange(consumer.counted_bytes, bytes);
}

std::uint64_t ConsumerTable::memory_bytes(SessionId session) const {
  const SessionConsumers* const state = find(session);
  if (state == nullptr) return 0;
  return state->bytes +
         kMapEntryBytes * (state->used_numbers.ranges().size() + state->stale_tags.size());
}

}  // namespace segue::router
