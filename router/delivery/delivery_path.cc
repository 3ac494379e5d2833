#include "router/delivery/delivery_path.h"

#include <fmt/core.h>

#include <algorithm>
#include <limits>

#include "common/base/utf8.h"
#include "common/catalog/partitions.h"
#include "common/protocol/reply_queue.h"
#include "common/routing/routing_budget.h"
#include "common/text/number_format.h"
#include "router/base/errors.h"
#include "router/catalog/access.h"
#include "router/delivery/consumer_arguments.h"

namespace segue::router {

namespace {

// Limits how many of a session's acks, rejects and requeues may be awaiting a node's confirmation.
constexpr std::size_t kMaxSettleConfirms = 65536;
constexpr std::size_t kMaxTagBytes = 255;
constexpr std::size_t kMaxListedArgumentBytes = 1024;
// The cost of checking and cancelling one reader, without the pattern, in units of RoutingBudget.
constexpr std::uint64_t kRecheckWork = 500;
// The longest wait of a Cancel request for the catalog leader to delete an auto-delete queue.
constexpr Duration kAutoDeleteTimeout = std::chrono::seconds(5);

v1::Error stale_error() {
  return make_error(Code::kShardUnavailable, "",
                    "cannot settle deliveries made before the link to the node was reset; the "
                    "messages will be redelivered");
}

v1::Error invalid_tags_error(const std::string& text) {
  return make_error(Code::kPreconditionFailed, "", "settle: " + text);
}

void continue_at(std::uint64_t offset, Consumer& consumer) {
  consumer.subscribe.mutable_stream()->set_offset(offset);
  consumer.subscribe.mutable_stream()->set_resumes(true);
}

std::size_t metadata_bytes_of(const Consumer& consumer) {
  if (consumer.is_part()) return sizeof(Consumer);
  std::size_t bytes = consumer.tag.size() + consumer.arguments.size();
  for (const std::string& filter : consumer.subscribe.stream().filters())
    bytes += sizeof(std::string) + filter.size();
  return bytes;
}

UnsettledKeys::Source key_source_of(const Consumer& consumer) {
  return {consumer.id, consumer.queue, consumer.route, consumer.subscribe.ack_timeout_ms()};
}

/// Copies the consumer's settings that only listings use.
void keep_for_listings(const v1::Consume& consume, Consumer& consumer) {
  consumer.tag = consume.tag().substr(0, kMaxTagBytes);
  while (!is_utf8(consumer.tag)) consumer.tag.pop_back();
  consumer.channel = consume.channel();
  std::size_t bytes = 0;
  for (const auto& [name, value] : consume.arguments()) bytes += name.size() + value.ByteSizeLong();
  if (bytes > kMaxListedArgumentBytes) return;
  v1::FieldTable table;
  *table.mutable_fields() = consume.arguments();
  consumer.arguments = table.SerializeAsString();
}

}  // namespace

DeliveryPath::DeliveryPath(const LimitsConfig& limits, Duration subscribe_timeout,
                           CatalogView& catalog, ShardRoutes& routes, SessionTable& sessions,
                           NodeRequests& requests, const LoopTime& time, Logger& log)
    : limits_(limits),
      subscribe_timeout_(subscribe_timeout),
      catalog_(catalog),
      routes_(routes),
      sessions_(sessions),
      requests_(requests),
      time_(time),
      log_(log),
      confirms_(sessions),
      keys_(catalog, routes),
      gets_(catalog, routes, sessions, requests, keys_, next_id_) {}

Consumer* DeliveryPath::find(ConsumerId id) {
  const auto found = consumers_.find(id);
  return found == consumers_.end() ? nullptr : found->second.get();
}

DeliveryPath::SessionConsumers* DeliveryPath::consumers_of(const Session& session) {
  const auto found = sessions_consumers_.find(session.id());
  return found == sessions_consumers_.end() ? nullptr : &found->second;
}

Consumer* DeliveryPath::find(const Session& session, std::uint64_t number) {
  SessionConsumers* state = consumers_of(session);
  if (state == nullptr) return nullptr;
  const auto found = state->by_number.find(number);
  return found == state->by_number.end() ? nullptr : find(found->second);
}

Consumer* DeliveryPath::find_active(const Session& session, std::uint64_t number) {
  Consumer* consumer = find(session, number);
  return consumer != nullptr && consumer->is_ending() ? nullptr : consumer;
}

std::size_t DeliveryPath::consumer_count(const Session& session) const {
  const auto found = sessions_consumers_.find(session.id());
  return found == sessions_consumers_.end() ? 0 : found->second.by_number.size();
}

std::vector<const Consumer*> DeliveryPath::consumers(std::optional<QueueId> queue) const {
  std::vector<const Consumer*> found;
  if (!queue) {
    for (const auto& [id, consumer] : consumers_) {
      if (!consumer->is_part()) found.push_back(consumer.get());
    }
  } else if (const auto ids = by_queue_.find(*queue); ids != by_queue_.end()) {
    for (const ConsumerId id : ids->second) found.push_back(consumers_.at(id).get());
  }
  return found;
}

std::uint64_t DeliveryPath::held_bytes(const Session& session) const {
  constexpr std::uint64_t kConsumerBytes = 640;
  constexpr std::uint64_t kMapEntryBytes = 80;
  std::uint64_t entries = 3 * confirms_.pending_count(session.id()) + keys_.count(session.id());
  if (const GetDeliveries* gets = gets_.find(session.id()))
    entries += gets->unsettled() + gets->subscriptions().size();
  const auto found = sessions_consumers_.find(session.id());
  if (found == sessions_consumers_.end()) return kMapEntryBytes * entries;
  const SessionConsumers& state = found->second;
  entries += state.settled_ranges + state.used_numbers.ranges().size() + state.stale_tags.size();
  return kConsumerBytes * state.by_number.size() + state.metadata_bytes + kMapEntryBytes * entries;
}

// ---- consumer lifecycle

Status DeliveryPath::check_new(Session& session, std::uint64_t number) {
  SessionConsumers& state = sessions_consumers_[session.id()];
  if (number == 0) {
    return Status(Code::kNotAllowed, "consumer number 0 is reserved for Get requests");
  }
  if (state.by_number.size() >= limits_.max_consumers_per_session) {
    return Status(Code::kResourceError, fmt::format("the session has {}; the limit is {}",
                                                    counted(state.by_number.size(), "consumer"),
                                                    limits_.max_consumers_per_session));
  }
  if (state.used_numbers.contains(number - 1) || state.by_number.contains(number)) {
    return Status(Code::kNotAllowed,
                  fmt::format("consumer number {} was already used in this session", number));
  }
  state.used_numbers.add({number - 1, number - 1});
  if (state.used_numbers.ranges().size() > limits_.max_consumers_per_session) {
    state.used_numbers.remove(state.used_numbers.front());
  }
  return Status::ok();
}

void DeliveryPath::consume(const RequestContext& context, Session& session,
                           const v1::Consume& consume, const v1::QueueDefinition& queue) {
  v1::Subscribe subscription;
  Status status = check_new(session, consume.consumer());
  if (status)
    status =
        read_consumer_arguments(consume, queue, session.dialect(), time_.wall_ms, subscription);
  if (!status) return context.fail(status, queue.name());
  const ShardRoute& route = routes_.of(queue);
  if (route.node == nullptr)
    return context.fail(Code::kShardUnavailable, queue.name(), route.problem());
  auto consumer = std::make_unique<Consumer>();
  consumer->id = ConsumerId(next_id_++);
  consumer->session = session.id();
  consumer->number = consume.consumer();
  keep_for_listings(consume, *consumer);
  consumer->direct_reply = is_reply_queue(consume.queue());
  consumer->queue = QueueId(queue.id());
  consumer->route = &route;
  subscription.set_queue_id(queue.id());
  subscription.set_prefetch_count(consume.prefetch_count());
  subscription.set_prefetch_bytes(consume.prefetch_bytes());
  subscription.set_no_ack(consume.no_ack());
  if (subscription.priority() == 0) subscription.set_priority(consume.priority());
  subscription.set_exclusive(consume.exclusive() && !subscription.has_stream());
  subscription.set_window_bytes(next_window_bytes(session));
  subscription.set_session(session.id().value);
  subscription.set_counts_headers(session.dialect().repeats_headers);
  subscription.set_pauses_on_timeout(session.dialect().reports_timeouts);
  consumer->subscribe = std::move(subscription);
  consumer->consume_request = std::make_unique<RequestContext>(context);
  consumer->deadline = time_.now + subscribe_timeout_;
  consumer->progressed_at = time_.now;
  SessionConsumers& state = sessions_consumers_[session.id()];
  state.by_number[consumer->number] = consumer->id;
  state.metadata_bytes += metadata_bytes_of(*consumer);
  by_queue_[consumer->queue].insert(consumer->id);
  Consumer& added = *(consumers_[consumer->id] = std::move(consumer));
  if (is_partitioned(queue)) join_partitions(added, queue);
  if (route.node->up) subscribe(added);
}

// Returns the delivery window (maximum body bytes in flight) for the session's next consumer. Later
// consumers get smaller windows, which bounds the memory held for a client that stops reading.
std::uint64_t DeliveryPath::next_window_bytes(const Session& session) {
  constexpr std::uint64_t kFullWindows = 4;
  constexpr std::uint64_t kMinWindowBytes = 256 << 10;
  const std::uint64_t full = limits_.delivery_window_bytes;
  const SessionConsumers* state = consumers_of(session);
  const std::uint64_t number = state == nullptr ? 1 : state->by_number.size() + 1;
  if (number <= kFullWindows) return full;
  const std::uint64_t share = full * (kFullWindows * kFullWindows) / (number * number);
  return std::max(share, std::min(kMinWindowBytes, full));
}

void DeliveryPath::subscribe(Consumer& consumer) {
  v1::ConsumerCommand command;
  command.set_consumer(consumer.id.value);
  *command.mutable_subscribe() = consumer.subscribe;
  routes_.send(*consumer.route, std::move(command), catalog_.required_index_for(consumer.queue));
  consumer.state = Consumer::State::kSubscribed;
}

void DeliveryPath::unsubscribe(const ShardRoute& route, ConsumerId consumer, bool requeue,
                               bool interrupted, std::optional<std::uint64_t> withheld_after) {
  v1::ConsumerCommand command;
  command.set_consumer(consumer.value);
  if (withheld_after) command.mutable_unsubscribe()->set_withheld_after(*withheld_after);
  command.mutable_unsubscribe()->set_requeue(requeue);
  command.mutable_unsubscribe()->set_interrupted(interrupted);
  routes_.send(route, std::move(command));
}

void DeliveryPath::cancel(const RequestContext& context, Session& session,
                          const v1::Cancel& cancel) {
  Consumer* consumer = find_active(session, cancel.consumer());
  if (consumer == nullptr) {
    return context.fail(Code::kNotFound, "",
                        fmt::format("the session has no consumer {} to cancel", cancel.consumer()));
  }
  if (const auto pending = std::move(consumer->consume_request)) {
    pending->fail(Code::kNotFound, "", "the consumer was cancelled");
  }
  consumer->cancel_request = std::make_unique<RequestContext>(context);
  if (consumer->partitions) consumer->partitions->set_paused(true);
  for (Consumer* member : members_of(*consumer)) {
    member->deadline = TimePoint::max();
    const bool is_subscribed = member->state == Consumer::State::kSubscribed;
    member->state = is_subscribed ? Consumer::State::kCancelling : Consumer::State::kCancelled;
    if (!is_subscribed) continue;
    v1::ConsumerCommand command;
    command.set_consumer(member->id.value);
    command.mutable_unsubscribe()->set_hand_over(cancel.hand_over());
    routes_.send(*member->route, std::move(command));
  }
  // A barrier can fail at once, which may remove the consumer.
  const ConsumerId id = consumer->id;
  for (const ConsumerId member :
       consumer->partitions ? consumer->partitions->members() : std::vector{id}) {
    if (const Consumer* found = find(member);
        found != nullptr && found->state == Consumer::State::kCancelling)
      after_deliveries(*found, std::bind_front(&DeliveryPath::on_unsubscribed, this, member));
  }
  if (Consumer* left = find(id)) finish_cancel(*left);
}

void DeliveryPath::on_unsubscribed(ConsumerId id, const v1::QueueReply& status) {
  Consumer* consumer = find(id);
  if (consumer == nullptr) return;
  const v1::QueueDefinition* queue = catalog_.state().find_queue(consumer->queue);
  const bool deleted = is_not_found(status.error());
  if (queue == nullptr || !queue->auto_delete() || !(status.deleting() || deleted)) {
    return cancelled(id);
  }
  // on_queue_deleted() or on_tick() sends the reply.
  consumer->deadline = time_.now + kAutoDeleteTimeout;
}

// Sends the node a status request as a barrier: its reply arrives after all earlier deliveries.
void DeliveryPath::after_deliveries(const Consumer& consumer,
                                    std::function<void(const v1::QueueReply&)> done) {
  v1::QueueRequest request;
  request.set_queue_id(consumer.queue.value);
  request.mutable_status();
  NodeRequests::Options options;
  options.no_timeout = true;
  requests_.send(
      *consumer.route, std::move(request), {}, options,
      [done = std::move(done)](v1::QueueReply& reply, const SharedBytes&) { done(reply); });
}

void DeliveryPath::cancelled(ConsumerId id) {
  Consumer* consumer = find(id);
  if (consumer == nullptr || consumer->state != Consumer::State::kCancelling) return;
  consumer->state = Consumer::State::kCancelled;
  finish_cancel(consumer->whole());
}

void DeliveryPath::finish_cancel(Consumer& consumer) {
  if (std::ranges::count(members_of(consumer), Consumer::State::kCancelling, &Consumer::state) > 0)
    return;
  const auto request = std::move(consumer.cancel_request);
  remove_if_done(consumer);
  if (request) request->done();
}

void DeliveryPath::remove_if_done(Consumer& consumer) {
  if (consumer.state != Consumer::State::kCancelled || consumer.cancel_request) return;
  if (consumer.unsettled() == 0) remove_cancelled(consumer);
}

void DeliveryPath::remove_cancelled(Consumer& consumer) {
  const auto state = sessions_consumers_.find(consumer.session);
  const bool has_lost = std::ranges::any_of(
      members_of(consumer), [](const Consumer* member) { return member->base > 0; });
  if (state != sessions_consumers_.end() && has_lost && !consumer.subscribe.no_ack()) {
    auto& stale_tags = state->second.stale_tags;
    stale_tags[consumer.number] =
        consumer.partitions ? consumer.partitions->last_tag() : consumer.base;
    if (stale_tags.size() > limits_.max_consumers_per_session) stale_tags.erase(stale_tags.begin());
  }
  remove(consumer.id);
}

void DeliveryPath::remove(ConsumerId id) {
  Consumer* const consumer = find(id);
  if (consumer == nullptr) return;
  SessionConsumers& state = sessions_consumers_.at(consumer->session);
  if (consumer->partitions) {
    for (const ConsumerId member : consumer->partitions->members()) {
      if (member != id) remove(member);
    }
    state.settled_ranges -= consumer->partitions->entries();
  }
  if (consumer->is_part()) {
    consumer->head->partitions->remove(id);
    --parts_;
  } else {
    state.by_number.erase(consumer->number);
  }
  state.metadata_bytes -= metadata_bytes_of(*consumer);
  state.settled_ranges -= consumer->settled.ranges().size();
  const auto same_queue = by_queue_.find(consumer->queue);
  same_queue->second.erase(id);
  if (same_queue->second.empty()) by_queue_.erase(same_queue);
  consumers_.erase(id);
}

void DeliveryPath::ended(ConsumerId id, const v1::Error& reason) {
  Consumer* consumer = find(id);
  if (consumer == nullptr) return;
  if (consumer->is_part() && is_not_found(reason)) {
    // The partition was deleted, but the others continue. Its node has reported it as durably
    // empty, so confirm the settles whose replies the deletion has overtaken.
    Consumer& head = *consumer->head;
    confirms_.on_consumer_gone(id, nullptr);
    remove(id);
    if (head.is_ending()) finish_cancel(head);
    return;
  }
  consumer = &consumer->whole();
  if (consumer->partitions) unsubscribe_all(*consumer);
  const auto consume_request = std::move(consumer->consume_request);
  const auto cancel_request = std::move(consumer->cancel_request);
  const SessionId session_id = consumer->session;
  keys_.end_consumer(session_id, consumer->number);
  const bool was_active = consumer->state != Consumer::State::kCancelled;
  v1::RouterFrame frame;
  frame.mutable_consumer_cancelled()->set_consumer(consumer->number);
  *frame.mutable_consumer_cancelled()->mutable_reason() = reason;
  for (const Consumer* member : members_of(*consumer))
    confirms_.on_consumer_gone(member->id, &reason);
  remove(consumer->id);
  if (consume_request) {
    consume_request->fail(reason);
  } else if (cancel_request) {
    cancel_request->done();
  } else if (Session* session = sessions_.find(session_id); session != nullptr && was_active) {
    session->send(frame);
  }
}

void DeliveryPath::qos(const RequestContext& context, Session& session, const v1::Qos& qos) {
  Consumer* consumer = find_active(session, qos.consumer());
  if (consumer == nullptr) {
    return context.fail(Code::kNotFound, "",
                        fmt::format("the session has no consumer {}", qos.consumer()));
  }
  if (PartitionedConsumer* const partitions = consumer->partitions.get()) {
    const std::uint32_t count = partition_count(*catalog_.state().find_queue(consumer->queue));
    partitions->set_limit(qos.prefetch_count(), count);
    partitions->set_paused(qos.paused());
    for (Consumer* member : members_of(*consumer)) {
      member->subscribe.set_prefetch_bytes((qos.prefetch_bytes() + count - 1) / count);
      set_limit(member->id, member->subscribe.prefetch_count(), member->subscribe.paused());
    }
    partitions->fill(time_.now);
    return context.done();  // it withholds the deliveries that are on their way
  }
  consumer->subscribe.set_prefetch_bytes(qos.prefetch_bytes());
  set_limit(consumer->id, qos.prefetch_count(), qos.paused());
  if (consumer->state != Consumer::State::kSubscribed || !qos.paused()) return context.done();
  after_deliveries(*consumer, [context](const v1::QueueReply&) { context.done(); });
}

void DeliveryPath::set_limit(ConsumerId member, std::uint32_t prefetch, bool paused) {
  Consumer& consumer = *find(member);
  consumer.subscribe.set_prefetch_count(prefetch);
  consumer.subscribe.set_paused(paused);
  if (consumer.state != Consumer::State::kSubscribed) return;
  v1::ConsumerCommand command;
  command.set_consumer(member.value);
  command.mutable_set_prefetch()->set_prefetch_count(prefetch);
  command.mutable_set_prefetch()->set_prefetch_bytes(consumer.subscribe.prefetch_bytes());
  command.mutable_set_prefetch()->set_paused(paused);
  routes_.send(*consumer.route, std::move(command));
}

void DeliveryPath::unsubscribe_all(Consumer& consumer, bool interrupted) {
  for (const Consumer* member : members_of(consumer)) {
    if (member->state == Consumer::State::kWaiting) continue;
    std::optional<std::uint64_t> withheld_after;
    if (consumer.partitions) {
      withheld_after =
          std::max(consumer.partitions->written_through(member->id), member->base) - member->base;
    }
    unsubscribe(*member->route, member->id, true, interrupted, withheld_after);
  }
}

void DeliveryPath::end_session(Session& session) {
  confirms_.end_session(session.id());
  keys_.end_session(session.id());
  if (const SessionConsumers* state = consumers_of(session)) {
    for (const auto& [number, id] : std::unordered_map(state->by_number)) {
      unsubscribe_all(*find(id), session.interrupted());
      remove(id);
    }
    sessions_consumers_.erase(session.id());
  }
  if (const GetDeliveries* gets = gets_.find(session.id())) {
    for (const auto& [queue, subscription] : gets->subscriptions())
      unsubscribe(*subscription.route, subscription.id, true, session.interrupted());
    gets_.end_session(session.id());
  }
}

void DeliveryPath::on_rights_changed(const Session& session) {
  // A client that replaces its token faster than this list is checked must not make it grow.
  if (unchecked_.size() > retained_count()) return on_users_changed();
  if (const SessionConsumers* state = consumers_of(session)) list_readers(session.id(), *state);
  if (const GetDeliveries* gets = gets_.find(session.id())) list_readers(session.id(), *gets);
}

void DeliveryPath::list_readers(SessionId session, const SessionConsumers& state) {
  for (const auto& [number, id] : state.by_number) {
    const Consumer* const consumer = find(id);
    if (consumer != nullptr && !consumer->direct_reply)
      unchecked_.push_back({session, consumer->queue, id});
  }
}

void DeliveryPath::list_readers(SessionId session, const GetDeliveries& gets) {
  if (gets.unsettled() == 0 && gets.pending_requests.empty()) return;
  for (const auto& [queue, subscription] : gets.subscriptions())
    unchecked_.push_back({session, queue, std::nullopt});
}

void DeliveryPath::recheck_access() {
  // Finish one pass before the next, so that frequent changes cannot starve any reader.
  if (unchecked_.empty() && std::exchange(users_changed_, false)) {
    for (const auto& [session, state] : sessions_consumers_) list_readers(session, state);
    for (const auto& [session, gets] : gets_.all()) list_readers(session, gets);
  }
  const Users& users = catalog_.state().users();
  for (RoutingBudget budget; !unchecked_.empty() && !budget.exhausted(); unchecked_.pop_front()) {
    const std::int64_t before = users.work();
    recheck_access(unchecked_.front());
    budget.spend(kRecheckWork + static_cast<std::uint64_t>(users.work() - before));
  }
}

void DeliveryPath::recheck_access(const Reader& reader) {
  Session* const session = sessions_.find(reader.session);
  const v1::QueueDefinition* const queue = catalog_.state().find_queue(reader.queue);
  if (session == nullptr || queue == nullptr) return;
  const Status allowed = check_read_access(catalog_.state().users(), session->principal(), *queue);
  if (allowed) return;
  // The protocol has no frame that withdraws a message fetched with Get.
  if (!reader.consumer) return session->close(allowed);
  if (const Consumer* consumer = find(*reader.consumer)) {
    // ended() unsubscribes from the partitions.
    if (!consumer->partitions) unsubscribe(*consumer->route, consumer->id, true);
    ended(consumer->id, make_error(allowed, catalog_.queue_name(reader.queue)));
  }
}

void DeliveryPath::on_queue_deleted(QueueId queue) {
  const auto found = by_queue_.find(queue);
  if (found == by_queue_.end()) return;
  const std::vector<ConsumerId> ids(found->second.begin(), found->second.end());
  for (const ConsumerId id : ids) {
    ended(id, make_error(Code::kNotFound, "", "the queue was deleted"));
  }
}

void DeliveryPath::on_catalog_replaced() {
  std::vector<QueueId> deleted;
  for (const auto& [queue, ids] : by_queue_) {
    if (catalog_.state().find_queue(queue) == nullptr) deleted.push_back(queue);
  }
  for (const QueueId queue : deleted) on_queue_deleted(queue);
  if (catalog_.state().partition_count() == 0) return;
  catalog_.state().each_queue([this](const v1::QueueDefinition& queue) {
    if (is_partitioned(queue)) on_partitions_changed(queue);
  });
}

void DeliveryPath::on_tick() {
  gets_.on_tick();
  std::vector<ConsumerId> expired;
  std::vector<ConsumerId> cancelling;
  for (const auto& [id, consumer] : consumers_) {
    consumer->note_progress(time_.now);
    if (consumer->partitions) reviews_.insert(id);
    if (consumer->deadline > time_.now) continue;
    if (consumer->state == Consumer::State::kCancelling) cancelling.push_back(id);
    if (!consumer->consume_request) continue;
    if (!consumer->route->node->channel->congested()) expired.push_back(id);
  }
  if (!reviews_.empty()) timer_ = time_.now;
  for (const ConsumerId id : cancelling) cancelled(id);
  for (const ConsumerId id : expired) {
    Consumer& consumer = *find(id);
    if (consumer.state != Consumer::State::kWaiting) unsubscribe(*consumer.route, id, true);
    const ShardRoute& route = *consumer.route;
    ended(id,
          make_error(Code::kShardUnavailable, catalog_.queue_name(consumer.queue),
                     route.usable() ? fmt::format("node {} did not reply in time", route.node_id)
                                    : route.problem()));
  }
}

// ---- deliveries

Status DeliveryPath::on_deliveries(Node& node, v1::NodeDeliveries& deliveries,
                                   const SharedBytes& bodies) {
  std::uint64_t offset = 0;
  for (v1::NodeDelivery& delivery : *deliveries.mutable_deliveries()) {
    if (delivery.body_bytes() > bodies.size() - offset) {
      return Status(Code::kFrameError,
                    "deliveries declare more body bytes than the frame contains");
    }
    const SharedBytes slice = bodies.slice(offset, delivery.body_bytes());
    offset += delivery.body_bytes();
    Consumer* consumer = find(ConsumerId(delivery.consumer()));
    // Skip a delivery whose consumer ended while it was in flight. The node requeues the messages.
    if (consumer == nullptr || consumer->route->node != &node) continue;
    // Messages that need no ack are gone from their queue, so this is their only delivery.
    if (node.link_expired && !consumer->subscribe.no_ack()) continue;
    if (static_cast<std::uint32_t>(delivery.keys_size()) != delivery.count()) delivery.clear_keys();
    if (delivery.count() == 0 || delivery.first_number() != consumer->delivered + 1) {
      return Status(Code::kFrameError,
                    fmt::format("invalid delivery of {} starting at number {}; expected number {}",
                                counted(delivery.count(), "message"), delivery.first_number(),
                                consumer->delivered + 1));
    }
    deliver(*consumer, delivery, slice);
  }
  if (offset != bodies.size()) {
    return Status(Code::kFrameError, "deliveries declare fewer body bytes than the frame contains");
  }
  return Status::ok();
}

void DeliveryPath::deliver(Consumer& consumer, v1::NodeDelivery& delivery,
                           const SharedBytes& bodies) {
  if (consumer.whole().consume_request) subscribed(consumer.whole());
  consumer.delivered += delivery.count();
  if (delivery.next_offset() > 0) continue_at(delivery.next_offset(), consumer);
  const std::uint64_t first_tag = consumer.base + delivery.first_number();
  std::string& batch = *delivery.mutable_batch();
  if (consumer.head == nullptr) {
    keys_.on_delivered(consumer.session, consumer.number, first_tag, delivery.keys(),
                       key_source_of(consumer));
    return write(consumer, first_tag, delivery.count(), std::move(batch), bodies);
  }
  consumer.head->partitions->on_delivery({consumer.id, first_tag, delivery.count(),
                                          std::move(batch), bodies, time_.now, delivery.keys()});
}

void DeliveryPath::write(Consumer& consumer, std::uint64_t first_tag, std::uint32_t count,
                         std::string batch, const SharedBytes& bodies) {
  v1::RawDeliver& deliver = *deliver_frame_.mutable_deliver();
  deliver.set_consumer(consumer.number);
  deliver.set_first_tag(first_tag);
  deliver.set_batch(std::move(batch));
  if (Session* session = sessions_.find(consumer.session))
    session->deliver(deliver_frame_, bodies, count);
}

void DeliveryPath::subscribed(Consumer& consumer) {
  if (consumer.subscribe.subscribed_ms() == 0) consumer.subscribe.set_subscribed_ms(time_.wall_ms);
  v1::Reply reply;
  reply.mutable_consume_ok()->set_consumer(consumer.number);
  reply.mutable_consume_ok()->set_queue(catalog_.queue_name(consumer.queue));
  if (consumer.subscribe.stream().resumes())
    reply.mutable_consume_ok()->set_offset(consumer.subscribe.stream().offset());
  std::exchange(consumer.consume_request, nullptr)->reply(std::move(reply));
}

void DeliveryPath::on_consumer_events(Node& node, const v1::ConsumerEvents& events) {
  for (const v1::ConsumerEvent& event : events.events()) {
    if (routes_.take_returned(node, event)) continue;
    if (event.roll_call()) {
      node.outbox.consumers_resumed(routes_.not_open_to(node));
      continue;
    }
    if (event.has_settle_ok() && event.settle_ok().confirm_id() != 0) {
      confirms_.on_settle_ok(node, event.settle_ok());
      continue;
    }
    if (event.has_timed_out()) {
      on_timed_out(ConsumerId(event.consumer()), event.timed_out());
      continue;
    }
    Consumer* consumer = find(ConsumerId(event.consumer()));
    if (consumer == nullptr || consumer->route->node != &node) continue;
    if (event.has_settle_ok() && event.settle_ok().has_error()) {
      send_settle_error(consumer->session, event.settle_ok().error());
      continue;
    }
    if (event.has_cancelled()) {
      ended(consumer->id, event.cancelled());
    } else if (event.has_subscribed()) {
      const v1::Subscribed& role = event.subscribed();
      consumer->subscribe.set_activated_ms(role.activated_ms());
      if (role.subscribed_ms() > 0) consumer->subscribe.set_subscribed_ms(role.subscribed_ms());
      // Deliveries can overtake this event.
      if (role.has_offset() && !consumer->subscribe.stream().resumes())
        continue_at(role.offset(), *consumer);
      if (consumer->subscribe.subscribed_ms() == 0)
        consumer->subscribe.set_subscribed_ms(time_.wall_ms);
      // Any partition can accept a consumer, so that one that is down does not hold up the others.
      if (consumer->whole().consume_request) subscribed(consumer->whole());
    }
  }
}

void DeliveryPath::on_timed_out(ConsumerId id, const v1::TimedOut& event) {
  v1::RouterFrame frame;
  v1::ConsumerCancelled& notice = *frame.mutable_consumer_cancelled();
  Session* session = nullptr;
  if (const Consumer* consumer = find(id)) {
    session = sessions_.find(consumer->session);
    notice.set_consumer(consumer->number);
    const std::uint64_t tag = consumer->base + event.number();
    notice.set_timed_out_tag(consumer->head != nullptr ? consumer->head->partitions->tag_of(id, tag)
                                                       : tag);
  } else if (const auto fetched = gets_.timed_delivery(id, event.number())) {
    session = sessions_.find(fetched->first);
    notice.set_timed_out_tag(fetched->second);
  }
  if (session == nullptr || notice.timed_out_tag() == 0) return;
  *notice.mutable_reason() =
      make_error(Code::kPreconditionFailed, "",
                 fmt::format("Timeout value used: {} ms. Acknowledge sooner, or raise the queue's "
                             "x-consumer-timeout",
                             event.timeout_ms()));
  session->send(frame);
}

void DeliveryPath::on_node_up(Node& node) {
  resubscribe(node);
  node.outbox.consumers_resumed(routes_.not_open_to(node));
}

void DeliveryPath::resubscribe(const Node& node) {
  std::vector<ConsumerId> waiting;
  for (const auto& [id, consumer] : consumers_) {
    if (consumer->route->node != &node || consumer->state != Consumer::State::kWaiting) continue;
    waiting.push_back(id);
  }
  // Resubscribe in creation order, so that the node sees the consumers in their original order.
  std::sort(waiting.begin(), waiting.end());
  for (const ConsumerId id : waiting) subscribe(*find(id));
  keys_.restore(node);
  if (waiting.empty()) return;
  log_.info("consumers_resumed", {{"node", node.id}, {"consumers", waiting.size()}});
}

void DeliveryPath::on_node_down(Node& node) {
  end_subscriptions([&](const ShardRoute& route) { return route.node == &node; });
}

void DeliveryPath::on_consumers_lost(const ShardRoute& route) {
  end_subscriptions([&](const ShardRoute& other) { return &other == &route; });
  if (route.node->up) resubscribe(*route.node);
}

void DeliveryPath::end_subscriptions(const RouteFilter& lost) {
  confirms_.on_lost(lost);
  keys_.on_lost(lost);
  std::set<ConsumerId> ending;
  for (const auto& [id, consumer] : consumers_) {
    if (!lost(*consumer->route)) continue;
    const bool is_ending = consumer->is_ending();
    sessions_consumers_.at(consumer->session).settled_ranges -= consumer->settled.ranges().size();
    consumer->end_subscription();
    if (consumer->head != nullptr) consumer->head->partitions->on_lost(id);
    if (!is_ending) continue;
    consumer->state = Consumer::State::kCancelled;
    ending.insert(consumer->whole().id);
  }
  // Cancelled consumers were kept only so that clients could ack their outstanding deliveries. That
  // is no longer possible, because the node requeues those messages on a disconnect.
  for (const ConsumerId id : ending) {
    if (Consumer* consumer = find(id)) finish_cancel(*consumer);
  }
  gets_.on_lost(lost);
}

// ---- settles

bool DeliveryPath::may_confirm(Session& session, const v1::Settle& settle) {
  if (settle.confirm_id() == 0 || confirms_.pending_count(session.id()) < kMaxSettleConfirms)
    return true;
  session.close(Code::kResourceError,
                fmt::format("more than {} settles are awaiting confirmation", kMaxSettleConfirms));
  return false;
}

// Reports a failed ack, reject or requeue to a client that did not request a reply to it.
void DeliveryPath::send_settle_error(SessionId session_id, const v1::Error& error) {
  Session* session = sessions_.find(session_id);
  if (session == nullptr) return;
  v1::RouterFrame frame;
  *frame.mutable_settle_ok()->mutable_error() = error;
  session->send(frame);
}

// Answers a client's ack, reject or requeue. If the client asked for confirmation, the answer is
// sent once all nodes involved have replied. Otherwise only invalid delivery tags are reported.
void DeliveryPath::finish_settle(const SettleConfirms::JoinPtr& join, bool invalid) {
  if (join->confirm_id != 0) {
    confirms_.finish(join);
  } else if (invalid) {
    send_settle_error(join->session, *join->error);
  }
}

void DeliveryPath::on_settle(Session& session, const v1::Settle& settle) {
  if (!may_confirm(session, settle)) return;
  keys_.on_settle(session.id(), settle);
  if (settle.consumer() == 0) return settle_gets(session, settle);
  const auto join = SettleConfirms::begin(session.id(), settle.confirm_id());
  Consumer* consumer = find(session, settle.consumer());
  if (consumer == nullptr) return settle_removed(session, settle);
  bool valid = true;
  if (PartitionedConsumer* const partitions = consumer->partitions.get()) {
    const PartitionedConsumer::Settled settled = partitions->settle(settle, time_.now);
    if (settled.stale) join->error = stale_error();
    valid = settled.invalid.empty();
    if (!valid) join->error = invalid_tags_error(settled.invalid);
    std::uint64_t last_tag = 0;
    for (const v1::SettledTags& tags : settle.settled())
      last_tag = std::max(last_tag, tags.tags().last());
    // A settle also reports the earlier deliveries as received, including those of other
    // partitions.
    for (const auto& [id, tag] : partitions->receive(last_tag)) {
      if (const Consumer* member = find(id)) add_receipt(*member, tag, 0);
    }
    for (const auto& [id, part] : settled.parts) forward_settle(*find(id), part, join);
    partitions->fill(time_.now);
  } else {
    valid = forward_settle(*consumer, settle, join);
  }
  remove_if_done(*consumer);
  finish_settle(join, !valid);
}

bool DeliveryPath::forward_settle(Consumer& consumer, const v1::Settle& settle,
                                  const SettleConfirms::JoinPtr& join) {
  TranslatedSettle translated = translate(consumer, settle);
  if (translated.stale) join->error = stale_error();
  if (!translated.invalid.empty()) join->error = invalid_tags_error(translated.invalid);
  if (translated.settle.settled_size() == 0) return translated.invalid.empty();
  std::size_t& ranges = sessions_consumers_.at(consumer.session).settled_ranges;
  ranges -= consumer.settled.ranges().size();
  for (const v1::SettledTags& settled : translated.settle.settled()) {
    if (settled.outcome() == v1::OUTCOME_EXTEND) continue;
    consumer.settled.add({settled.tags().first(), settled.tags().last()});
    const auto receipt = receipts_.find(consumer.id);
    if (receipt != receipts_.end() &&
        receipt->second.tag <= consumer.base + settled.tags().last()) {
      receipts_.erase(receipt);  // the node takes the settle as a receipt
    }
  }
  ranges += consumer.settled.ranges().size();
  if (join->confirm_id != 0) {
    translated.settle.set_confirm_id(confirms_.add(join, *consumer.route, consumer.id));
  }
  const std::uint64_t max_waiting = max_waiting_acks(consumer, translated.settle);
  routes_.send(*consumer.route, std::move(translated.settle), max_waiting);
  return translated.invalid.empty();
}

// Fails an ack, reject or requeue whose consumer does not exist. The delivery tags are reported as
// stale if they were issued before the connection to the node was lost. Otherwise they are reported
// as invalid.
void DeliveryPath::settle_removed(Session& session, const v1::Settle& settle) {
  std::uint64_t stale_tag = 0;
  if (const SessionConsumers* state = consumers_of(session)) {
    const auto found = state->stale_tags.find(settle.consumer());
    if (found != state->stale_tags.end()) stale_tag = found->second;
  }
  const auto join = SettleConfirms::begin(session.id(), settle.confirm_id());
  bool invalid = stale_tag == 0;
  for (const v1::SettledTags& settled : settle.settled()) {
    invalid =
        invalid || check_settled_tags(settled) != nullptr || settled.tags().last() > stale_tag;
  }
  join->error =
      invalid ? invalid_tags_error(fmt::format(
                    "the session has no consumer {} with unsettled deliveries", settle.consumer()))
              : stale_error();
  finish_settle(join, invalid);
}

void DeliveryPath::settle_gets(Session& session, const v1::Settle& settle) {
  const bool confirm = settle.confirm_id() != 0;
  const auto join = SettleConfirms::begin(session.id(), settle.confirm_id());
  GetDeliveries::Settled settled = gets_.deliveries(session.id()).settle(settle);
  if (settled.stale) join->error = stale_error();
  if (!settled.invalid.empty()) join->error = invalid_tags_error(settled.invalid);
  for (GetDeliveries::Part& part : settled.parts) {
    if (confirm) {
      part.settle.set_confirm_id(
          confirms_.add(join, *part.route, ConsumerId(part.settle.consumer())));
    }
    routes_.send(*part.route, std::move(part.settle));
  }
  finish_settle(join, !settled.invalid.empty());
}

void DeliveryPath::on_received(Session& session, const v1::Received& received,
                               std::optional<std::uint64_t> bytes) {
  const Consumer* consumer = find(session, received.consumer());
  if (consumer == nullptr) return;
  if (!consumer->partitions) return add_receipt(*consumer, received.tag(), bytes);
  for (const auto& [id, tag] : consumer->partitions->receive(received.tag())) {
    if (const Consumer* member = find(id)) add_receipt(*member, tag, bytes);
  }
}

void DeliveryPath::add_receipt(const Consumer& consumer, std::uint64_t tag,
                               std::optional<std::uint64_t> bytes) {
  // Far below the 64 KiB for which a node assumes that a client has seen unreported deliveries.
  constexpr std::uint64_t kMaxUnreportedBytes = 8 << 10;
  start_timer();
  Receipt& receipt = receipts_[consumer.id];
  receipt = {tag, receipt.bytes + bytes.value_or(kMaxUnreportedBytes)};
  if (receipt.bytes < kMaxUnreportedBytes) return;
  receipts_.erase(consumer.id);
  send_receipt(consumer.id, tag);
}

void DeliveryPath::start_timer() {
  if (next_timer() == TimePoint::max()) timer_ = time_.now + std::chrono::milliseconds(2);
}

void DeliveryPath::run_timers() {
  if (time_.now < next_timer()) return;
  for (const auto& [id, receipt] : std::exchange(receipts_, {})) send_receipt(id, receipt.tag);
  for (const ConsumerId id : std::exchange(reviews_, {})) {
    if (const Consumer* consumer = find(id)) consumer->partitions->review(time_.now);
  }
}

void DeliveryPath::send_receipt(ConsumerId id, std::uint64_t tag) {
  const Consumer* consumer = find(id);
  if (consumer == nullptr || consumer->state == Consumer::State::kWaiting) return;
  if (tag <= consumer->base || tag > consumer->last_tag()) return;
  v1::ConsumerCommand command;
  command.set_consumer(consumer->id.value);
  command.set_received(tag - consumer->base);
  routes_.send(*consumer->route, std::move(command));
}

// ---- partitioned queues

std::vector<Consumer*> DeliveryPath::members_of(Consumer& consumer) {
  if (!consumer.partitions) return {&consumer};
  std::vector<Consumer*> members;
  for (const ConsumerId id : consumer.partitions->members()) members.push_back(find(id));
  return members;
}

void DeliveryPath::on_partitions_changed(const v1::QueueDefinition& queue) {
  const auto found = by_queue_.find(QueueId(queue.id()));
  if (found == by_queue_.end()) return;
  for (const ConsumerId id : found->second) {
    if (Consumer& head = *find(id); !head.is_ending()) join_partitions(head, queue);
  }
}

void DeliveryPath::join_partitions(Consumer& head, const v1::QueueDefinition& queue) {
  constexpr std::uint64_t kMinPartWindowBytes = 64 << 10;
  SessionConsumers& state = sessions_consumers_.at(head.session);
  const std::uint32_t count = partition_count(queue);
  if (!head.partitions) {
    RangeSet unsettled;
    if (!head.subscribe.no_ack() && head.delivered > 0)
      unsettled.add({head.base + 1, head.last_tag()});
    for (const auto& [first, last] : head.settled.ranges())
      unsettled.remove({head.base + first, head.base + last});
    head.head = &head;
    head.subscribe.set_prefetch_bytes((head.subscribe.prefetch_bytes() + count - 1) / count);
    const v1::Subscribe terms = head.subscribe;
    head.partitions =
        std::make_unique<PartitionedConsumer>(static_cast<Output&>(*this), state.settled_ranges,
                                              head.id, terms.no_ack(), head.last_tag(), unsettled);
    head.partitions->set_paused(terms.paused());
    head.partitions->set_limit(terms.prefetch_count(), count);
  }
  PartitionedConsumer& partitions = *head.partitions;
  partitions.set_limit(partitions.prefetch(), count);
  const std::vector<Consumer*> members = members_of(head);
  for (const v1::Partition& partition : queue.partitions()) {
    if (std::ranges::count(members, QueueId(partition.id()), &Consumer::queue) > 0) continue;
    const ConsumerId id(next_id_++);
    Consumer& part = *(consumers_[id] = std::make_unique<Consumer>());
    part.id = id;
    part.session = head.session;
    part.number = head.number;
    part.head = &head;
    part.queue = QueueId(partition.id());
    part.route = &routes_.of(ShardId(static_cast<std::uint16_t>(partition.shard())));
    part.deadline = TimePoint::max();
    part.subscribe = head.subscribe;
    part.subscribe.set_queue_id(partition.id());
    part.subscribe.set_prefetch_count(partitions.share());
    part.subscribe.set_paused(partitions.paused());
    const std::uint64_t window = head.subscribe.window_bytes();
    part.subscribe.set_window_bytes(
        std::max(window / count, std::min(window, kMinPartWindowBytes)));
    partitions.add(id);
    by_queue_[part.queue].insert(id);
    state.metadata_bytes += metadata_bytes_of(part);
    ++parts_;
    if (part.route->node != nullptr && part.route->node->up) subscribe(part);
  }
}

void DeliveryPath::write(std::uint64_t first_tag, PartitionedConsumer::Batch& batch) {
  Consumer& member = *find(batch.member);
  keys_.on_delivered(member.session, member.number, first_tag, batch.keys, key_source_of(member));
  write(member.whole(), first_tag, batch.count, std::move(batch.messages), batch.bodies);
}

void DeliveryPath::release(const PartitionedConsumer::Batch& batch) {
  v1::Settle settle;
  v1::SettledTags& tags = *settle.add_settled();
  tags.mutable_tags()->set_first(batch.first_tag);
  tags.mutable_tags()->set_last(batch.first_tag + batch.count - 1);
  tags.set_outcome(v1::OUTCOME_RELEASE);
  tags.set_unseen(true);
  Consumer& member = *find(batch.member);
  forward_settle(member, settle, SettleConfirms::begin(member.session, 0));
}

void DeliveryPath::await_quiet(ConsumerId member) {
  after_deliveries(*find(member), [this, member](const v1::QueueReply&) {
    if (const Consumer* found = find(member)) found->head->partitions->on_quiet(member);
  });
}

void DeliveryPath::review_soon(ConsumerId member) {
  start_timer();
  reviews_.insert(find(member)->head->id);
}

}  // namespace segue::router
