#include "router/delivery/delivery_flow.h"

#include <algorithm>
#include <chrono>

#include "common/catalog/partitions.h"
#include "common/messages/claim_ticket.h"

namespace segue::router {

namespace {

constexpr Duration kReviewInterval = std::chrono::milliseconds(2);
constexpr std::uint64_t kMinPartitionWindowBytes = 64 << 10;
/// Trials idle a worker that has several threads, waits for a batch, or holds scheduled tasks. They
/// therefore end after the first time, and the consumer then has none for the second.
constexpr Duration kMaxTrialsTime = std::chrono::seconds(3);
constexpr Duration kPauseAfterLongTrials = std::chrono::seconds(30);

bool is_up(const Subscription& subscription) {
  return subscription.route->node != nullptr && subscription.route->node->up;
}

}  // namespace

// ---- subscribing

void DeliveryFlow::start(Consumer& consumer, const v1::QueueDefinition& queue,
                         const v1::Claim& claim) {
  if (is_partitioned(queue)) {
    add_partitions(consumer, queue, !claim.running().empty());
  } else if (const auto found = shared_.find({consumer.session, consumer.channel});
             found != shared_.end() && found->second.has_limit()) {
    join_channel(consumer);
  }
  add_claimed(consumer, claim);
  serve(consumer);
  for (Subscription& subscription : consumer.subscriptions) {
    if (subscription.state == Subscription::State::kWaiting && is_up(subscription))
      subscribe(subscription);
  }
}

void DeliveryFlow::add_claimed(Consumer& consumer, const v1::Claim& claim) {
  if (claim.running().empty() && claim.acked().empty()) return;
  std::map<QueueId, Subscription*> sources;
  for (Subscription& subscription : consumer.subscriptions)
    sources[subscription.queue] = &subscription;
  for (const v1::Tickets& tickets : claim.running()) {
    // The deliveries of a deleted queue or partition need tags too. No node accepts the ticket 0.
    const auto source = sources.find(QueueId(tickets.source()));
    Subscription& subscription = source != sources.end() ? *source->second : consumer.first();
    for (std::uint32_t i = 0; i < tickets.count(); ++i)
      subscription.terms.mutable_holder()->add_tickets(source != sources.end() ? tickets.first() + i
                                                                               : 0);
    const NumberRange numbers{subscription.delivered + 1, subscription.delivered + tickets.count()};
    subscription.delivered = numbers.last;
    subscription.hold = Subscription::Hold::kLost;
    if (consumer.tags) consumer.tags->add(subscription.id, numbers, /*needs_ack=*/true);
    consumer.metadata_bytes += sizeof(std::uint64_t) * tickets.count();
  }
  for (const v1::Tickets& tickets : claim.acked()) {
    const auto source = sources.find(QueueId(tickets.source()));
    if (source == sources.end()) continue;
    source->second->acked_tickets.push_back(
        {tickets.first(), tickets.first() + tickets.count() - 1});
    source->second->hold = Subscription::Hold::kLost;
  }
  for (Subscription& subscription : consumer.subscriptions) {
    if (subscription.delivered == 0) continue;
    subscription.held.add_claimed(subscription.delivered);
    on_lost(subscription, {});
  }
}

void DeliveryFlow::subscribe(Subscription& subscription) {
  const Consumer* const consumer = subscription.consumer;
  v1::ConsumerCommand command;
  command.set_consumer(subscription.id.value);
  v1::Subscribe& terms = *command.mutable_subscribe() = subscription.terms;
  terms.set_delivered(subscription.delivered);
  if (subscription.hold == Subscription::Hold::kLost) {
    subscription.hold = Subscription::Hold::kReported;
    *terms.mutable_reclaim() = subscription.held.report(subscription.settled);
    write_ranges(subscription.acked_tickets, terms.mutable_reclaim()->mutable_acked_tickets());
  }
  const bool receives = consumer != nullptr && !consumer->is_cancelled;
  if (!receives) {
    terms.set_receiver(consumer == nullptr ? v1::Subscribe::RECEIVER_GETS
                                           : v1::Subscribe::RECEIVER_CANCELLED);
  } else if (const Session* const session = sessions_.find(consumer->session)) {
    memory_.expect_deliveries(*subscription.route->node, session->identity().vhost);
  }
  routes_.send(*subscription.route, std::move(command),
               catalog_.required_index_for(subscription.queue));
  if (subscription.state == Subscription::State::kWaiting)
    subscription.state = Subscription::State::kSubscribed;
  // A node gives each new subscription one turn, even a paused one. SetPrefetch takes that back.
  if (receives && subscription.terms.paused() && consumer->shared == nullptr)
    send_limits(subscription);
}

void DeliveryFlow::map_tags(Consumer& consumer) {
  if (consumer.tags) return;
  const Subscription& only = consumer.first();
  RangeSet unsettled;
  if (!only.terms.no_ack() && only.delivered > 0) unsettled.add({1, only.delivered});
  for (const RangeSet* settled : {&only.settled, &only.postponed_numbers}) {
    for (const auto& [first, last] : settled->ranges()) unsettled.remove({first, last});
  }
  consumer.tags = std::make_unique<TagMap>(only.id, only.delivered, unsettled);
}

void DeliveryFlow::join_channel(Consumer& consumer) {
  const Subscription& first = consumer.first();
  // Neither of these can take back a delivery.
  if (consumer.shared != nullptr || first.terms.no_ack() || first.terms.has_stream()) return;
  map_tags(consumer);
  Output& output = *this;
  consumer.shared =
      &shared_.try_emplace({consumer.session, consumer.channel}, output, time_).first->second;
  consumer.shared->set_consumer(first.id, consumer.prefetch_count, first.terms.paused());
  // An ordinary queue may use free room at once. The original queue of a partitioned queue is empty
  // unless it is listed as a partition.
  const v1::QueueDefinition* const queue = catalog_.state().find_queue(first.queue);
  const bool awaits_turn = queue != nullptr && is_partitioned(*queue)
                               ? find_partition(*queue, first.queue.value) != nullptr
                               : !consumer.shared->has_room();
  consumer.shared->add_source(first.id, first.id, consumer.unsettled(),
                              is_up(first) && awaits_turn);
}

void DeliveryFlow::add_partitions(Consumer& consumer, const v1::QueueDefinition& queue,
                                  bool has_claimed) {
  v1::Subscribe& original = consumer.first().terms;
  const std::uint32_t count = partition_count(queue);
  if (consumer.subscriptions.size() == 1)
    original.set_prefetch_bytes((original.prefetch_bytes() + count - 1) / count);
  v1::Subscribe terms = original;
  if (terms.has_holder()) terms.mutable_holder()->clear_tickets();
  terms.set_follows_resize(terms.subscribed_ms() > 0);
  // Each partition has its own shard, and learns that shard's id with its first answer.
  if (terms.has_transient_id()) terms.set_transient_id(0);
  const std::uint64_t window = terms.window_bytes();
  terms.set_window_bytes(std::max(window / count, std::min(window, kMinPartitionWindowBytes)));
  const bool is_new = consumer.consume_request && !consumer.tags;
  map_tags(consumer);
  join_channel(consumer);
  if (is_new && consumer.shared != nullptr && !consumer.takes_bursts && !has_claimed)
    consumer.shared->start_in_order(consumer.id());
  const int size = queue.partitions_size();
  const int start = next_partitions_[QueueId(queue.id())];
  for (int i = 0; i < size; ++i) {
    const v1::Partition& partition = queue.partitions(size - 1 - (start + i) % size);
    const QueueId id(partition.id());
    if (is_new && i == 0) pass_first_turn(consumer, id);
    if (std::ranges::count(consumer.subscriptions, id, &Subscription::queue) > 0) continue;
    const ShardRoute& route = routes_.of(ShardId(static_cast<std::uint16_t>(partition.shard())));
    const Subscription& added =
        consumers_.add_subscription(consumer, ConsumerId(next_id_++), id, route, terms);
    if (consumer.shared != nullptr)
      consumer.shared->add_source(consumer.id(), added.id, 0, is_up(added));
  }
}

void DeliveryFlow::pass_first_turn(Consumer& consumer, QueueId first) {
  consumer.first_turn = first;
  const v1::QueueDefinition* const queue = catalog_.state().find_queue(consumer.queue());
  if (queue == nullptr) return;
  const auto& partitions = queue->partitions();
  const auto found = std::ranges::find(partitions, first.value, &v1::Partition::id);
  next_partitions_[consumer.queue()] = static_cast<int>(partitions.end() - found);
}

void DeliveryFlow::on_lost(Subscription& subscription, const RangeSet& numbers) {
  Consumer& consumer = *subscription.consumer;
  if (consumer.tags) consumer.tags->on_lost(subscription.id, numbers);
  count_held(subscription);
  consumers_.recount(consumer);
  if (consumer.shared == nullptr) return;
  consumer.shared->on_lost(subscription.id, consumer.tags->unsettled(subscription.id));
  review_soon({consumer.session, consumer.channel});
}

void DeliveryFlow::forget(const Subscription& subscription) {
  const Consumer& consumer = *subscription.consumer;
  RangeSet all;
  if (consumer.unsettled() > 0 && subscription.delivered > 0) all.add({1, subscription.delivered});
  if (consumer.tags) consumer.tags->on_lost(subscription.id, all);
  if (consumer.shared == nullptr) return;
  consumer.shared->remove_source(subscription.id);
  review_soon({consumer.session, consumer.channel});
}

void DeliveryFlow::end_session(SessionId session) {
  shared_.erase(shared_.lower_bound({session, 0}), shared_.upper_bound({session, UINT32_MAX}));
}

// ---- limits

void DeliveryFlow::set_limits(Consumer& consumer, std::uint32_t count, std::uint64_t bytes,
                              bool paused) {
  const v1::QueueDefinition* const queue = catalog_.state().find_queue(consumer.queue());
  const std::uint32_t partitions = queue == nullptr ? 1 : partition_count(*queue);
  consumer.prefetch_count = count;
  if (consumer.shared != nullptr) consumer.shared->set_consumer(consumer.id(), count, paused);
  serve(consumer);
  for (Subscription& subscription : consumer.subscriptions) {
    subscription.terms.set_prefetch_bytes(bytes / partitions + (bytes % partitions == 0 ? 0 : 1));
    if (consumer.shared == nullptr) {
      subscription.terms.set_prefetch_count(count);
      subscription.terms.set_paused(paused);
    }
    send_limits(subscription);
  }
}

void DeliveryFlow::share_limit(SessionId session, std::uint32_t channel, std::uint32_t count) {
  Output& output = *this;
  SharedPrefetch& shared = shared_.try_emplace({session, channel}, output, time_).first->second;
  const bool had_limit = shared.has_limit();
  shared.set_limit(count);
  if (!had_limit && count > 0) {
    for (auto& [number, consumer] : consumers_.of(session).by_number) {
      if (consumer.channel == channel && !consumer.is_cancelled) join_channel(consumer);
    }
  }
  shared.serve();
  review_soon({session, channel});
}

void DeliveryFlow::stop(Consumer& consumer) {
  if (consumer.shared == nullptr) return;
  consumer.shared->set_consumer(consumer.id(), consumer.prefetch_count, /*paused=*/true);
  // The channel's other consumers are often cancelled next, so they do not get the room at once.
  review_soon({consumer.session, consumer.channel});
}

void DeliveryFlow::set_window(ConsumerId source, std::uint64_t window) {
  Subscription& subscription = *consumers_.find(source);
  subscription.terms.set_may_return_unsent(true);
  subscription.terms.set_paused(window == 0);
  subscription.terms.set_prefetch_count(window > UINT32_MAX ? 0
                                                            : static_cast<std::uint32_t>(window));
  send_limits(subscription);
}

void DeliveryFlow::send_limits(const Subscription& subscription) {
  if (subscription.state != Subscription::State::kSubscribed) return;
  v1::ConsumerCommand command;
  command.set_consumer(subscription.id.value);
  v1::SetPrefetch& limits = *command.mutable_set_prefetch();
  limits.set_prefetch_count(subscription.terms.prefetch_count());
  limits.set_prefetch_bytes(subscription.terms.prefetch_bytes());
  limits.set_paused(subscription.terms.paused());
  limits.set_may_return_unsent(subscription.terms.may_return_unsent());
  routes_.send(*subscription.route, std::move(command));
}

// ---- suspects of a crash

void DeliveryFlow::begin_trials(Consumer& consumer) {
  if (consumer.trials_end_at || consumer.is_cancelled || time_.now < consumer.next_trials_at)
    return;
  join_channel(consumer);
  if (consumer.shared == nullptr) return;
  consumer.trials_end_at = time_.now + kMaxTrialsTime;
  consumer.shared->set_one_at_a_time(consumer.id(), true);
}

void DeliveryFlow::review_trials(Consumer& consumer) {
  if (!consumer.trials_end_at) return;
  const auto has_trials = [](const Subscription& one) {
    return one.expects_trial || !one.suspects.empty();
  };
  if (time_.now >= *consumer.trials_end_at) {
    consumer.next_trials_at = time_.now + kPauseAfterLongTrials;
  } else if (std::ranges::any_of(consumer.subscriptions, has_trials)) {
    return;
  }
  consumer.trials_end_at.reset();
  consumer.shared->set_one_at_a_time(consumer.id(), false);
  serve(consumer);
}

// ---- deliveries

void DeliveryFlow::deliver(Subscription& subscription, v1::NodeDelivery& delivery,
                           SharedBytes bodies, Reservation memory) {
  Consumer& consumer = *subscription.consumer;
  for (const v1::Range& numbers : delivery.suspects()) {
    if (numbers.first() <= numbers.last() && numbers.last() < UINT64_MAX)
      subscription.suspects.add({numbers.first(), numbers.last()});
  }
  subscription.expects_trial = delivery.needs_trial() && delivery.has_backlog();
  if (delivery.needs_trial()) begin_trials(consumer);
  subscription.delivered += delivery.count();
  subscription.held.add(delivery, subscription.settled, time_.now);
  count_held(subscription);
  const std::uint64_t bytes = memory.bytes();
  // A node sends a large message alone, so that its receivers can share the body.
  if (delivery.count() == 1 && bodies.size() >= kMinSharedBytes && bytes >= bodies.size())
    bodies = memory_.bodies().add(bodies, subscription.id.value, memory.split(bodies.size()));
  if (bytes > 0) subscription.unsent.push_back({subscription.delivered, bytes, std::move(memory)});
  const std::uint64_t first_tag = delivery.first_number();
  SharedPrefetch::Batch batch{subscription.id, first_tag, delivery.count(),
                              std::move(*delivery.mutable_batch()), std::move(bodies)};
  if (!consumer.tags) return write(subscription, first_tag, batch);
  if (consumer.shared == nullptr) return write(batch);
  consumer.shared->on_delivery(std::move(batch), delivery.has_backlog());
  review_trials(consumer);
  serve(consumer);
}

void DeliveryFlow::trim_idle(Subscription& subscription) {
  if (subscription.hold == Subscription::Hold::kConfirmed &&
      subscription.held.trim_idle(subscription.settled, time_.now))
    count_held(subscription);
}

void DeliveryFlow::count_held(Subscription& subscription) {
  const std::size_t bytes = subscription.held.bytes();
  if (bytes == subscription.counted_held_bytes) return;
  subscription.consumer->held_bytes +=
      bytes - std::exchange(subscription.counted_held_bytes, bytes);
  consumers_.recount(*subscription.consumer);
}

void DeliveryFlow::release_forwarded(Subscription& subscription) {
  const Session* const session = sessions_.find(subscription.consumer->session);
  if (session == nullptr || !session->output().is_idle() || !subscription.route->usable()) return;
  subscription.unsent.clear();
  v1::ConsumerCommand command;
  command.set_consumer(subscription.id.value);
  command.set_forwarded(subscription.delivered);
  routes_.send(*subscription.route, std::move(command));
}

void DeliveryFlow::write(SharedPrefetch::Batch& batch) {
  Subscription& subscription = *consumers_.find(batch.source);
  Consumer& consumer = *subscription.consumer;
  const std::uint64_t first_tag =
      consumer.tags->add(batch.source, {batch.first_tag, batch.first_tag + batch.count - 1},
                         !subscription.terms.no_ack());
  consumers_.recount(consumer);
  // If the partitions that had the first turns were empty, this one has used up its own turn.
  if (first_tag == 1 && consumer.first_turn && consumer.first_turn != subscription.queue)
    pass_first_turn(consumer, subscription.queue);
  write(subscription, first_tag, batch);
}

void DeliveryFlow::write(Subscription& subscription, std::uint64_t first_tag,
                         SharedPrefetch::Batch& batch) {
  const Consumer& consumer = *subscription.consumer;
  v1::RawDeliver& deliver = *deliver_frame_.mutable_deliver();
  deliver.set_consumer(consumer.number);
  deliver.set_first_tag(first_tag);
  const bool has_tickets = subscription.terms.has_holder();
  deliver.set_source(has_tickets ? subscription.queue.value : 0);
  deliver.set_first_ticket(
      has_tickets ? ticket_base(subscription.terms.holder().attempt()) + batch.first_tag : 0);
  deliver.set_batch(std::move(batch.messages));
  if (Session* session = sessions_.find(consumer.session))
    session->deliver(deliver_frame_, batch.bodies, batch.count);
  revocations_.on_written(subscription);
}

void DeliveryFlow::release(const SharedPrefetch::Batch& batch) {
  Subscription& subscription = *consumers_.find(batch.source);
  const NumberRange numbers{batch.first_tag, batch.first_tag + batch.count - 1};
  subscription.held.forget(numbers);
  subscription.expects_trial |= subscription.suspects.remove(numbers) > 0;
  subscription.add_settled(numbers);
  v1::PeerSettle settle;
  settle.set_consumer(subscription.id.value);
  v1::SettledTags& tags = *settle.add_settled();
  tags.mutable_tags()->set_first(numbers.first);
  tags.mutable_tags()->set_last(numbers.last);
  tags.set_outcome(v1::OUTCOME_RELEASE);
  tags.set_unseen(true);
  routes_.send(*subscription.route, std::move(settle));
}

void DeliveryFlow::on_settled(Consumer& consumer, const TagMap::Settled& settled) {
  if (consumer.shared == nullptr) return;
  for (const auto& [id, part] : settled.parts) consumer.shared->on_settled(id, part.ended);
  serve(consumer);
}

// ---- barriers and reviews

// A status request serves as the barrier: its reply arrives after all earlier deliveries.
void DeliveryFlow::after_deliveries(const Subscription& subscription,
                                    std::function<void(const v1::QueueReply&)> done) {
  v1::QueueRequest request;
  request.set_queue_id(subscription.queue.value);
  request.mutable_status();
  NodeRequests::Options options;
  options.no_timeout = true;
  requests_.send(
      *subscription.route, std::move(request), {}, options,
      [done = std::move(done)](v1::QueueReply& reply, const SharedBytes&) { done(reply); });
}

void DeliveryFlow::send_barrier(ConsumerId source) {
  // The request can fail at once, while the SharedPrefetch must not be called.
  after_deliveries(*consumers_.find(source), [this, source](const v1::QueueReply&) {
    answered_.push_back(source);
    timer_ = time_.now;
  });
}

void DeliveryFlow::serve(const Consumer& consumer) {
  if (consumer.shared == nullptr) return;
  consumer.shared->serve();
  if (consumer.shared->needs_review()) review_soon({consumer.session, consumer.channel});
}

void DeliveryFlow::review_soon(const Channel& channel) {
  reviews_.insert(channel);
  timer_ = std::min(timer_, time_.now + kReviewInterval);
}

void DeliveryFlow::run_timers() {
  if (time_.now < timer_) return;
  timer_ = TimePoint::max();
  for (const ConsumerId id : std::exchange(answered_, {})) {
    const Subscription* const subscription = consumers_.find(id);
    if (subscription == nullptr) continue;
    const Consumer& consumer = *subscription->consumer;
    consumer.shared->on_barrier(id);
    reviews_.emplace(consumer.session, consumer.channel);
  }
  for (const Channel& channel : std::exchange(reviews_, {})) {
    const auto found = shared_.find(channel);
    if (found == shared_.end()) continue;
    found->second.review();
    if (found->second.needs_review()) review_soon(channel);
    if (!found->second.has_limit() && found->second.empty()) shared_.erase(found);
  }
}

}  // namespace segue::router
