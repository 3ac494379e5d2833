#include "node/shards/delivery/subscriptions.h"

#include <fmt/format.h>
#include <memory>
#include <vector>

#include <algorithm>
#include <ranges>
#include <string>
#include <utility>

#include "common/base/ranges_within.h"
#include "common/messages/expiry.h"
#include "common/proto_helpers/error_cause.h"
#include "node/base/status_error.h"
#include "node/shards/delivery/consumer_admission.h"
#include "node/shards/delivery/reclaim.h"
#include "node/shards/delivery/stream_reader.h"

namespace segue::node {

namespace {

/// When a queue is deleted, its consumers are remembered so that their late acks are not errors.
/// This limits how many are remembered per peer.
constexpr std::size_t kMaxOrphanedConsumers = 10'000;

Status displaced_from(const Queue& queue) {
  const std::string object = "queue " + queue.display_name();
  return with_cause(Status(Code::kAccessRefused, "a newer consumer has taken over " + object),
                    Cause::CONSUMER_DISPLACED, {object});
}

Status restarted_empty(const Queue& queue) {
  const std::string object = "queue " + queue.display_name();
  const std::string text =
      object + " is transient, and may have lost messages because its node crashed; reconnect";
  return with_cause(Status(Code::kConnectionForced, text), Cause::QUEUE_RESTARTED, {object});
}

/// Returns a number that changes when a message stops being ready or becomes ready again, or when
/// another lane comes first. Unlike a look at the next message, it needs no disk read.
std::uint64_t head_version(Queue& queue) {
  const LaneMessages& messages = queue.front_lane().messages;
  return messages.id().value + messages.window().end().value - messages.ready();
}

/// Returns the Holder.id of a consumer without claims. That of a claim differs by its NUL byte.
std::string holder_id(const std::string& router, std::uint64_t number) {
  return fmt::format("{} {}", router, number);
}

template <typename Event>
void notify_groups(Queue& queue, Event event, Consumer& consumer) {
  if (!queue.groups) return;
  queue.each_lane([&](Lane& lane) { ((*lane.groups).*event)(consumer); });
}

}  // namespace

Consumer* Subscriptions::find(PeerId peer, std::uint64_t number) {
  const auto at = peers_.find(peer);
  if (at == peers_.end()) return nullptr;
  const auto consumer = at->second.consumers.find(number);
  return consumer == at->second.consumers.end() ? nullptr : consumer->second.get();
}

std::uint64_t Subscriptions::session_holding(const Lane& lane, Sequence sequence) const {
  for (const auto& [id, peer] : peers_) {
    for (const auto& [number, consumer] : peer.consumers) {
      if (consumer->shard() != lane.messages.shard()) continue;
      for (const auto& [first_number, run] : consumer->unacked().by_number()) {
        if (run.queue != lane.messages.id()) continue;
        if (run.first <= sequence && sequence < run.first.next(run.count))
          return consumer->session();
      }
    }
  }
  return 0;
}

const Consumer* Subscriptions::oldest_holder(const Queue& queue) const {
  const auto delivered_at = [](const Consumer& consumer) {
    const Unacked::Run& oldest = consumer.unacked().by_number().begin()->second;
    return std::pair(oldest.delivered_second, oldest.first);
  };
  const Consumer* holder = nullptr;
  for (const auto& [id, peer] : peers_) {
    for (const auto& [number, consumer] : peer.consumers) {
      if (consumer->queue_id() != queue.messages.id() || consumer->unacked().empty()) continue;
      if (holder == nullptr || delivered_at(*consumer) < delivered_at(*holder))
        holder = consumer.get();
    }
  }
  return holder;
}

Consumer* Subscriptions::find_for_gets(PeerId peer, std::uint64_t number, const Queue& queue) {
  auto& consumer = peer_of(peer).consumers[number];
  if (!consumer)
    consumer =
        std::make_shared<Consumer>(peer, number, queue.messages.id(), queue.messages.shard());
  return consumer->for_gets() && consumer->shard() == queue.messages.shard() ? consumer.get()
                                                                             : nullptr;
}

CreditClaim& Subscriptions::claim_for_gets(Consumer& consumer, const Queue& queue) {
  if (consumer.claim() == nullptr) {
    const auto wake = [this, id = queue.messages.id()] {
      if (Queue* const found = queues_.find_queue(id)) queues_.wake(*found);
    };
    consumer.set_claim(
        std::make_unique<CreditClaim>(credit_.of(consumer.peer()), queue.messages.totals().vhost,
                                      CreditClaim::Owner{wake, {}, consumer.number()}));
  }
  return *consumer.claim();
}

void Subscriptions::on_command(PeerId peer, const v1::ConsumerCommand& command) {
  if (deferred_.handle_command(peer, command)) return;
  if (command.has_subscribe()) restore_claims();
  if (must_wait(peer, command)) return deferred_.add(peer, command);
  handle_command(peer, command);
}

bool Subscriptions::must_wait(PeerId peer, const v1::ConsumerCommand& command) {
  const v1::Subscribe& terms = command.subscribe();
  const Queue* queue =
      command.has_subscribe() ? queues_.find_queue(QueueId{terms.queue_id()}) : nullptr;
  if (queue == nullptr) return false;
  // If a value were acknowledged before the index is rebuilt, an older one could take its place.
  if (terms.has_reclaim() && queue->awaits_holders && queue->awaits_index()) return true;
  if (terms.subscribed_ms() > 0 || terms.displace() ||
      terms.receiver() != v1::Subscribe::RECEIVER_CONSUMER)
    return false;
  return awaited_.defers_consumer(queue->messages.shard(), queue->messages.id(),
                                  terms.exclusive()) &&
         !find_former(peer, command.consumer(), terms);
}

void Subscriptions::end_waits() {
  if (!awaited_.end_waits() && recovery_.empty()) return;
  restore_claims();
  std::set<ShardId> given_away;
  end_absent([&](const Consumer& consumer) {
    const v1::Holder& holder = *consumer.holder();
    if (awaited_.is_reserved(consumer.queue_id(),
                             consumer.announced_claims() ? holder.id() : holder.router()))
      return false;
    if (!consumer.unacked().empty()) given_away.insert(consumer.shard());
    return true;
  });
  for (const ShardId shard : given_away) renew_generation(shard);
  for (const QueueId id : std::exchange(undecided_, {})) {
    Queue* const queue = queues_.find_queue(id);
    if (queue != nullptr && queue->readers) offer_active(*queue);
  }
  const auto may_proceed = [this](PeerId peer, const v1::ConsumerCommand& subscribe) {
    return !must_wait(peer, subscribe);
  };
  for (const auto& [peer, command] : deferred_.take(may_proceed)) handle_command(peer, command);
  recovery_.end_waits(awaited_);
}

DeferredSubscriptions::Commands Subscriptions::extract_deferred(ShardId shard) {
  return deferred_.take([shard](PeerId, const v1::ConsumerCommand& subscribe) {
    return subscribe.has_shard() && subscribe.shard() == shard.value;
  });
}

void Subscriptions::handle_command(PeerId peer, const v1::ConsumerCommand& command) {
  if (command.kind_case() == v1::ConsumerCommand::kSubscribe) {
    return subscribe(peer, command.consumer(), command.subscribe());
  }
  // Ignore a command that raced with the consumer's cancellation.
  Consumer* consumer = find(peer, command.consumer());
  if (consumer == nullptr) return;
  switch (command.kind_case()) {
    case v1::ConsumerCommand::kUnsubscribe:
      return unsubscribe(*consumer, command.unsubscribe());
    case v1::ConsumerCommand::kSetPrefetch:
      consumer->set_prefetch(command.set_prefetch().prefetch_count(),
                             command.set_prefetch().prefetch_bytes(),
                             command.set_prefetch().paused());
      if (command.set_prefetch().may_return_unsent()) consumer->allow_unsent_returns();
      return after_change(*consumer);
    case v1::ConsumerCommand::kReceived:
      on_received(*consumer, command.received());
      return after_change(*consumer);
    case v1::ConsumerCommand::kForwarded:
      return consumer->forwarded(command.forwarded());
    default:
      return;
  }
}

void Subscriptions::refuse(PeerId peer, std::uint64_t number, std::string entity,
                           const Status& error) {
  v1::ConsumerEvent event;
  event.set_consumer(number);
  *event.mutable_cancelled() = status_error(error, std::move(entity));
  output_.consumer_event(peer, std::move(event));
}

void Subscriptions::subscribe(PeerId peer, std::uint64_t number, v1::Subscribe terms) {
  if (number == 0) {
    return refuse(peer, number, "",
                  Status(Code::kNotAllowed, "subscribe: consumer number 0 is not allowed"));
  }
  Queue* queue = queues_.find_queue(QueueId{terms.queue_id()});
  if (queue == nullptr || !queue->defined || queue->deleting) {
    return refuse(
        peer, number, std::to_string(terms.queue_id()),
        Status(Code::kNotFound,
               fmt::format(
                   "subscribe: no queue with id {} on this node; it was deleted or never declared",
                   terms.queue_id())));
  }
  const bool for_gets = terms.receiver() == v1::Subscribe::RECEIVER_GETS;
  // A get may have overtaken a Subscribe that had to wait.
  if (const Consumer* used = find(peer, number);
      used != nullptr &&
      !(for_gets && used->for_gets() && used->queue_id() == queue->messages.id())) {
    return refuse(
        peer, number, "",
        Status(Code::kNotAllowed, fmt::format("subscribe: consumer {} is in use", number)));
  }
  const std::shared_ptr<Consumer> former = find_former(peer, number, terms);
  if (former && former->holder()->attempt() > terms.holder().attempt())
    return refuse(peer, number, queue->display_name(), displaced_from(*queue));
  if (former && !former->is_absent()) {
    // The client has noticed the failure of its router before this node.
    refuse(former->peer(), former->number(), queue->display_name(), displaced_from(*queue));
    set_aside(*former, "");
  }
  if (former && former->holder()->attempt() < terms.holder().attempt()) {
    terms.set_subscribed_ms(former->subscribed_ms() > 0 ? former->subscribed_ms() : clock_.wall_ms);
    terms.set_activated_ms(former->activated_ms());
  }
  if (terms.receiver() != v1::Subscribe::RECEIVER_CONSUMER) {
    const std::shared_ptr<Consumer> consumer =
        find_for_gets(peer, number, *queue)->shared_from_this();
    consumer->set_get_session(terms.session());
    if (!for_gets) {
      consumer->subscribe(*queue, terms);
      consumer->stop();
    }
    reclaim(*consumer, former.get(), terms);
    return after_change(*consumer);
  }
  if (const Status admitted = admit(*queue, terms); !admitted)
    return refuse(peer, number, queue->display_name(), admitted);
  const bool is_new = is_new_reader(*queue, terms);
  if (terms.displace()) displace_consumers(*queue, former.get());
  Consumer& consumer = add(peer, number, *queue, terms);
  reclaim(consumer, former.get(), terms);
  if (is_new && consumer.stream() != nullptr && !consumer.stream()->search_end) {
    consumer.stream()->stored = consumer.stream()->next;
    shards_.of(*queue).leader.store_position(*queue, terms.stream().reader(),
                                             consumer.stream()->stored);
  }
  if (queue->auto_delete) shards_.of(*queue).leader.note_consumer(*queue);
  if (consumer.candidate_of() != nullptr) {
    offer_active(*queue);
  } else {
    queue->readers->ring.offer(consumer);
    notify_groups(*queue, &MessageGroups::on_credit, consumer);
  }
  // If the consumer has become active, offer_active() has answered already.
  if (queue->readers->active != &consumer || !queue->readers->is_decided)
    report_subscribed(consumer);
  queues_.wake(*queue);
}

Status Subscriptions::admit(const Queue& queue, const v1::Subscribe& terms) const {
  // FenceKeeper has already decided about a consumer with a fence.
  if (terms.displace() && !terms.has_fence() &&
      displacements_.is_outdated(queue.messages.shard(), queue.messages.id(),
                                 terms.subscribed_ms()))
    return displaced_from(queue);
  if (terms.transient_id() != 0 && !queue.messages.durable() &&
      terms.transient_id() != shards_.of(queue).transient_id)
    return restarted_empty(queue);
  std::uint64_t consumers = 0;
  for (const auto& [id, peer] : peers_) {
    consumers += peer.consumers.size() - std::min(peer.consumers.size(), peer.gone.size());
  }
  return check_new_consumer(queue, terms, consumers, queues_, memory_, clock_.now);
}

void Subscriptions::displace_consumers(Queue& queue, const Consumer* former) {
  while (queue.has_consumers()) {
    const auto consumer = queue.readers->consumers.begin()->second->shared_from_this();
    refuse(consumer->peer(), consumer->number(), queue.display_name(), displaced_from(queue));
    interrupt(*consumer);
  }
  end_absent([&](const Consumer& consumer) {
    return consumer.queue_id() == queue.messages.id() && &consumer != former;
  });
}

void Subscriptions::report_subscribed(const Consumer& consumer) {
  v1::ConsumerEvent event;
  event.set_consumer(consumer.number());
  event.mutable_subscribed()->set_subscribed_ms(consumer.subscribed_ms());
  event.mutable_subscribed()->set_activated_ms(consumer.activated_ms());
  if (const StreamCursor* cursor = consumer.stream(); cursor != nullptr && !cursor->search_end)
    event.mutable_subscribed()->set_offset(offset_of(cursor->next));
  if (const Queue* queue = consumer.queue(); queue != nullptr && !queue->messages.durable())
    event.mutable_subscribed()->set_transient_id(shards_.of(*queue).transient_id);
  output_.consumer_event(consumer.peer(), std::move(event));
}

Consumer& Subscriptions::add(PeerId peer, std::uint64_t number, Queue& queue,
                             const v1::Subscribe& terms) {
  auto& consumer = peer_of(peer).consumers[number];
  consumer = std::make_shared<Consumer>(peer, number, queue.messages.id(), queue.messages.shard());
  consumer->subscribe(queue, terms);
  if (terms.has_holder()) holders_[{queue.messages.id(), terms.holder().id()}] = consumer;
  if (queue.settings.kind.is_stream()) consumer->read_stream(open_cursor(queue, terms.stream()));
  if (terms.exclusive()) exclusively_consumed_.insert(queue.settings.public_id);
  if (terms.window_bytes() > 0) {
    // Only a subscribed consumer waits, so the queue outlives every call of these functions.
    CreditClaim::Owner owner{[this, &waiter = *consumer] { on_credit(waiter); },
                             [&queue] { return head_version(queue); }, number};
    consumer->set_claim(std::make_unique<CreditClaim>(
        credit_.of(peer), queue.messages.totals().vhost, std::move(owner), terms.session()));
  }
  QueueReaders& readers = queues_.make_readers(queue);
  readers.add(*consumer);
  if (terms.displace()) {
    consumer->set_subscribed_ms(displacements_.record(consumer->shard(), consumer->queue_id(),
                                                      terms.subscribed_ms(), clock_.wall_ms));
  } else if (queue.settings.single_active_consumer) {
    readers.add_candidate(*consumer, terms, clock_.wall_ms);
  }
  return *consumer;
}

void Subscriptions::offer(Queue& queue, Consumer& consumer) {
  // A client that resumes after releasing a group's messages must get those first. The end of the
  // consumer's tasks offers it again.
  if (queue.groups && !consumer.in_ring() && !consumer.tasks().empty()) return;
  if (consumer.has_credit()) {
    queue.readers->ring.offer(consumer);
    notify_groups(queue, &MessageGroups::on_credit, consumer);
    queues_.wake(queue);
  } else {
    queue.readers->ring.withdraw(consumer);
    queue.readers->sample_capacity(clock_.now);
    if (consumer.has_own_credit()) return;
    // The queue may have stopped for this consumer's grant, which the others need not wait for.
    if (consumer.expects_grant()) queues_.wake(queue);
    consumer.end_wait();
  }
}

void Subscriptions::on_credit(Consumer& consumer) {
  Queue& queue = *consumer.queue();
  if (queue.ready() == 0) consumer.end_wait();
  queues_.note_length(queue);
  after_change(consumer);
}

void Subscriptions::offer_active(Queue& queue) {
  QueueReaders& readers = *queue.readers;
  if (readers.active == nullptr) return;
  Consumer* const first = readers.candidates.begin()->second;
  if (queue.settings.preempts_by_priority && readers.active->priority() < first->priority()) {
    readers.ring.withdraw(*readers.active);
    readers.active->end_wait();
    notify_groups(queue, &MessageGroups::on_stopped, *readers.active);
    if (!readers.active->unacked().empty()) return;
    readers.active = first;
    readers.is_decided = false;
  }
  if (!readers.is_decided) {
    if (awaited_.awaits_role(queue.messages.shard(), queue.messages.id())) {
      undecided_.insert(queue.messages.id());
      return;
    }
    readers.decide(clock_.wall_ms);
    report_subscribed(*readers.active);
  }
  if (!readers.active->stopped()) offer(queue, *readers.active);
}

void Subscriptions::after_change(Consumer& consumer) {
  if (Queue* queue = consumer.queue()) {
    if (consumer.candidate_of() != nullptr) return offer_active(*queue);
    offer(*queue, consumer);
  } else if (consumer.stopped() && !consumer.queue_gone() && !consumer.is_absent() &&
             consumer.unacked().empty()) {
    forget(consumer);
  }
}

void Subscriptions::forget(Consumer& consumer) {
  unlist_holder(consumer);
  remove_candidate(consumer);
  const auto peer = peers_.find(consumer.peer());
  if (peer == peers_.end()) return;
  const auto found = peer->second.consumers.find(consumer.number());
  // A cancelled consumer stays alive until its tasks finish. By then its map entry may be gone, or
  // belong to a new consumer with the same number.
  if (found == peer->second.consumers.end() || found->second.get() != &consumer) return;
  peer->second.consumers.erase(found);
}

void Subscriptions::lease(Consumer& consumer, const Lane& lane, NumberRange numbers) {
  const Duration time = consumer.ack_timeout(lane.queue_settings().consumer_timeout);
  if (time == Duration::zero()) return;
  const Duration transit =
      numbers.last > consumer.last_received() ? consumer.max_transit_time() : Duration::zero();
  consumer.set_ack_deadline(leases_, numbers, clock_.now + transit + time);
}

void Subscriptions::count_deliveries(Consumer& consumer, std::uint64_t number) {
  for (const Unacked::Numbered& part : consumer.take_uncounted(number)) {
    Lane* const lane = queues_.find(part.queue);
    if (lane == nullptr) continue;
    MessageRun run{};
    run.first = part.first;
    run.count = static_cast<std::uint32_t>(part.numbers.count());
    queues_.activity().count_delivered(*lane, run, clock_.now);
  }
}

void Subscriptions::on_returned_unsent(Consumer& consumer, NumberRange numbers) {
  count_deliveries(consumer, numbers.first - 1);
  consumer.take_uncounted(numbers.last);
}

void Subscriptions::on_received(Consumer& consumer, std::uint64_t number) {
  if (consumer.may_return_unsent()) count_deliveries(consumer, number);
  const std::uint64_t first = consumer.last_received() + 1;
  consumer.received(number);
  // Get has no receipts, so settling one message says nothing about when the others arrived.
  if (!consumer.uses_ack_deadlines() || consumer.for_gets() || consumer.last_received() < first)
    return;
  for (const Unacked::Numbered& part : consumer.unacked().find({first, consumer.last_received()})) {
    if (const Lane* lane = queues_.find(part.queue)) lease(consumer, *lane, part.numbers);
  }
}

// Applies a changed x-consumer-timeout by restarting the ack deadlines of the affected deliveries.
// Also called for cancelled consumers and gets, which can have unsettled messages.
void Subscriptions::restart_deadlines(Consumer& consumer) {
  // A consumer with its own ack timeout is not affected by the queue's timeout.
  if (consumer.ack_timeout(Duration::zero()) > Duration::zero()) return;
  for (const Unacked::Numbered& part : consumer.unacked().find({1, consumer.next_number()})) {
    const Lane* lane = queues_.find(part.queue);
    if (lane == nullptr || !retimed_.contains(lane->parent->messages.id())) continue;
    consumer.set_ack_deadline(leases_, part.numbers, TimePoint::max());
    lease(consumer, *lane, part.numbers);
  }
}

void Subscriptions::on_tick() {
  end_waits();
  if (!retimed_.empty()) {
    for (const auto& [id, peer] : peers_) {
      for (const auto& [number, consumer] : peer.consumers) restart_deadlines(*consumer);
    }
    retimed_.clear();
  }
  if (leases_.empty()) return;
  for (const AckDeadlines::Due& due : leases_.take_due(clock_.now))
    time_out(*due.consumer, due.numbers);
}

void Subscriptions::restore_deadlines(Consumer& consumer, const v1::MovedConsumer& moved) {
  // The queue's timeout is new to this node, but that is no change which restarts the deadlines.
  retimed_.erase(consumer.queue_id());
  const Queue* const queue = queues_.find_queue(consumer.queue_id());
  if (queue == nullptr || !consumer.uses_ack_deadlines()) return;
  // The timeout may have been shortened during the move.
  const Duration longest =
      consumer.ack_timeout(queue->settings.consumer_timeout) + consumer.max_transit_time();
  for (const v1::AckDeadline& deadline : moved.deadlines()) {
    const NumberRange numbers{deadline.numbers().first(), deadline.numbers().last()};
    if (numbers.first > numbers.last || numbers.last >= consumer.next_number()) continue;
    const std::chrono::milliseconds remaining(
        std::min<std::uint64_t>(deadline.remaining_ms(), kMaxExpirationMs));
    consumer.set_ack_deadline(leases_, numbers,
                              clock_.now + std::min<Duration>(remaining, longest));
  }
}

void Subscriptions::time_out(Consumer& consumer, const std::vector<NumberRange>& numbers) {
  // The router would ignore the report until it has joined the shard, so try again on the next
  // tick.
  if (consumer.is_suspended()) {
    for (const NumberRange& range : numbers) consumer.set_ack_deadline(leases_, range, clock_.now);
    return;
  }
  RangeSet revoked;
  std::vector<NumberRange> cancelled;
  for (const NumberRange& range : numbers) {
    if (consumer.unacked().find(range, 1).empty()) continue;
    revoked.add(range);
    cancelled.append_range(ranges_within(consumer.cancelled(), range));
  }
  report_revoked(consumer, revoked, v1::REVOKE_REASON_TIMED_OUT);
  // The timeout of a cancelled job is no failure, and must not close an AMQP channel.
  const std::shared_ptr<Consumer> kept = consumer.shared_from_this();
  for (const NumberRange& range : cancelled) revoked.remove(range);
  if (!cancelled.empty()) requeue_unsettled_ranges(consumer, std::move(cancelled), false);
  if (!revoked.empty())
    requeue_unsettled_ranges(consumer, ranges_within(revoked, {1, revoked.highest()}), true);
}

RangeSet Subscriptions::cancel_deliveries(Lane& lane, const RangeSet& sequences) {
  RangeSet wanted = sequences;
  for (const auto& [first, last] : lane.messages.replaced().ranges()) wanted.remove({first, last});
  RangeSet found;
  if (wanted.empty() || lane.messages.unacked() == 0) return found;
  for (const auto& [id, peer] : peers_) {
    for (const auto& [number, consumer] : peer.consumers) {
      if (consumer->queue_id() != lane.parent->messages.id()) continue;
      RangeSet numbers;
      for (const auto& [first_number, run] : consumer->unacked().by_number()) {
        if (run.queue != lane.messages.id()) continue;
        for (const NumberRange& part : ranges_within(wanted, run.sequences())) {
          const std::uint64_t first = first_number + (part.first - run.first.value);
          numbers.add({first, first + part.count() - 1});
          consumer->cancelled().add({first, first + part.count() - 1});
          found.add(part);
        }
      }
      // resume() reports the cancelled deliveries of a suspended consumer.
      if (!consumer->is_suspended())
        report_revoked(*consumer, numbers, v1::REVOKE_REASON_CANCELLED);
    }
  }
  for (const auto& [first, last] : found.ranges())
    shards_.of(lane).settler.cancel_unacked(lane, {first, last});
  return found;
}

void Subscriptions::report_revoked(const Consumer& consumer, const RangeSet& numbers,
                                   v1::RevokeReason reason) {
  constexpr std::ptrdiff_t kMaxRangesPerEvent = 4096;
  for (const auto& chunk : numbers.ranges() | std::views::chunk(kMaxRangesPerEvent)) {
    v1::ConsumerEvent event;
    event.set_consumer(consumer.number());
    event.mutable_revoked()->set_reason(reason);
    write_ranges(chunk | std::ranges::to<RangeSet::Map>(),
                 event.mutable_revoked()->mutable_numbers());
    output_.consumer_event(consumer.peer(), std::move(event));
  }
}

void Subscriptions::report_timeout(Consumer& consumer, NumberRange numbers) {
  const std::vector<Unacked::Numbered> unsettled = consumer.unacked().find(numbers, 1);
  if (unsettled.empty()) return;
  const Lane* lane = queues_.find(unsettled.front().queue);
  if (lane == nullptr || (!consumer.pauses_on_timeout() && !consumer.for_gets())) return;
  consumer.pause();
  v1::ConsumerEvent event;
  event.set_consumer(consumer.number());
  event.mutable_timed_out()->set_number(unsettled.front().numbers.first);
  event.mutable_timed_out()->set_timeout_ms(
      static_cast<std::uint64_t>(consumer.ack_timeout(lane->queue_settings().consumer_timeout) /
                                 std::chrono::milliseconds(1)));
  output_.consumer_event(consumer.peer(), std::move(event));
}

void Subscriptions::log_timeout(const Consumer& consumer, QueueId queue, std::uint64_t messages) {
  const Lane* lane = queues_.find(queue);
  log_.warn("consumer_timeout",
            {{"queue", lane == nullptr ? std::string() : lane->display_name()},
             {"consumer", consumer.number()},
             {"messages", messages},
             {"reason", "not settled within x-consumer-timeout; the messages were requeued"}});
}

void Subscriptions::leave_queue(Consumer& consumer, bool interrupted) {
  Queue* queue = consumer.queue();
  if (queue == nullptr) return;
  queue->readers->ring.withdraw(consumer);
  queue->readers->sample_capacity(clock_.now);
  notify_groups(*queue, &MessageGroups::on_stopped, consumer);
  queue->readers->remove(consumer);
  consumer.stop();
  if (consumer.displaces()) {
    unused_.touch(*queue, consumer.peer());
  } else if (!queue->has_consumers()) {
    unused_.touch(*queue);
  }
  if (queue->auto_delete) auto_delete_.consumer_gone(*queue, interrupted);
  queue->drop_readers_if_unused();
}

void Subscriptions::remove_candidate(Consumer& consumer) {
  Queue* queue = consumer.candidate_of();
  if (queue == nullptr) return;
  queue->readers->remove_candidate(consumer);
  offer_active(*queue);
  queue->drop_readers_if_unused();
}

void Subscriptions::unsubscribe(Consumer& consumer, const v1::Unsubscribe& terms) {
  const std::shared_ptr<Consumer> kept = consumer.shared_from_this();
  if (terms.awaits_claim() && consumer.announced_claims()) return set_aside(consumer, "");
  leave_queue(consumer, terms.interrupted());
  consumer.stop();
  if (terms.has_unsent_after()) count_deliveries(consumer, terms.unsent_after());
  if (terms.requeue()) {
    const std::uint64_t last_counted =
        std::min(consumer.last_possibly_seen(),
                 terms.has_counted_through() ? terms.counted_through() : UINT64_MAX);
    requeue_all(consumer, terms.interrupted() ? 0 : last_counted,
                terms.has_unsent_after() ? terms.unsent_after() : UINT64_MAX,
                terms.has_crash() ? std::optional(terms.crash()) : std::nullopt);
  }
  if (terms.hand_over()) remove_candidate(consumer);
  if (terms.requeue() || consumer.unacked().empty()) forget(consumer);
}

void Subscriptions::on_peer_lost(PeerId peer) {
  deferred_.on_peer_lost(peer);
  interrupt(peer, std::nullopt, "");
  peers_.erase(peer);
  credit_.on_peer_lost(peer);
}

std::map<std::uint64_t, std::shared_ptr<Consumer>> Subscriptions::consumers_of(
    PeerId peer, std::optional<ShardId> shard) {
  std::map<std::uint64_t, std::shared_ptr<Consumer>> found;
  for (const auto& entry : peer_of(peer).consumers) {
    if (!shard || entry.second->shard() == *shard) found.insert(entry);
  }
  return found;
}

void Subscriptions::interrupt(PeerId peer, std::optional<ShardId> shard,
                              const std::string& router) {
  for (const auto& [number, consumer] : consumers_of(peer, shard)) set_aside(*consumer, router);
}

void Subscriptions::interrupt(Consumer& consumer) {
  leave_queue(consumer, true);
  remove_candidate(consumer);
  // A failure inside the broker must not use up a message's delivery limit.
  requeue_all(consumer, 0);
  forget(consumer);
}

void Subscriptions::evict(Consumer& consumer, const std::string& reason) {
  const std::shared_ptr<Consumer> kept = consumer.shared_from_this();
  log_.warn("consumer_evicted", {{"consumer", consumer.number()}, {"reason", reason}});
  // A session's gets have no subscription to cancel, and their delivery numbers must continue.
  if (consumer.for_gets()) return requeue_all(consumer, 0);
  refuse(consumer.peer(), consumer.number(), "", Status(Code::kResourceError, reason));
  interrupt(consumer);
}

void Subscriptions::resume(PeerId peer, ShardId shard) {
  for (const auto& [number, consumer] : consumers_of(peer, shard)) {
    consumer->resume();
    // The router ignores what this node reports before the router has joined the shard.
    if (consumer->activated_ms() > 0) report_subscribed(*consumer);
    report_generation(*consumer);
    report_revoked(*consumer, consumer->cancelled(), v1::REVOKE_REASON_CANCELLED);
    if (!consumer->stopped()) after_change(*consumer);
  }
}

std::vector<std::shared_ptr<Consumer>> Subscriptions::extract(ShardId shard) {
  displacements_.forget(shard);
  std::vector<std::shared_ptr<Consumer>> all;
  for (auto& [id, peer] : peers_) {
    for (const auto& [number, consumer] : consumers_of(id, shard)) {
      if (consumer->queue_gone()) continue;
      consumer->end_wait();
      unlist_holder(*consumer);
      all.push_back(consumer);
      peer.consumers.erase(number);
    }
  }
  const auto precedence = [](const std::shared_ptr<Consumer>& consumer) {
    const Queue* queue = consumer->candidate_of();
    const bool active = queue != nullptr && queue->readers->active == consumer.get();
    return active ? 0 : consumer->candidate_position();
  };
  std::ranges::stable_sort(all, {}, precedence);
  return all;
}

void Subscriptions::end_consumers_of(Queue& queue) {
  displacements_.forget(queue.messages.shard(), queue.messages.id());
  if (!queue.readers) return;
  queue.readers->clear_candidates();
  for (const auto& [key, consumer] : queue.readers->consumers) {
    Peer& peer = peer_of(key.first);
    unlist_holder(*consumer);
    consumer->on_queue_deleted();
    refuse(key.first, key.second, queue.display_name(),
           Status(Code::kNotFound, "queue " + queue.display_name() + " was deleted"));
    peer.gone.push_back(key.second);
    // Under a small memory limit, these leftovers must not cause a shortage of their own.
    if (peer.gone.size() > std::min(kMaxOrphanedConsumers, memory_.shares().orphaned_consumers())) {
      const auto oldest = peer.consumers.find(peer.gone.front());
      if (oldest != peer.consumers.end() && oldest->second->queue_gone()) {
        peer.consumers.erase(oldest);
      }
      peer.gone.pop_front();
    }
  }
  queue.readers.reset();
}

// ---- Absent consumers

void Subscriptions::set_aside(Consumer& consumer, const std::string& router) {
  const QueueId id = consumer.queue_id();
  const Queue* const queue = queues_.find_queue(id);
  if (queue == nullptr || consumer.queue_gone()) return interrupt(consumer);
  const bool is_exclusive = consumer.queue() != nullptr && consumer.exclusive();
  const bool is_candidate = consumer.candidate_of() != nullptr;
  const bool has_role = is_exclusive || (is_candidate && queue->readers->active == &consumer);
  const bool has_messages = !consumer.unacked().empty() && consumer.stream() == nullptr;
  // A consumer that was absent before its shard moved has its reservation already.
  const bool awaits_claim =
      consumer.announced_claims() && (has_messages || is_exclusive || is_candidate ||
                                      awaited_.is_reserved(id, consumer.holder()->id()));
  if (awaits_claim) {
    v1::QueueReservation reservation;
    reservation.set_queue_id(id.value);
    reservation.set_router(consumer.holder()->id());
    reservation.set_has_role(has_role);
    reservation.set_admits_standbys(!is_exclusive);
    reservation.set_claim_ms(std::max(consumer.holder()->grace_ms(), 1U));
    awaited_.reserve(consumer.shard(), reservation);
  } else if (!router.empty() && (consumer.queue() != nullptr || has_messages)) {
    awaited_.reserve(consumer.shard(), id, router, has_role && consumer.queue() != nullptr);
  }
  if (consumer.holder() == nullptr && !router.empty()) {
    v1::Holder holder;
    holder.set_id(holder_id(router, consumer.number()));
    holder.set_router(router);
    consumer.set_holder(holder);
  }
  if (consumer.holder() == nullptr) return interrupt(consumer);
  const std::shared_ptr<Consumer> earlier =
      std::exchange(holders_[{id, consumer.holder()->id()}], consumer.weak_from_this()).lock();
  // A router that has restarted uses its consumer numbers again.
  if (earlier && earlier.get() != &consumer && earlier->is_absent()) interrupt(*earlier);
  if (!awaits_claim && !has_messages) return interrupt(consumer);
  leave_queue(consumer, /*interrupted=*/true);
  remove_candidate(consumer);
  peer_of(consumer.peer()).consumers.erase(consumer.number());
  consumer.make_absent(++last_absent_number_);
  peer_of(Consumer::kAbsentPeer).consumers[consumer.number()] = consumer.shared_from_this();
}

std::shared_ptr<Consumer> Subscriptions::find_former(PeerId peer, std::uint64_t number,
                                                     const v1::Subscribe& terms) const {
  if (holders_.empty()) return nullptr;
  const auto found = holders_.find(
      {QueueId{terms.queue_id()},
       terms.has_holder() ? terms.holder().id() : holder_id(awaited_.router_of(peer), number)});
  return found == holders_.end() ? nullptr : found->second.lock();
}

void Subscriptions::reclaim(Consumer& consumer, Consumer* former, const v1::Subscribe& terms) {
  consumer.continue_after(terms.delivered());
  if (terms.has_holder()) {
    holders_[{consumer.queue_id(), terms.holder().id()}] = consumer.weak_from_this();
    awaited_.on_claimed(consumer.queue_id(), terms.holder().id());
  }
  if (terms.has_reclaim()) {
    v1::ConsumerEvent event;
    event.set_consumer(consumer.number());
    *event.mutable_reclaimed() =
        Reclaim(queues_, shards_.at(consumer.shard()), disk_, consumer, terms, clock_.now)
            .run(former);
    output_.consumer_event(consumer.peer(), std::move(event));
    report_revoked(consumer, consumer.cancelled(), v1::REVOKE_REASON_CANCELLED);
    for (const Unacked::Numbered& part : consumer.unacked().find({1, consumer.next_number()}))
      lease(consumer, *queues_.find(part.queue), part.numbers);
  }
  if (former == nullptr) return;
  interrupt(*former);
  // Until the other deliveries are requeued, their groups may still name the new consumer as owner.
  if (!former->tasks().empty())
    add_task(*former, [owner = consumer.shared_from_this()](std::size_t&) { return Step::kDone; });
}

void Subscriptions::store_claims(ShardId shard) {
  for (const PeerId peer : peers_ | std::views::keys | std::ranges::to<std::vector>()) {
    for (const auto& [number, consumer] : consumers_of(peer, shard)) {
      if (consumer->announced_claims() && !consumer->is_absent()) set_aside(*consumer, "");
    }
  }
  const std::uint64_t generation = shards_.at(shard).leader.generation();
  std::vector<std::string> claims;
  for (const auto& [number, consumer] : consumers_of(Consumer::kAbsentPeer, shard)) {
    if (!awaited_.is_reserved(consumer->queue_id(), consumer->holder()->id())) continue;
    v1::StoredClaim claim;
    v1::MovedConsumer saved;
    consumer->save(saved, clock_.now);
    v1::Subscribe& terms = *claim.mutable_terms() = saved.terms();
    terms.set_delivered(saved.delivered());
    *terms.mutable_reclaim() = describe_held(queues_, *consumer, generation);
    *claim.mutable_reservation() = awaited_.describe(consumer->queue_id(), terms.holder().id());
    claim.set_until_ms(clock_.wall_ms + claim.reservation().claim_ms());
    claims.push_back(claim.SerializeAsString());
  }
  if (!claims.empty()) shards_.at(shard).state.store_claims(std::move(claims), generation);
}

void Subscriptions::restore_claims() {
  for (v1::StoredClaim& claim : recovery_.take_claims()) {
    const v1::Subscribe& terms = claim.terms();
    Queue& queue = *queues_.find_queue(QueueId{terms.queue_id()});
    const std::shared_ptr<Consumer> consumer =
        find_for_gets(Consumer::kAbsentPeer, ++last_absent_number_, queue)->shared_from_this();
    consumer->subscribe(queue, terms);
    consumer->stop();
    consumer->set_subscribed_ms(terms.subscribed_ms());
    consumer->set_activated_ms(terms.activated_ms());
    consumer->continue_after(terms.delivered());
    Reclaim(queues_, shards_.of(queue), disk_, *consumer, terms, clock_.now).run(nullptr);
    claim.mutable_reservation()->set_claim_ms(static_cast<std::uint32_t>(std::clamp<std::int64_t>(
        claim.until_ms() - clock_.wall_ms, 1, std::max(claim.reservation().claim_ms(), 1U))));
    awaited_.reserve(consumer->shard(), claim.reservation());
    set_aside(*consumer, "");
  }
}

void Subscriptions::renew_generation(ShardId shard) {
  ShardLeader& leader = shards_.at(shard).leader;
  // The result is as random as the previous generation, and unrelated to the node's next ones.
  constexpr std::uint64_t kMultiplier = 6364136223846793005;
  leader.set_generation(leader.generation() * kMultiplier + 1);
  for (const auto& [peer, state] : peers_) {
    for (const auto& [number, consumer] : consumers_of(peer, shard)) {
      if (!consumer->is_suspended()) report_generation(*consumer);
    }
  }
}

void Subscriptions::report_generation(const Consumer& consumer) {
  if (consumer.unacked().empty()) return;
  const Lane* const lane = queues_.find(consumer.unacked().first_queue());
  if (lane == nullptr) return;
  ShardLeader& leader = shards_.of(*lane).leader;
  leader.log_generation(*lane);
  v1::ConsumerEvent event;
  event.set_consumer(consumer.number());
  event.set_generation(leader.generation());
  output_.consumer_event(consumer.peer(), std::move(event));
}

void Subscriptions::end_absent(const std::function<bool(const Consumer&)>& is_done) {
  if (!peers_.contains(Consumer::kAbsentPeer)) return;
  for (const auto& [number, consumer] : consumers_of(Consumer::kAbsentPeer, std::nullopt)) {
    if (is_done(*consumer)) interrupt(*consumer);
  }
}

void Subscriptions::unlist_holder(const Consumer& consumer) {
  if (consumer.holder() == nullptr) return;
  const auto found = holders_.find({consumer.queue_id(), consumer.holder()->id()});
  if (found != holders_.end() && found->second.lock().get() == &consumer) holders_.erase(found);
}

// ---- Requeueing of unsettled messages

void Subscriptions::add_task(Consumer& consumer, IncrementalTaskQueue::Task work) {
  consumer.tasks().push_back(std::move(work));
  if (!busy_consumers_.try_emplace(&consumer, consumer.shared_from_this()).second) return;
  tasks_.add([this, &consumer](std::size_t& budget) {
    for (auto& works = consumer.tasks(); !works.empty(); works.pop_front()) {
      if (works.front()(budget) == Step::kRetryLater) return Step::kRetryLater;
    }
    const auto kept = busy_consumers_.extract(&consumer);
    after_change(consumer);
    return Step::kDone;
  });
}

std::uint64_t Subscriptions::take(Consumer& consumer, NumberRange numbers, std::size_t& budget,
                                  std::vector<Unacked::Run>& taken) {
  Unacked& unacked = consumer.unacked();
  const Lane* lane = unacked.empty() ? nullptr : queues_.find(unacked.first_queue());
  // `budget` limits the work per loop iteration and normally counts ranges. With message groups it
  // counts messages, because each message is processed separately.
  const bool groups = lane != nullptr && lane->groups;
  Unacked::Limit limit{budget};
  if (groups) limit.messages = budget;
  const std::size_t before = taken.size();
  const std::uint64_t messages = unacked.take(numbers, taken, limit);
  budget -= std::max<std::size_t>(1, groups ? messages : taken.size() - before);
  return messages;
}

void Subscriptions::requeue_unsettled_ranges(Consumer& consumer, std::vector<NumberRange> numbers,
                                             bool timed_out, std::uint64_t last_counted,
                                             std::uint64_t last_sent,
                                             std::optional<v1::Crash> crash) {
  struct Return {
    std::vector<NumberRange> numbers;
    std::size_t next = 0;
    std::uint64_t messages = 0;
    PausedQueues queues{};
    std::optional<CrashVerdict> verdict{};
  };
  const auto all = std::make_shared<Return>(Return{std::move(numbers)});
  // Pause the queue now, because the task below may start later. Otherwise the next single active
  // consumer could receive newer messages ahead of the requeued ones.
  if (!consumer.unacked().empty()) begin_requeue(consumer.unacked().first_queue(), all->queues);
  add_task(consumer, [this, &consumer, all, timed_out, last_counted, last_sent,
                      crash = std::move(crash)](std::size_t& budget) {
    // The consumer's earlier settles have been applied by now.
    if (crash && !all->verdict && !consumer.unacked().empty())
      all->verdict.emplace(queues_, consumer.unacked(), *crash);
    for (; all->next < all->numbers.size(); ++all->next) {
      if (budget == 0) return Step::kRetryLater;
      if (timed_out && all->messages == 0) report_timeout(consumer, all->numbers[all->next]);
      if (consumer.stream() != nullptr) consumer.stream()->has_skipped = true;
      std::vector<Unacked::Run> runs;
      all->messages += take(consumer, all->numbers[all->next], budget, runs);
      for (const Unacked::Run& run : runs) {
        const Lane* const lane = timed_out ? queues_.find(run.queue) : nullptr;
        if (lane == nullptr) continue;
        timeouts_.on_timed_out(*lane, run.sequences(),
                               consumer.ack_timeout(lane->queue_settings().consumer_timeout),
                               clock_.now);
      }
      if (all->numbers[all->next].first <= last_counted) {
        requeue(runs, 0, RequeueCause::kAbandoned, all->queues,
                all->verdict ? &*all->verdict : nullptr);
      } else {
        release(runs, all->queues, /*unseen=*/all->numbers[all->next].first > last_sent);
      }
      if (budget == 0) return Step::kRetryLater;
    }
    if (timed_out && all->messages > 0 && !all->queues.empty())
      log_timeout(consumer, *all->queues.begin(), all->messages);
    end_requeue(all->queues);
    return Step::kDone;
  });
}

void Subscriptions::requeue_all(Consumer& consumer, std::uint64_t last_counted,
                                std::uint64_t last_sent, std::optional<v1::Crash> crash) {
  if (consumer.unacked().empty()) return;
  const std::uint64_t last = consumer.next_number() - 1;
  last_sent = std::min(last_sent, last);
  last_counted = std::min(last_counted, last_sent);
  std::vector<NumberRange> numbers;
  if (last_counted > 0) numbers.push_back({1, last_counted});
  if (last_counted < last_sent) numbers.push_back({last_counted + 1, last_sent});
  if (last_sent < last) numbers.push_back({last_sent + 1, last});
  requeue_unsettled_ranges(consumer, std::move(numbers), false, last_counted, last_sent,
                           std::move(crash));
}

Lane* Subscriptions::begin_requeue(QueueId queue, PausedQueues& queues) {
  Lane* lane = queues_.find(queue);
  if (lane == nullptr) return nullptr;
  Queue& parent = *lane->parent;
  if (queues.insert(parent.messages.id()).second) ++parent.pending_requeues;
  return lane;
}

void Subscriptions::requeue(const std::vector<Unacked::Run>& runs, std::int64_t backoff_ms,
                            RequeueCause cause, PausedQueues& queues, CrashVerdict* verdict) {
  for (const Unacked::Run& run : runs) {
    Lane* lane = begin_requeue(run.queue, queues);
    if (lane == nullptr) continue;
    lane->messages.end_unacked(run.count);
    ShardSettler& settler = shards_.of(*lane).settler;
    if (verdict != nullptr) {
      verdict->requeue(settler, *lane, run.sequences());
    } else {
      settler.requeue(*lane, run.sequences(), backoff_ms, cause);
    }
  }
}

void Subscriptions::release(const std::vector<Unacked::Run>& runs, PausedQueues& queues,
                            bool unseen, std::int64_t delay_ms) {
  for (const Unacked::Run& run : runs) {
    Lane* lane = begin_requeue(run.queue, queues);
    if (lane == nullptr) continue;
    lane->messages.end_unacked(run.count);
    if (unseen) {
      rates_.refund(*lane->parent, run.count);
      lane->parent->restore_turn(*lane);
      lane->messages.expiry().renew_zero_ttl_grace(run.first);
    } else {
      lane->messages.redeliveries().on_released(run.sequences());
    }
    shards_.of(*lane).settler.release(*lane, run.sequences(), delay_ms);
  }
}

void Subscriptions::end_requeue(const PausedQueues& queues) {
  for (const QueueId id : queues) {
    Queue* parent = queues_.find_queue(id);
    if (parent == nullptr) continue;
    --parent->pending_requeues;
    queues_.wake(*parent);
  }
}

}  // namespace segue::node
