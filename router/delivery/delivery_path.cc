#include "router/delivery/delivery_path.h"

#include <fmt/format.h>

#include <algorithm>
#include <functional>
#include <set>
#include <utility>

#include "common/base/utf8.h"
#include "common/catalog/partitions.h"
#include "common/names/reply_queue.h"
#include "common/routing/routing_budget.h"
#include "common/text/number_format.h"
#include "router/base/errors.h"
#include "router/catalog/access.h"
#include "router/delivery/consumer_arguments.h"

namespace segue::router {

namespace {

// The bytes per delivery up to which a consumer's tag does not shrink its window.
constexpr std::uint64_t kUncountedTagBytes = 128;
constexpr std::size_t kMaxTagBytes = 255;
constexpr std::size_t kMaxListedArgumentBytes = 1024;
// The cost of checking and cancelling one reader, without the pattern, in units of RoutingBudget.
constexpr std::uint64_t kRecheckWork = 500;
// The subscriptions that resizes add in one loop iteration. This is a few milliseconds of work.
constexpr int kSubscriptionsPerIteration = 1000;
// The longest wait of a Cancel request for the catalog leader to delete an auto-delete queue.
constexpr Duration kAutoDeleteTimeout = std::chrono::seconds(5);

bool is_out_of_memory(const v1::Error& error) {
  return error.code() == static_cast<std::uint32_t>(Code::kResourceError);
}

void continue_at(std::uint64_t offset, Subscription& subscription) {
  subscription.terms.mutable_stream()->set_offset(offset);
  subscription.terms.mutable_stream()->set_resumes(true);
}

std::size_t metadata_bytes_of(const Consumer& consumer, const v1::Subscribe& terms) {
  std::size_t bytes = consumer.tag.size() + consumer.arguments.size() + consumer.destination.size();
  for (const std::string& filter : terms.stream().filters())
    bytes += sizeof(std::string) + filter.size();
  return bytes;
}

/// Returns how many of the consumer's deliveries are unsent, or have been returned to the nodes.
std::uint64_t unwritten_count(const Consumer& consumer) {
  std::uint64_t received = 0;
  for (const Subscription& one : consumer.subscriptions) received += one.delivered;
  return received - consumer.last_tag();
}

/// Copies the consumer's settings that only listings use.
void keep_for_listings(const v1::Consume& consume, Consumer& consumer) {
  consumer.tag = utf8_prefix(consume.tag(), kMaxTagBytes);
  consumer.destination = utf8_prefix(consume.destination(), kMaxTagBytes);
  std::size_t bytes = 0;
  for (const auto& [name, value] : consume.arguments()) bytes += name.size() + value.ByteSizeLong();
  if (bytes > kMaxListedArgumentBytes) return;
  v1::FieldTable table;
  *table.mutable_fields() = consume.arguments();
  consumer.arguments = table.SerializeAsString();
}

}  // namespace

DeliveryPath::DeliveryPath(const LimitsConfig& limits, std::uint64_t max_partition_subscriptions,
                           const TimeoutsConfig& timeouts, CatalogView& catalog,
                           ShardRoutes& routes, SessionTable& sessions, NodeRequests& requests,
                           DeliveryMemory& memory, const LoopTime& time, Logger& log)
    : limits_(limits),
      max_partition_subscriptions_(max_partition_subscriptions),
      subscribe_timeout_(timeouts.request),
      claim_grace_(timeouts.claim_grace),
      catalog_(catalog),
      routes_(routes),
      sessions_(sessions),
      memory_(memory),
      time_(time),
      log_(log),
      confirms_(sessions),
      gets_(catalog, routes, sessions, requests, time, next_id_),
      revocations_(gets_, sessions),
      flow_(consumers_, catalog, routes, sessions, requests, revocations_, memory, time, next_id_),
      settles_(consumers_, flow_, gets_, confirms_, routes, timeouts.request, time),
      reclaims_(flow_, settles_, revocations_, routes, time) {}

Subscription* DeliveryPath::find_any(ConsumerId id) const {
  const auto found = gets_.subscriptions().find(id);
  return found != gets_.subscriptions().end() ? found->second : consumers_.find(id);
}

Consumer* DeliveryPath::find_active(const Session& session, std::uint64_t number) {
  Consumer* const consumer = consumers_.find(session.id(), number);
  return consumer != nullptr && consumer->is_cancelled ? nullptr : consumer;
}

std::size_t DeliveryPath::consumer_count(const Session& session) const {
  const SessionConsumers* const state = consumers_.find(session.id());
  return state == nullptr ? 0 : state->by_number.size();
}

std::vector<const Consumer*> DeliveryPath::consumers(const Session& session) const {
  std::vector<const Consumer*> found;
  if (const SessionConsumers* const state = consumers_.find(session.id())) {
    for (const auto& [number, consumer] : state->by_number) found.push_back(&consumer);
  }
  return found;
}

bool DeliveryPath::consumes_from(const Session& session, QueueId queue) const {
  const SessionConsumers* const state = consumers_.find(session.id());
  if (state != nullptr && std::ranges::any_of(state->by_number, [queue](const auto& entry) {
        return entry.second.queue() == queue;
      })) {
    return true;
  }
  const GetDeliveries* const gets = gets_.find(session.id());
  const v1::QueueDefinition* const definition = catalog_.state().find_queue(queue);
  if (gets == nullptr || definition == nullptr) return false;
  return gets->subscriptions().contains(queue) ||
         std::ranges::any_of(definition->partitions(), [gets](const v1::Partition& partition) {
           return gets->subscriptions().contains(QueueId(partition.id()));
         });
}

bool DeliveryPath::has_unsettled(const Session& session) const {
  if (gets_.has_unsettled(session.id())) return true;
  const SessionConsumers* const state = consumers_.find(session.id());
  return state != nullptr && std::ranges::any_of(state->by_number, [](const auto& entry) {
           return entry.second.unsettled() > 0;
         });
}

std::vector<const Consumer*> DeliveryPath::consumers(std::optional<QueueId> queue) const {
  std::vector<const Consumer*> found;
  if (queue) {
    for (const ConsumerId id : consumers_.subscriptions_to(*queue))
      found.push_back(consumers_.find(id)->consumer);
    return found;
  }
  for (const auto& [session, state] : consumers_.sessions()) {
    for (const auto& [number, consumer] : state.by_number) found.push_back(&consumer);
  }
  return found;
}

std::uint64_t DeliveryPath::memory_bytes(const Session& session) const {
  std::uint64_t entries = 3 * confirms_.pending_count(session.id());
  constexpr std::uint64_t kEntriesPerSubscription = 8;
  if (const GetDeliveries* gets = gets_.find(session.id()))
    entries += 2 * gets->unsettled() + kEntriesPerSubscription * gets->subscriptions().size();
  return consumers_.memory_bytes(session.id()) + ConsumerTable::kMapEntryBytes * entries;
}

std::uint64_t DeliveryPath::unawaited_bytes(const Session& session) const {
  const SessionConsumers* const state = consumers_.find(session.id());
  if (state == nullptr) return 0;
  std::map<const MemoryPool*, std::uint64_t> by_pool;
  for (const auto& [number, consumer] : state->by_number) {
    for (const Subscription& subscription : consumer.subscriptions) {
      for (const auto& batch : subscription.unsent) by_pool[batch.memory.pool()] += batch.bytes;
    }
  }
  std::uint64_t total = 0;
  for (const auto& [pool, bytes] : by_pool) {
    if (!memory_.is_awaited(pool, session.identity().vhost)) total += bytes;
  }
  return total;
}

// ---- consumer lifecycle

void DeliveryPath::consume(const RequestContext& context, Session& session,
                           const v1::Consume& consume, const v1::QueueDefinition& queue) {
  v1::Subscribe subscription;
  Status status =
      consumers_.of(session.id()).claim(consume.consumer(), limits_.max_consumers_per_session);
  if (status)
    status =
        read_consumer_arguments(consume, queue, session.dialect(), time_.wall_ms, subscription);
  if (status && consume.has_claim()) status = check_claim(consume.claim());
  if (status && is_partitioned(queue)) status = check_room(queue);
  if (!status) return context.fail(status, queue.name());
  const ShardRoute& route = routes_.of(queue);
  if (route.node == nullptr)
    return context.fail(Code::kShardUnavailable, queue.name(), route.problem());
  const bool takes_bursts = consume.prefetch_is_default() && !consume.is_worker_pool() &&
                            subscription.ack_timeout_ms() == 0 &&
                            drops_bursts(queue, catalog_.state().policies());
  const std::uint32_t prefetch_count = takes_bursts ? 0 : consume.prefetch_count();
  subscription.set_prefetch_count(prefetch_count);
  subscription.set_is_worker_pool(consume.is_worker_pool());
  subscription.set_prefetch_bytes(consume.prefetch_bytes());
  subscription.set_no_ack(consume.no_ack());
  subscription.set_paused(consume.paused());
  // A protocol that controls the flow by pausing returns its excess, which must not be counted.
  subscription.set_may_return_unsent(consume.paused() && !consume.no_ack() &&
                                     !subscription.has_stream());
  if (subscription.priority() == 0) subscription.set_priority(consume.priority());
  subscription.set_exclusive((consume.exclusive() || consume.displace()) &&
                             !subscription.has_stream());
  subscription.set_displace(consume.displace());
  if (consume.displace() && session.fence()) *subscription.mutable_fence() = *session.fence();
  if (consume.cancel_on_restart()) subscription.set_transient_id(0);
  subscription.set_reports_positions(consume.reports_positions());
  const std::uint64_t parts =
      1 + session.dialect().tag_weight * consume.tag().size() / kUncountedTagBytes;
  subscription.set_window_bytes((next_window_bytes(session) + parts - 1) / parts);
  subscription.set_session(session.id().value);
  subscription.set_counts_headers(session.dialect().repeats_headers);
  subscription.set_pauses_on_timeout(session.dialect().reports_timeouts);
  const bool accepts_claim = consume.has_claim() && claim_grace_.count() > 0 && !consume.no_ack() &&
                             !consume.displace() && !subscription.has_stream() &&
                             !queue.exclusive();
  if (accepts_claim) {
    v1::Holder& holder = *subscription.mutable_holder();
    holder.set_id(session.user() + '\0' + consume.claim().secret());
    holder.set_attempt(consume.claim().attempt());
    holder.set_grace_ms(static_cast<std::uint32_t>(claim_grace_.count()));
  }
  Consumer& consumer = consumers_.add(session.id(), consume.consumer());
  keep_for_listings(consume, consumer);
  consumer.channel = consume.channel();
  consumer.prefetch_count = prefetch_count;
  consumer.takes_bursts = takes_bursts;
  consumer.direct_reply = is_reply_queue(consume.queue());
  consumer.consume_request = std::make_unique<RequestContext>(context);
  consumer.progressed_at = time_.now;
  consumer.metadata_bytes = metadata_bytes_of(consumer, subscription);
  consumers_.add_subscription(consumer, ConsumerId(next_id_++), QueueId(queue.id()), route,
                              std::move(subscription));
  consumer.first().deadline = time_.now + subscribe_timeout_;
  flow_.start(consumer, queue, accepts_claim ? consume.claim() : v1::Claim::default_instance());
}

// A partition's first consumer is always allowed, so that messages keep moving. The weight makes a
// queue with many consumers stop early, which leaves room for other queues.
Status DeliveryPath::check_room(const v1::QueueDefinition& queue) const {
  constexpr std::uint64_t kOwnConsumerWeight = 16;
  const auto own = consumers_.by_queue().find(QueueId(queue.partitions(0).id()));
  const std::uint64_t total = consumers_.subscriptions().size() - consumers_.consumer_count();
  if (own == consumers_.by_queue().end() ||
      total + kOwnConsumerWeight * own->second.size() < max_partition_subscriptions_)
    return {};
  return Status(
      Code::kResourceError,
      fmt::format("the router has no memory for more consumers of queue {}, which has {}; use "
                  "fewer consumers or partitions, or raise the router's memory_limit",
                  in_quotes(queue.name()), counted(partition_count(queue), "partition")));
}

// Returns the delivery window (maximum body bytes in flight) for the session's next consumer. Later
// consumers get smaller windows, which bounds the memory of a native client that stops consuming.
std::uint64_t DeliveryPath::next_window_bytes(const Session& session) const {
  constexpr std::uint64_t kFullWindows = 4;
  constexpr std::uint64_t kMinWindowBytes = 256 << 10;
  const std::uint64_t full = limits_.delivery_window_bytes;
  const std::uint64_t number = consumer_count(session) + 1;
  if (number <= kFullWindows) return full;
  const std::uint64_t share = full * (kFullWindows * kFullWindows) / (number * number);
  return std::max(share, std::min(kMinWindowBytes, full));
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
  consumer->is_cancelled = true;
  flow_.stop(*consumer);
  std::vector<ConsumerId> cancelling;
  for (Subscription& subscription : consumer->subscriptions) {
    subscription.deadline = TimePoint::max();
    if (subscription.state != Subscription::State::kSubscribed) {
      if (subscription.hold == Subscription::Hold::kConfirmed) reclaims_.give_up(subscription);
      subscription.state = Subscription::State::kCancelled;
      continue;
    }
    subscription.state = Subscription::State::kCancelling;
    cancelling.push_back(subscription.id);
    v1::ConsumerCommand command;
    command.set_consumer(subscription.id.value);
    command.mutable_unsubscribe()->set_hand_over(cancel.hand_over());
    routes_.send(*subscription.route, std::move(command));
  }
  if (cancelling.empty()) return finish_cancel(*consumer);
  // A barrier can fail at once, which may remove the consumer.
  for (const ConsumerId id : cancelling) {
    if (const Subscription* found = consumers_.find(id))
      flow_.after_deliveries(*found, std::bind_front(&DeliveryPath::on_unsubscribed, this, id));
  }
}

void DeliveryPath::on_unsubscribed(ConsumerId id, const v1::QueueReply& status) {
  Subscription* const subscription = consumers_.find(id);
  if (subscription == nullptr) return;
  const v1::QueueDefinition* queue = catalog_.state().find_queue(subscription->queue);
  const bool deleted = is_not_found(status.error());
  if (queue == nullptr || !queue->auto_delete() || !(status.deleting() || deleted)) {
    return cancelled(id);
  }
  // on_queue_deleted() or on_tick() sends the reply.
  subscription->deadline = time_.now + kAutoDeleteTimeout;
}

void DeliveryPath::cancelled(ConsumerId id) {
  Subscription* const subscription = consumers_.find(id);
  if (subscription == nullptr || subscription->state != Subscription::State::kCancelling) return;
  subscription->state = Subscription::State::kCancelled;
  finish_cancel(*subscription->consumer);
}

void DeliveryPath::finish_cancel(Consumer& consumer) {
  if (std::ranges::count(consumer.subscriptions, Subscription::State::kCancelling,
                         &Subscription::state) > 0) {
    return;
  }
  const auto request = std::move(consumer.cancel_request);
  remove_if_done(consumer);
  if (request) request->done();
}

void DeliveryPath::remove_if_done(Consumer& consumer) {
  if (!consumer.is_cancelled || consumer.cancel_request || consumer.unsettled() > 0 ||
      std::ranges::any_of(consumer.subscriptions,
                          [](const Subscription& one) { return !one.postponed.empty(); }))
    return;
  const bool has_lost = std::ranges::any_of(
      consumer.subscriptions, [](const Subscription& one) { return one.lost_through > 0; });
  if (has_lost && !consumer.first().terms.no_ack()) {
    auto& stale_tags = consumers_.of(consumer.session).stale_tags;
    stale_tags[consumer.number] =
        consumer.tags ? consumer.last_tag() : consumer.first().lost_through;
    if (stale_tags.size() > limits_.max_consumers_per_session) stale_tags.erase(stale_tags.begin());
  }
  for (const Subscription& subscription : consumer.subscriptions) {
    if (subscription.needs_subscribe()) reclaims_.give_up(subscription);
  }
  remove(consumer);
}

void DeliveryPath::remove(Consumer& consumer) {
  for (const Subscription& subscription : consumer.subscriptions) flow_.forget(subscription);
  consumers_.remove(consumer);
}

void DeliveryPath::on_ended(ConsumerId id, const v1::Error& reason) {
  Subscription* const subscription = consumers_.find(id);
  if (subscription == nullptr) return;
  Consumer& consumer = *subscription->consumer;
  // The node would refuse the queue's newer consumers too, so do not try each of them.
  const auto resize = resizes_.find(consumer.queue());
  if (resize != resizes_.end() && subscription->terms.follows_resize() && is_out_of_memory(reason))
    resize->second.refusal = reason;
  if (id == consumer.id() || !is_not_found(reason)) {
    if (consumer.subscriptions.size() > 1) unsubscribe_all(consumer, {});
    return end(consumer, reason);
  }
  // A partition was deleted, but the others continue. Its node has reported it as durably empty, so
  // confirm the settles whose replies the deletion has overtaken.
  confirms_.on_consumer_gone(id, nullptr);
  // If the whole queue is being deleted, a partition's node may report that first.
  revocations_.revoke_all(*subscription, v1::REVOKE_REASON_QUEUE_DELETED);
  flow_.forget(*subscription);
  consumers_.remove(*subscription);
  if (consumer.is_cancelled) finish_cancel(consumer);
}

void DeliveryPath::end(Consumer& consumer, const v1::Error& reason) {
  const auto consume_request = std::move(consumer.consume_request);
  const auto cancel_request = std::move(consumer.cancel_request);
  const SessionId session_id = consumer.session;
  const bool was_active = !consumer.is_cancelled;
  v1::RouterFrame frame;
  frame.mutable_consumer_cancelled()->set_consumer(consumer.number);
  *frame.mutable_consumer_cancelled()->mutable_reason() = reason;
  for (const Subscription& subscription : consumer.subscriptions) {
    confirms_.on_consumer_gone(subscription.id, &reason);
    if (consume_request) continue;  // the client does not know the tags of its claim yet
    revocations_.revoke_all(subscription, is_not_found(reason) ? v1::REVOKE_REASON_QUEUE_DELETED
                                                               : v1::REVOKE_REASON_REQUEUED);
  }
  remove(consumer);
  if (consume_request) {
    consume_request->fail(reason);
  } else if (cancel_request) {
    cancel_request->done();
  } else if (Session* session = sessions_.find(session_id); session != nullptr && was_active) {
    if (is_out_of_memory(reason)) {
      log_.warn("consumer_shed", {{"client", session->identity().client_name},
                                  {"user", session->user()},
                                  {"reason", reason.text()}});
    }
    session->send(frame);
  }
}

void DeliveryPath::qos(const RequestContext& context, Session& session, const v1::Qos& qos) {
  Consumer* consumer = find_active(session, qos.consumer());
  if (consumer == nullptr) {
    return context.fail(Code::kNotFound, "",
                        fmt::format("the session has no consumer {}", qos.consumer()));
  }
  flow_.set_limits(*consumer, qos.prefetch_count(), qos.prefetch_bytes(), qos.paused());
  // The reply to a pause must follow the deliveries that are on their way, unless they are
  // unsent.
  if (!qos.reports_backlog() && (!qos.paused() || consumer->shared != nullptr))
    return context.done();
  struct Barrier {
    std::size_t awaited;
    bool has_backlog;
    std::uint64_t unwritten;
  };
  const auto barrier = std::make_shared<Barrier>(Barrier{
      consumer->subscriptions.size(), consumer->has_unwritten(), unwritten_count(*consumer)});
  const auto done = [this, context, barrier, number = consumer->number,
                     reports = qos.reports_backlog()](const v1::QueueReply& status) {
    const v1::QueueDescription& queue = status.queue();
    barrier->has_backlog |= !status.has_queue() ||
                            (queue.has_stream() ? queue.stream().catching_up() : queue.ready()) > 0;
    if (--barrier->awaited > 0) return;
    const Consumer* const current = consumers_.find(context.session(), number);
    // An unsent message can return to a partition that has already reported no backlog.
    barrier->has_backlog |= current != nullptr && unwritten_count(*current) != barrier->unwritten;
    v1::Reply reply;
    if (reports) reply.mutable_qos_ok()->set_has_backlog(barrier->has_backlog);
    context.reply(std::move(reply));
  };
  for (const Subscription& subscription : consumer->subscriptions) {
    if (subscription.state == Subscription::State::kSubscribed) {
      flow_.after_deliveries(subscription, done);
    } else {
      done({});
    }
  }
}

void DeliveryPath::unsubscribe(const ShardRoute& route, ConsumerId id, v1::Unsubscribe terms) {
  v1::ConsumerCommand command;
  command.set_consumer(id.value);
  terms.set_requeue(true);
  *command.mutable_unsubscribe() = std::move(terms);
  routes_.send(route, std::move(command));
}

void DeliveryPath::unsubscribe_all(const Consumer& consumer, const Ending& ending) {
  for (const Subscription& subscription : consumer.subscriptions) {
    if (subscription.needs_subscribe()) {
      if (!ending.awaits_claim) reclaims_.give_up(subscription);
      continue;
    }
    v1::Unsubscribe terms;
    terms.set_interrupted(ending.interrupted);
    terms.set_awaits_claim(ending.awaits_claim && subscription.terms.has_holder());
    if (ending.crash) *terms.mutable_crash() = ending.crash->for_node_of(subscription.id);
    if (consumer.tags) terms.set_unsent_after(subscription.written());
    if (ending.in_order) {
      terms.set_counted_through(consumer.tags ? consumer.tags->oldest_tag(subscription.id)
                                              : subscription.oldest_unsettled());
    }
    unsubscribe(*subscription.route, subscription.id, std::move(terms));
  }
}

void DeliveryPath::end_session(Session& session) {
  confirms_.end_session(session.id());
  std::optional<CrashCulprit> crash;
  // An uncaught exception often closes the connection in order.
  if (!session.interrupted())
    crash = find_culprit(consumers_.of(session.id()), gets_.has_unsettled(session.id()), time_.now);
  for (auto& left = consumers_.of(session.id()).by_number; !left.empty();) {
    Consumer& consumer = left.begin()->second;
    unsubscribe_all(consumer, {session.interrupted(), session.closed_in_order(),
                               session.awaits_claims(), crash});
    remove(consumer);
  }
  consumers_.end_session(session.id());
  flow_.end_session(session.id());
  if (const GetDeliveries* gets = gets_.find(session.id())) {
    // The application has asked for each of these messages, so all of them count.
    v1::Unsubscribe terms;
    terms.set_interrupted(session.interrupted());
    for (const auto& [queue, subscription] : gets->subscriptions()) {
      if (subscription.needs_subscribe()) {
        reclaims_.give_up(subscription);
      } else {
        unsubscribe(*subscription.route, subscription.id, terms);
      }
    }
    gets_.end_session(session.id());
  }
}

// ---- permissions

void DeliveryPath::on_rights_changed(const Session& session) {
  // A client that replaces its token faster than this list is checked must not make it grow.
  if (unchecked_.size() > retained_count()) return on_users_changed();
  if (const SessionConsumers* state = consumers_.find(session.id()))
    list_readers(session.id(), *state);
  if (const GetDeliveries* gets = gets_.find(session.id())) list_readers(session.id(), *gets);
}

void DeliveryPath::list_readers(SessionId session, const SessionConsumers& state) {
  for (const auto& [number, consumer] : state.by_number) {
    if (!consumer.direct_reply) unchecked_.push_back({session, consumer.queue(), consumer.id()});
  }
}

void DeliveryPath::list_readers(SessionId session, const GetDeliveries& gets) {
  if (gets.unsettled() == 0 && gets.pending_requests.empty() && gets.waiting_requests == 0) return;
  for (const auto& [queue, subscription] : gets.subscriptions())
    unchecked_.push_back({session, queue, std::nullopt});
}

void DeliveryPath::recheck_access() {
  // Finish one pass before the next, so that frequent changes cannot starve any reader.
  if (unchecked_.empty() && std::exchange(users_changed_, false)) {
    for (const auto& [session, state] : consumers_.sessions()) list_readers(session, state);
    for (const auto& [session, gets] : gets_.all()) list_readers(session, gets);
  }
  for (RoutingBudget budget; !unchecked_.empty() && !budget.exhausted(); unchecked_.pop_front()) {
    recheck_access(unchecked_.front(), budget);
    budget.spend(kRecheckWork);
  }
}

void DeliveryPath::recheck_access(const Reader& reader, RoutingBudget& budget) {
  Session* const session = sessions_.find(reader.session);
  const v1::QueueDefinition* const queue = catalog_.state().find_queue(reader.queue);
  if (session == nullptr || queue == nullptr) return;
  const Status allowed =
      check_read_access(catalog_.state().users(), session->principal(), *queue, &budget);
  if (allowed) return;
  // The protocol has no frame that withdraws a message fetched with Get.
  if (!reader.consumer) return session->close(allowed);
  if (const Subscription* subscription = consumers_.find(*reader.consumer)) {
    unsubscribe_all(*subscription->consumer, {});
    end(*subscription->consumer, make_error(allowed, catalog_.queue_name(reader.queue)));
  }
}

// ---- catalog changes and timers

void DeliveryPath::on_partitions_changed(const v1::QueueDefinition& queue) {
  // One consumer starts at once, so that no queue's messages wait for the resize of another.
  Resize resize;
  if (resize_next(queue, resize)) resizes_[QueueId(queue.id())] = std::move(resize);
}

void DeliveryPath::continue_resizes() {
  for (int work = 0; !resizes_.empty() && work < kSubscriptionsPerIteration;) {
    auto& [id, resize] = *resizes_.begin();
    const v1::QueueDefinition* const queue = catalog_.state().find_queue(id);
    if (queue != nullptr && resize_next(*queue, resize)) {
      work += 1 + queue->partitions_size();
    } else {
      resizes_.erase(resizes_.begin());
    }
  }
}

bool DeliveryPath::resize_next(const v1::QueueDefinition& queue, Resize& resize) {
  const auto ids = consumers_.by_queue().find(QueueId(queue.id()));
  if (ids == consumers_.by_queue().end() || !is_partitioned(queue)) return false;
  const auto next =
      std::find_if(ids->second.upper_bound(resize.last), ids->second.end(),
                   [&](ConsumerId id) { return !consumers_.find(id)->consumer->is_cancelled; });
  if (next == ids->second.end()) return false;
  resize.last = *next;
  Consumer& consumer = *consumers_.find(resize.last)->consumer;
  const bool has_partition_set =
      std::ranges::count(consumer.subscriptions, QueueId(queue.partitions(0).id()),
                         &Subscription::queue) > 0;
  if (const Status room = has_partition_set || resize.refusal ? Status() : check_room(queue); !room)
    resize.refusal = make_error(room, queue.name());
  if (resize.refusal && !has_partition_set) {
    unsubscribe_all(consumer, {});
    end(consumer, *resize.refusal);
  } else {
    flow_.start(consumer, queue);
  }
  return true;
}

void DeliveryPath::on_queue_deleted(QueueId queue) {
  flow_.on_queue_deleted(queue);
  revocations_.on_queue_deleted(queue);
  for (const ConsumerId id : consumers_.subscriptions_to(queue))
    on_ended(id, make_error(Code::kNotFound, "", "the queue was deleted"));
}

void DeliveryPath::on_catalog_replaced() {
  std::vector<QueueId> deleted;
  for (const auto& [queue, ids] : consumers_.by_queue()) {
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
  confirms_.on_tick(time_.now);
  std::erase_if(memory_waits_, [this](const auto& wait) { return wait.second <= time_.now; });
  if (time_.now < next_scan_) return;
  // Visiting thousands of subscriptions on every tick would keep an idle router busy.
  const std::size_t thousands = std::min<std::size_t>(consumers_.subscriptions().size() / 1000, 10);
  next_scan_ = time_.now + thousands * std::chrono::milliseconds(100);
  std::vector<ConsumerId> expired;
  std::vector<ConsumerId> cancelling;
  for (const auto& [id, subscription] : consumers_.subscriptions()) {
    Consumer& consumer = *subscription->consumer;
    consumer.note_progress(time_.now);
    if (consumer.trials_end_at) flow_.review_trials(consumer);
    if (subscription->held.bytes() > 0) flow_.trim_idle(*subscription);
    if (!subscription->unsent.empty()) flow_.release_forwarded(*subscription);
    if (subscription->deadline > time_.now) continue;
    if (subscription->state == Subscription::State::kCancelling) cancelling.push_back(id);
    if (!consumer.consume_request) continue;
    if (!subscription->route->node->channel->congested()) expired.push_back(id);
  }
  for (const ConsumerId id : cancelling) cancelled(id);
  for (const ConsumerId id : expired) {
    Consumer& consumer = *consumers_.find(id)->consumer;
    // A client with running jobs repeats its claim after this error.
    unsubscribe_all(consumer, {.awaits_claim = consumer.last_tag() > 0});
    const ShardRoute& route = *consumer.first().route;
    end(consumer,
        make_error(Code::kShardUnavailable, catalog_.queue_name(consumer.queue()),
                   route.usable() ? fmt::format("node {} did not reply in time", route.node_id)
                                  : route.problem()));
  }
}

void DeliveryPath::run_timers() {
  flow_.run_timers();
  settles_.run_timers();
}

// ---- node events

Status DeliveryPath::on_deliveries(Node& node, v1::NodeDeliveries& deliveries,
                                   const SharedBytes& bodies) {
  std::uint64_t offset = 0;
  for (v1::NodeDelivery& delivery : *deliveries.mutable_deliveries()) {
    if (delivery.body_bytes() > bodies.size() - offset) {
      return Status(Code::kFrameError,
                    "deliveries declare more body bytes than the frame contains");
    }
    SharedBytes slice = bodies.slice(offset, delivery.body_bytes());
    offset += delivery.body_bytes();
    Result<Reservation> memory = memory_.receive(node, delivery);
    if (!memory) return memory.status();
    Subscription* const subscription = consumers_.find(ConsumerId(delivery.consumer()));
    // Skip a delivery whose consumer ended while it was in flight. The node requeues the messages.
    if (subscription == nullptr || subscription->route->node != &node) continue;
    // Messages that need no ack are gone from their queue, so this is their only delivery.
    if (node.link_expired && !subscription->terms.no_ack()) continue;
    if (static_cast<std::uint32_t>(delivery.keys_size()) != delivery.count()) delivery.clear_keys();
    if (delivery.count() == 0 || delivery.first_number() != subscription->delivered + 1) {
      return Status(Code::kFrameError,
                    fmt::format("invalid delivery of {} starting at number {}; expected number {}",
                                counted(delivery.count(), "message"), delivery.first_number(),
                                subscription->delivered + 1));
    }
    subscribed(*subscription->consumer);
    if (delivery.next_offset() > 0) continue_at(delivery.next_offset(), *subscription);
    flow_.deliver(*subscription, delivery, std::move(slice), std::move(*memory));
  }
  if (offset != bodies.size()) {
    return Status(Code::kFrameError, "deliveries declare fewer body bytes than the frame contains");
  }
  return Status::ok();
}

void DeliveryPath::subscribed(Consumer& consumer) {
  if (!consumer.consume_request) return;
  v1::Subscribe& terms = consumer.first().terms;
  if (terms.subscribed_ms() == 0) terms.set_subscribed_ms(time_.wall_ms);
  v1::Reply reply;
  reply.mutable_consume_ok()->set_consumer(consumer.number);
  reply.mutable_consume_ok()->set_queue(catalog_.queue_name(consumer.queue()));
  reply.mutable_consume_ok()->set_claim_grace_ms(terms.holder().grace_ms());
  reply.mutable_consume_ok()->set_prefetch_is_unlimited(consumer.takes_bursts);
  if (terms.stream().resumes()) reply.mutable_consume_ok()->set_offset(terms.stream().offset());
  std::exchange(consumer.consume_request, nullptr)->reply(std::move(reply));
}

void DeliveryPath::on_consumer_events(Node& node, const v1::ConsumerEvents& events) {
  for (const v1::ConsumerEvent& event : events.events()) {
    if (routes_.take_returned(node, event)) continue;
    if (event.report_resumed()) {
      node.outbox.consumers_resumed(routes_.not_open_to(node));
      continue;
    }
    if (event.has_settle_ok() && event.settle_ok().confirm_id() != 0) {
      confirms_.on_settle_ok(node, event.settle_ok());
      continue;
    }
    if (event.has_credit_waits()) {
      on_credit_waits(event.credit_waits());
      continue;
    }
    if (event.has_timed_out()) {
      on_timed_out(ConsumerId(event.consumer()), event.timed_out());
      continue;
    }
    Subscription* const subscription = find_any(ConsumerId(event.consumer()));
    if (subscription == nullptr) continue;
    if (subscription->route->node == &node) {
      if (event.has_revoked()) revocations_.on_revoked(*subscription, event.revoked());
      if (event.has_generation())
        subscription->held.move_to(event.generation(), subscription->settled);
      // A node refuses the subscription of gets if their queue is gone.
      if (event.has_reclaimed() || (event.has_cancelled() && subscription->consumer == nullptr)) {
        on_reclaimed(*subscription, event.reclaimed());
        continue;
      }
    }
    if (subscription->consumer == nullptr) continue;
    // During a move, either node may report a displacement, and neither repeats it.
    if (event.cancelled().cause().reason() == v1::ErrorCause::CONSUMER_DISPLACED) {
      unsubscribe_all(*subscription->consumer, {.interrupted = true, .awaits_claim = true});
      end(*subscription->consumer, event.cancelled());
      continue;
    }
    if (subscription->route->node != &node) continue;
    if (event.has_settle_ok() && event.settle_ok().has_error()) {
      if (Session* session = sessions_.find(subscription->consumer->session))
        send_settle_error(*session, event.settle_ok().error());
    } else if (event.has_cancelled()) {
      on_ended(subscription->id, event.cancelled());
    } else if (event.has_subscribed()) {
      const v1::Subscribed& role = event.subscribed();
      v1::Subscribe& terms = subscription->terms;
      terms.clear_follows_resize();
      terms.set_activated_ms(role.activated_ms());
      if (terms.has_transient_id()) terms.set_transient_id(role.transient_id());
      if (role.subscribed_ms() > 0) terms.set_subscribed_ms(role.subscribed_ms());
      // Deliveries can overtake this event.
      if (role.has_offset() && !terms.stream().resumes()) continue_at(role.offset(), *subscription);
      if (terms.subscribed_ms() == 0) terms.set_subscribed_ms(time_.wall_ms);
      // Any partition can accept a consumer, so that one that is down does not delay the others.
      subscribed(*subscription->consumer);
    }
  }
}

void DeliveryPath::on_credit_waits(const v1::CreditWaits& waits) {
  const auto record = [this](SessionId id, QueueId waiting) {
    const v1::QueueDefinition* const queue = catalog_.state().find_queue(waiting);
    const Session* const session = sessions_.find(id);
    if (queue == nullptr || session == nullptr) return;
    const QueueId parent(queue->partition_of() != 0 ? queue->partition_of() : queue->id());
    memory_waits_[parent] = time_.now + std::chrono::seconds(1);
    session->ledger()->report_throttle(v1::THROTTLE_DELIVERY_MEMORY, time_.now);
  };
  std::set<ConsumerId> others;
  for (const std::uint64_t id : waits.consumers()) {
    if (const Subscription* const subscription = consumers_.find(ConsumerId(id))) {
      record(subscription->consumer->session, subscription->queue);
    } else {
      others.emplace(id);
    }
  }
  if (others.empty()) return;
  for (const auto& [session, gets] : gets_.all()) {
    if (gets.pending_requests.empty()) continue;
    for (const auto& [queue, subscription] : gets.subscriptions()) {
      if (others.contains(subscription.id)) record(session, queue);
    }
  }
}

void DeliveryPath::on_timed_out(ConsumerId id, const v1::TimedOut& event) {
  v1::RouterFrame frame;
  v1::ConsumerCancelled& notice = *frame.mutable_consumer_cancelled();
  const Subscription* const subscription = find_any(id);
  if (subscription == nullptr) return;
  Session* const session = sessions_.find(SessionId(subscription->terms.session()));
  if (const Consumer* const consumer = subscription->consumer) {
    notice.set_consumer(consumer->number);
    notice.set_timed_out_tag(consumer->tags ? consumer->tags->tag_of(id, event.number())
                                            : event.number());
  } else {
    RangeSet number;
    number.add({event.number(), event.number()});
    const RangeSet tags =
        gets_.find(SessionId(subscription->terms.session()))->tags_of(subscription->queue, number);
    if (!tags.empty()) notice.set_timed_out_tag(tags.front().first);
  }
  if (session == nullptr || !session->dialect().reports_timeouts || notice.timed_out_tag() == 0)
    return;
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
  reclaims_.send_given_up(node);
  std::map<ConsumerId, Subscription*> waiting;
  for (const auto* all : {&consumers_.subscriptions(), &gets_.subscriptions()}) {
    for (const auto& [id, subscription] : *all) {
      if (subscription->route->node == &node && subscription->needs_subscribe())
        waiting.emplace(id, subscription);
    }
  }
  // Resubscribe in creation order, so that the node sees the consumers in their original order.
  for (const auto& [id, subscription] : waiting) flow_.subscribe(*subscription);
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
  std::set<ConsumerId> ending;
  for (const auto* all : {&consumers_.subscriptions(), &gets_.subscriptions()}) {
    for (const auto& [id, subscription] : *all) {
      if (!lost(*subscription->route)) continue;
      reclaims_.on_lost(*subscription);
      if (subscription->state == Subscription::State::kCancelled)
        ending.insert(subscription->consumer->id());
    }
  }
  for (const ConsumerId id : ending) {
    if (const Subscription* first = consumers_.find(id)) finish_cancel(*first->consumer);
  }
}

void DeliveryPath::on_reclaimed(Subscription& subscription, const v1::Reclaimed& answer) {
  if (subscription.hold != Subscription::Hold::kReported) return;
  // A client cannot interpret the tags of its claim before ConsumeOk.
  if (subscription.consumer != nullptr) subscribed(*subscription.consumer);
  reclaims_.on_reclaimed(subscription, answer);
  if (subscription.consumer != nullptr) remove_if_done(*subscription.consumer);
}

// ---- settles

void DeliveryPath::on_settle(Session& session, const v1::Settle& settle) {
  session.note_consumed();
  if (Consumer* consumer = settles_.on_settle(session, settle)) remove_if_done(*consumer);
}

void DeliveryPath::on_received(Session& session, const v1::Received& received,
                               std::optional<std::uint64_t> bytes) {
  session.note_consumed();
  if (Consumer* consumer = consumers_.find(session.id(), received.consumer()))
    settles_.on_received(*consumer, received.tag(), bytes);
}

}  // namespace segue::router
