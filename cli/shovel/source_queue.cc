#include "cli/shovel/source_queue.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "common/base/checksum.h"
#include "common/names/rabbitmq_names.h"
#include "common/text/number_format.h"

namespace segue::cli {

namespace {

// A queue that has ready messages but delivers none for this long is serving other consumers.
constexpr Duration kStarvedAfter = std::chrono::seconds(10);
// A stream keeps its messages, so only a pause in its deliveries shows that none are left.
constexpr Duration kStreamEndedAfter = std::chrono::seconds(3);
// A quorum queue requeues the deliveries that cross a cancellation, so let them arrive first.
constexpr Duration kQuietBeforeCancel = std::chrono::milliseconds(200);
constexpr Duration kYieldingCountInterval = std::chrono::milliseconds(100);
// Messages without an outcome for this long return to a consumer at the source.
constexpr Duration kLetGoAfter = std::chrono::seconds(3);
// Acknowledgements wait this long for room at the destination. The consumer is then cancelled.
constexpr Duration kMaxAckDelay = std::chrono::seconds(1);
// A shovel that runs once leaves a queue whose destination has had no room for this long.
constexpr Duration kFullAfter = std::chrono::seconds(3);
constexpr const char* kNoRoomProblem = "the length limit at the destination has no room for more";
// After a crash, RabbitMQ accepts connections while a quorum queue still replays its log. The queue
// first counts as empty, then reports its backlog, and then requeues the lost connection's
// deliveries. A consumer that subscribes before that last step receives later messages first.
constexpr int kTicksUntilBacklog = 30;  // after this wait, the queue is assumed to be empty
constexpr int kTicksUntilRequeue = 3;
constexpr const char* kOtherStreamProblem =
    "the stream lacks the last message that was copied from it; if it was declared again, delete "
    "its copy, and run the command again";
constexpr std::uint64_t kNotFoundCode = 404;
// Arguments for count_discarded_after().
constexpr std::int64_t kThisRequeue = 1;  // of the current deliveries
constexpr std::int64_t kNextRequeue = 2;  // after the messages have been delivered once more

/// Returns true if the reply to AmqpLink::probe() leaves it open that the queue is auto-delete.
/// AMQP has no other way to read the flag. Brokers compare it after `durable` and before the
/// arguments.
bool may_be_auto_delete(const std::string& refusal) {
  return refusal.find("inequivalent arg 'durable'") != std::string::npos ||
         refusal.find("inequivalent arg 'auto_delete'") != std::string::npos;
}

}  // namespace

void SourceQueue::set_route(ShovelRoute route) {
  const bool is_new = route.queue != route_.queue;
  if (!is_new) {
    route.pulls = route_.pulls;
    route.offset = route_.offset;
    route.copied_hash = route_.copied_hash;
  }
  const bool starts =
      std::exchange(retired_, false) || route.takes_messages > route_.takes_messages;
  route_ = std::move(route);
  if (is_new) progress_ = {route_.queue};
  if (!starts || state_ != State::kMoving || subscribed_) return;
  // The counts are old, and may hide a consumer.
  destination_.forget_count();
  state_ = State::kOpening;
  count();
}

void SourceQueue::retire() {
  retired_ = true;
  route_.takes_messages = false;
}

bool SourceQueue::is_reusable() const {
  return retired_ && !abandoned_ && !subscribed_ && !awaits_get_ && unacked_.empty() &&
         awaited_counts_ == 0 && (state_ == State::kMoving || state_ == State::kClosed);
}

void SourceQueue::set_link(AmqpLink* link) {
  const bool interrupts_backlog = subscribed_ && !route_.offset && progress_.ready > 0u;
  if (interrupts_backlog) recovery_ticks_ = kTicksUntilBacklog;
  forget_channel();
  link_ = link;
  failed_ = abandoned_ || retired_;
  if (link_ == nullptr || failed_) return;
  progress_.refused = 0;
  state_ = State::kOpening;
  link_->open_channel(channel_);
}

std::uint64_t SourceQueue::count_discarded_after(std::int64_t requeues) const {
  return std::ranges::count_if(refused_, [&](const ShovelOutput::Message& message) {
    const AmqpMessage& content = message.content;
    const std::int64_t count =
        content.redelivered ? content.number(kDeliveryCountHeader).value_or(0) : 0;
    return count > route_.delivery_limit - requeues;
  });
}

void SourceQueue::forget_deliveries() {
  // The refused messages return to the source now. Give up the queue if taking them again and
  // requeuing them once more would make the source discard one.
  if (count_discarded_after(kNextRequeue) > 0) {
    abandoned_ = true;
    progress_.problem += "; a refused message has used up its delivery limit at the source";
  }
  if (!unacked_.empty()) {
    output_.forget(channel_);
    route_.offset = unacked_.begin()->second;
  }
  unacked_.clear();
  confirmed_.clear();
  refused_.clear();
  refused_bytes_ = 0;
  blocked_ = false;
  awaited_bytes_.reset();
}

void SourceQueue::forget_channel() {
  forget_deliveries();
  destination_.forget_count();
  awaited_counts_ = 0;
  subscribed_ = cancelling_ = awaits_get_ = found_empty_ = false;
  backlog_.reset();
  state_ = State::kClosed;
}

void SourceQueue::on_event(AmqpLink::Event& event, TimePoint now) {
  using enum AmqpLink::Event::Type;
  if (event.type == kOpened) {
    count();
  } else if (event.type == kCounted) {
    on_counted(event.number, event.consumers, now);
  } else if (event.type == kDelivered) {
    take(event, now);
  } else if (event.type == kEmpty) {
    awaits_get_ = false;
    found_empty_ = true;
  } else if (event.type == kCancelled) {
    // If the broker has cancelled the consumer, the queue has a new leader or was deleted. The
    // count finds out which, before a new subscription is tried.
    if (!cancelling_) count();
    subscribed_ = cancelling_ = false;
    acked_at_ = now;
  } else if (event.type == kClosed) {
    on_closed(event);
  } else if (event.type == kUnreadable) {
    progress_.problem =
        "a message has malformed or oversized properties; remove it at the source, and run the "
        "command again";
    failed_ = abandoned_ = true;
    forget_channel();
  }
}

void SourceQueue::on_closed(AmqpLink::Event& event) {
  if (state_ == State::kProbing) {
    route_.pulls = may_be_auto_delete(event.reason);
    return set_link(link_);
  }
  const bool has_vanished = event.number == kNotFoundCode && progress_.ready.has_value();
  if (has_vanished && route_.pulls == true && progress_.refused == 0) {
    progress_.ready = 0;  // its last consumer has left, which deletes an auto-delete queue
    progress_.problem.clear();
  } else if (has_vanished || progress_.ready || progress_.problem.empty()) {
    progress_.ready.reset();
    progress_.problem = has_vanished
                            ? "the source queue is down, or was deleted with its remaining messages"
                            : "the source refused: " + event.reason;
  }
  progress_.other_consumers = 0;
  failed_ = true;
  abandoned_ = progress_.refused > 0 && event.number != kNotFoundCode;
  forget_channel();
}

void SourceQueue::count() {
  ++awaited_counts_;
  took_since_count_ = false;
  link_->count(channel_, route_.queue);
}

void SourceQueue::on_counted(std::uint64_t ready, std::uint32_t consumers, TimePoint now) {
  if (state_ == State::kOpening && !route_.pulls) {
    state_ = State::kProbing;
    return link_->probe(channel_, route_.queue);
  }
  --awaited_counts_;
  if (state_ == State::kProbing) {  // the queue was deleted just before, so the probe created one
    route_.pulls = true;
    state_ = State::kOpening;
  }
  // A stream's length does not show how much is left to copy, so count 1 until the copy is idle.
  if (route_.offset && state_ > State::kMoving) {
    ready = progress_.ready.value_or(0);
  } else if (route_.offset) {
    ready = state_ == State::kOpening || now - flowing_at_ < kStreamEndedAfter ? 1 : 0;
  }
  // A quorum queue's count can overtake deliveries, so one count cannot shorten the backlog.
  if (!backlog_ || is_recovering() || (ready == 0 && progress_.ready == 0u)) backlog_ = ready;
  progress_.ready = ready;
  if (ready > 0) recovery_ticks_ = std::min(recovery_ticks_, kTicksUntilRequeue);
  const bool is_counted_itself =
      subscribed_ ||
      (route_.counts_cancelled_consumer && (!unacked_.empty() || now - acked_at_ < kMaxAckDelay));
  const std::uint32_t known = route_.tolerated_consumers.value_or(0) + (is_counted_itself ? 1 : 0);
  progress_.other_consumers = consumers - std::min(consumers, known);
  counted_at_ = now;
  if (ready == 0 && progress_.refused == 0 && !abandoned_) progress_.problem.clear();
  if (ready == 0 && route_.copied_hash && route_.takes_messages)
    progress_.problem = kOtherStreamProblem;
  if (state_ == State::kCounting && awaited_counts_ == 0) state_ = State::kStopped;
  if (state_ != State::kOpening) return;
  state_ = State::kMoving;
  active_at_ = flowing_at_ = had_room_at_ = now;
}

bool SourceQueue::wants_messages() const {
  return state_ == State::kMoving && route_.takes_messages && !is_yielding() && !is_recovering() &&
         !abandoned_;
}

std::uint64_t SourceQueue::room() const {
  if (!wants_messages()) return 0;
  if (!route_.limits) return UINT64_MAX;
  const std::uint64_t allowed = destination_.allowed(*route_.limits);
  return allowed - std::min(allowed, progress_.moved);
}

void SourceQueue::update_subscription(TimePoint now) {
  // A count that is under way must see the subscription that on_counted() assumes.
  if (route_.pulls != false || cancelling_ || awaited_counts_ > 0) return;
  if (subscribed_) {
    const Duration quiet = route_.delivery_limit <= 1 ? kMaxAckDelay : kQuietBeforeCancel;
    const bool is_quiet = unacked_.size() >= slots_ || now - acked_at_ >= quiet;
    cancelling_ = wants_messages() ? now - had_room_at_ >= kMaxAckDelay : is_quiet;
    if (cancelling_) link_->cancel(channel_, route_.consumer_tag);
    return;
  }
  slots_ = std::min<std::uint64_t>(route_.window, room());
  // A small prefetch limit would stay, and slow down a consumer that has only paused.
  const bool is_too_small = route_.limits && route_.limits->follows && slots_ < route_.window;
  if (slots_ <= unacked_.size() || is_too_small) return;
  subscribed_ = true;
  had_room_at_ = acked_at_ = now;
  link_->consume(channel_, route_.queue, route_.consumer_tag,
                 static_cast<std::uint16_t>(slots_ - unacked_.size()), route_.offset,
                 route_.stores_position);
}

void SourceQueue::take(AmqpLink::Event& delivery, TimePoint now) {
  awaits_get_ = false;
  took_since_count_ = true;
  if (route_.offset && abandoned_) return;
  active_at_ = flowing_at_ = now;
  std::optional<std::int64_t> offset;
  if (route_.offset) {
    offset = delivery.message.number(kStreamOffset).value_or(*route_.offset);
    // A later offset means that retention has removed the message that was copied last.
    if (const auto hash = std::exchange(route_.copied_hash, {}); hash && offset <= route_.offset) {
      abandoned_ = offset < route_.offset || xxh3_64(delivery.message.body) != *hash;
      progress_.problem = abandoned_ ? kOtherStreamProblem : "";
      ++*route_.offset;
      return link_->ack(channel_, delivery.number, /*multiple=*/false);
    }
    route_.offset = std::min<std::int64_t>(*offset, INT64_MAX - 1) + 1;
  } else if (backlog_ > 0u) {
    --*backlog_;
  }
  if (!route_.skipped_origin.empty() && delivery.message.origin() == route_.skipped_origin)
    return link_->ack(channel_, delivery.number, /*multiple=*/false);
  if (delivery.message.lacks_body)
    progress_.problem = "a message is larger than " + human_bytes(AmqpLink::kMaxBodyBytes);
  // A private exchange of an earlier move does not exist at the destination.
  delivery.message.exchange = original_exchange(delivery.message.exchange);
  unacked_.emplace_hint(unacked_.end(), delivery.number, offset);
  forward({channel_, delivery.number, &route_.target, std::move(delivery.message)});
}

void SourceQueue::forward(ShovelOutput::Message message) {
  if (blocked_ || message.content.lacks_body) return keep_refused(std::move(message));
  const std::uint64_t bytes = message.content.body.size();
  if (route_.limits && bytes > route_.limits->bytes)
    return on_outcome(std::move(message), ShovelOutput::Outcome::kRefused, kNoRoomProblem);
  if (route_.limits && !destination_.fits(*route_.limits, bytes)) {
    if (!route_.limits->follows) progress_.problem = kNoRoomProblem;
    blocked_ = true;
    awaited_bytes_ = bytes;
    return keep_refused(std::move(message));
  }
  destination_.add(bytes);
  output_.add(std::move(message));
}

void SourceQueue::retry_all() {
  // Rejected messages wait for the outcomes of all others, which keeps them in order.
  if (blocked_ && in_flight() > 0) return;
  std::ranges::sort(refused_, {}, &ShovelOutput::Message::tag);
  refused_bytes_ = 0;
  blocked_ = false;
  awaited_bytes_.reset();
  for (ShovelOutput::Message& message : std::exchange(refused_, {})) forward(std::move(message));
}

void SourceQueue::keep_refused(ShovelOutput::Message message) {
  refused_bytes_ += message.content.bytes();
  if (!std::exchange(message.retried, true)) ++progress_.refused;
  refused_.push_back(std::move(message));
}

void SourceQueue::on_outcome(ShovelOutput::Message message, ShovelOutput::Outcome outcome,
                             const std::string& reason) {
  if (outcome != ShovelOutput::Outcome::kConfirmed) {
    progress_.problem = reason;
    blocked_ |= outcome == ShovelOutput::Outcome::kRejected;
    return keep_refused(std::move(message));
  }
  confirmed_.push_back(message.tag);
  if (message.retried) --progress_.refused;
  retry_succeeded_ |= message.retried;
  if (progress_.refused == 0) progress_.problem.clear();
}

void SourceQueue::acknowledge(TimePoint now) {
  // Each acknowledgement lets the source deliver another message to the subscription.
  const auto may_ack = [&] { return !subscribed_ || route_.offset || room() > slots_; };
  std::uint64_t through = 0;
  for (; !confirmed_.empty() && may_ack(); confirmed_.pop_front()) {
    const std::uint64_t tag = confirmed_.front();
    if (unacked_.erase(tag) == 0) continue;  // the source has used the tag twice
    if (unacked_.empty() || tag < unacked_.begin()->first) {
      through = tag;
    } else {
      link_->ack(channel_, tag, /*multiple=*/false);
    }
    ++progress_.moved;
    acked_at_ = now;
    if (subscribed_) had_room_at_ = now;
  }
  if (through != 0) link_->ack(channel_, through, /*multiple=*/true);
  if (subscribed_ ? confirmed_.empty() && room() >= slots_ : room() > unacked_.size())
    had_room_at_ = now;
}

void SourceQueue::flush(TimePoint now) {
  acknowledge(now);
  // While no messages flow, count the destination only when the source is counted too.
  const bool needs_count =
      !subscribed_ || !confirmed_.empty() || awaited_bytes_ || awaited_counts_ > 0;
  if (route_.limits && (wants_messages() || awaited_bytes_) && needs_count) {
    const bool is_waiting =
        !confirmed_.empty() || ((!subscribed_ || awaited_bytes_) && now - acked_at_ < kMaxAckDelay);
    destination_.count(*route_.target.routing_key, progress_.moved + confirmed_.size(), in_flight(),
                       is_waiting, now);
    if (awaited_bytes_ && destination_.fits(*route_.limits, *awaited_bytes_)) retry_all();
  }
  update_subscription(now);
  if (route_.pulls == true) pull();
  // Take over soon after the last consumer has left, because messages expire meanwhile.
  if (state_ == State::kMoving && route_.takes_messages && is_yielding() && awaited_counts_ == 0 &&
      now - counted_at_ >= std::max(kYieldingCountInterval, idle_interval_))
    count();
  if (subscribed_ || awaits_get_) return;
  const bool has_outcomes = unacked_.size() == refused_.size();
  const bool is_stalled = route_.delivery_limit > 1 && now - acked_at_ >= kLetGoAfter;
  if (state_ == State::kSettling) {
    // After a refused message, each acknowledgement is sent singly. A quorum queue takes time to
    // apply them, and forgets the rest when the connection closes.
    if (!has_outcomes || (!refused_.empty() && now - acked_at_ < kMaxAckDelay)) return;
    if (const std::uint64_t lost = count_discarded_after(kThisRequeue); lost > 0) {
      abandoned_ = true;  // which keeps the last count from clearing the problem
      progress_.refused -= lost;
      progress_.problem +=
          "; the source discards " + counted(lost, "message") + " at its delivery limit";
    }
    state_ = State::kCounting;
    count();
  } else if (is_yielding() && !unacked_.empty() && (has_outcomes || is_stalled) &&
             count_discarded_after(kThisRequeue) == 0) {
    // The consumer that has returned to the source can process what the destination does not take.
    link_->requeue_all(channel_);
    progress_.refused = 0;
    forget_deliveries();
  }
}

void SourceQueue::pull() {
  if (awaits_get_ || found_empty_ ||
      unacked_.size() >= std::min<std::uint64_t>(route_.window, room()))
    return;
  awaits_get_ = true;
  link_->get(channel_, route_.queue);
}

void SourceQueue::on_tick(TimePoint now, bool retries, Duration idle_interval) {
  if (failed_ && retries) return set_link(link_);
  if (state_ != State::kMoving) return;
  if (is_recovering()) --recovery_ticks_;
  idle_interval_ = idle_interval;
  const bool is_busy =
      took_since_count_ || progress_.ready > 0u || backlog_ > 0u || is_recovering();
  const bool is_watched = route_.takes_messages || !unacked_.empty();
  if (awaited_counts_ == 0 && is_watched && (is_busy || now - counted_at_ >= idle_interval))
    count();
  found_empty_ = false;
  if (!unacked_.empty()) flowing_at_ = now;
  if (!unacked_.empty() || progress_.ready == 0u || !wants_messages() ||
      (!subscribed_ && route_.pulls == false) || room() == 0)
    active_at_ = now;
  if (now - active_at_ >= kStarvedAfter) {
    progress_.problem =
        "the source delivers only to other consumers, such as a single active consumer";
    backlog_ = 0;
  }
  if (route_.limits && wants_messages() && progress_.ready > 0u && destination_.has_answered() &&
      now - had_room_at_ >= kFullAfter && refused_.empty()) {
    const std::string& refusal = destination_.refusal();
    if (!retries || !refusal.empty())
      progress_.problem = refusal.empty() ? kNoRoomProblem : "the destination refused: " + refusal;
    is_full_ = true;
  }
  if (!retries || refused_.empty()) return;
  if (blocked_ || std::exchange(retry_succeeded_, false)) return retry_all();
  // A refusal delays the other queues, so try the messages in turn until one is accepted.
  ShovelOutput::Message oldest = std::move(refused_.front());
  refused_.erase(refused_.begin());
  refused_bytes_ -= oldest.content.bytes();
  forward(std::move(oldest));
}

void SourceQueue::free_refused() {
  if (blocked_) return;
  for (ShovelOutput::Message& message : refused_) {
    refused_bytes_ -= message.content.body.size();
    std::string().swap(message.content.body);
    message.content.lacks_body = true;
  }
}

void SourceQueue::stop() {
  if (state_ == State::kOpening || is_reusable()) state_ = State::kStopped;
  if (state_ == State::kMoving) state_ = State::kSettling;
}

bool SourceQueue::is_drained() const {
  const bool is_stuck = blocked_ || is_full_ || refused_.size() >= route_.window;
  const bool is_finished = backlog_ == 0u || is_yielding() || (backlog_ && !route_.takes_messages);
  return failed_ || is_stuck || (!is_recovering() && is_finished);
}

}  // namespace segue::cli
