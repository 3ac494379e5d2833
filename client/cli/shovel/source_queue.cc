#include "client/cli/shovel/source_queue.h"

#include <algorithm>
#include <utility>

namespace segue::cli {

namespace {

// A queue that has ready messages but delivers none for this long is serving other consumers.
constexpr Duration kStarvedAfter = std::chrono::seconds(10);
// A stream keeps its messages, so only a pause in its deliveries shows that none are left.
constexpr Duration kStreamEndedAfter = std::chrono::seconds(3);
// Thousands of empty queues would otherwise keep the source busy.
constexpr Duration kIdleCountInterval = std::chrono::seconds(10);
// After a crash, RabbitMQ accepts connections while a quorum queue still replays its log. The queue
// first counts as empty, then reports its backlog, and then requeues the lost connection's
// deliveries. A consumer that subscribes before that last step receives later messages first.
constexpr int kTicksUntilBacklog = 30;  // after this wait, the queue is assumed to be empty
constexpr int kTicksUntilRequeue = 3;
constexpr std::uint64_t kNotFoundCode = 404;

/// Returns true if the reply to AmqpLink::probe() leaves it open that the queue is auto-delete.
/// AMQP has no other way to read the flag. Brokers compare it after `durable` and before the
/// arguments.
bool may_be_auto_delete(const std::string& refusal) {
  return refusal.find("inequivalent arg 'durable'") != std::string::npos ||
         refusal.find("inequivalent arg 'auto_delete'") != std::string::npos;
}

}  // namespace

void SourceQueue::set_link(AmqpLink* link) {
  const bool interrupts_backlog = subscribed_ && !route_.offset && progress_.ready > 0u;
  if (interrupts_backlog) recovery_ticks_ = kTicksUntilBacklog;
  forget_deliveries();
  link_ = link;
  if (link_ == nullptr || abandoned_) return;
  progress_.refused = 0;
  failed_ = false;
  state_ = State::kOpening;
  link_->open_channel(channel_);
}

void SourceQueue::forget_deliveries() {
  if (!unacked_.empty()) {
    output_.forget(channel_);
    route_.offset = unacked_.begin()->second;
  }
  unacked_.clear();
  refused_.clear();
  refused_bytes_ = ack_through_ = 0;
  awaited_counts_ = 0;
  subscribed_ = cancelling_ = awaits_get_ = found_empty_ = blocked_ = false;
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
    // If the broker has cancelled the consumer, the queue has a new leader or was deleted.
    subscribed_ = cancelling_ = false;
  } else if (event.type == kClosed) {
    on_closed(event);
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
  abandoned_ = progress_.refused > 0;
  forget_deliveries();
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
  if (route_.offset && state_ == State::kMoving) {
    ready = now - flowing_at_ >= kStreamEndedAfter
                ? 0
                : std::max<std::uint64_t>(ready - std::min(ready, progress_.moved), 1);
  } else if (route_.offset) {
    ready =
        state_ == State::kOpening ? std::max<std::uint64_t>(ready, 1) : progress_.ready.value_or(0);
  }
  // A quorum queue's count can overtake deliveries, so one count cannot shorten the backlog.
  if (!backlog_ || is_recovering() || (ready == 0 && progress_.ready == 0u)) backlog_ = ready;
  progress_.ready = ready;
  if (ready > 0) recovery_ticks_ = std::min(recovery_ticks_, kTicksUntilRequeue);
  const std::uint32_t others = consumers - (subscribed_ && consumers > 0 ? 1 : 0);
  // A quorum queue can still count a consumer that has just been cancelled.
  progress_.other_consumers =
      state_ > State::kMoving ? std::min(progress_.other_consumers, others) : others;
  counted_at_ = now;
  if (ready == 0 && progress_.refused == 0) progress_.problem.clear();
  if (state_ == State::kCounting && awaited_counts_ == 0) state_ = State::kStopped;
  if (state_ != State::kOpening) return;
  state_ = State::kMoving;
  active_at_ = flowing_at_ = now;
}

void SourceQueue::update_subscription() {
  const bool wanted =
      state_ == State::kMoving && route_.pulls == false && !is_yielding() && !is_recovering();
  // A count that is under way must see the subscription that on_counted() assumes.
  if (wanted == subscribed_ || cancelling_ || awaited_counts_ > 0) return;
  wanted ? link_->consume(channel_, route_.queue, window_, route_.offset) : link_->cancel(channel_);
  (wanted ? subscribed_ : cancelling_) = true;
}

void SourceQueue::take(AmqpLink::Event& delivery, TimePoint now) {
  awaits_get_ = false;
  took_since_count_ = true;
  active_at_ = flowing_at_ = now;
  std::optional<std::int64_t> offset;
  if (route_.offset) {
    offset = delivery.message.stream_offset().value_or(*route_.offset);
    route_.offset = *offset + 1;
  } else if (backlog_ > 0u) {
    --*backlog_;
  }
  unacked_.emplace_hint(unacked_.end(), delivery.number, offset);
  ShovelOutput::Message message{channel_, delivery.number, &route_.target,
                                std::move(delivery.message)};
  blocked_ ? hold(std::move(message)) : output_.add(std::move(message));
}

void SourceQueue::hold(ShovelOutput::Message message) {
  refused_bytes_ += message.content.bytes();
  if (!std::exchange(message.retried, true)) ++progress_.refused;
  refused_.push_back(std::move(message));
}

void SourceQueue::on_outcome(ShovelOutput::Message message, ShovelOutput::Outcome outcome,
                             const std::string& reason) {
  if (outcome != ShovelOutput::Outcome::kConfirmed) {
    progress_.problem = reason;
    blocked_ |= outcome == ShovelOutput::Outcome::kRejected;
    return hold(std::move(message));
  }
  if (message.tag == unacked_.begin()->first) {
    ack_through_ = message.tag;
  } else {
    link_->ack(channel_, message.tag, /*multiple=*/false);
  }
  unacked_.erase(message.tag);
  ++progress_.moved;
  if (message.retried) --progress_.refused;
  if (progress_.refused == 0) progress_.problem.clear();
}

void SourceQueue::flush() {
  if (ack_through_ != 0) link_->ack(channel_, std::exchange(ack_through_, 0), /*multiple=*/true);
  update_subscription();
  if (state_ == State::kMoving && route_.pulls == true && !is_yielding()) pull();
  if (state_ == State::kSettling && !subscribed_ && !awaits_get_ &&
      unacked_.size() == refused_.size()) {
    state_ = State::kCounting;
    count();
  }
}

void SourceQueue::pull() {
  if (awaits_get_ || found_empty_ || unacked_.size() >= window_) return;
  awaits_get_ = true;
  link_->get(channel_, route_.queue);
}

void SourceQueue::on_tick(TimePoint now, bool retries) {
  if (failed_ && retries) return set_link(link_);
  if (state_ != State::kMoving) return;
  if (is_recovering()) --recovery_ticks_;
  const bool is_busy =
      took_since_count_ || progress_.ready > 0u || backlog_ > 0u || is_recovering();
  if (awaited_counts_ == 0 && (is_busy || now - counted_at_ >= kIdleCountInterval)) count();
  found_empty_ = false;
  if (!unacked_.empty()) flowing_at_ = now;
  if (!unacked_.empty() || progress_.ready == 0u || is_yielding()) active_at_ = now;
  if (now - active_at_ >= kStarvedAfter) {
    progress_.problem =
        "the source delivers only to other consumers, such as a single active consumer";
    backlog_ = 0;
  }
  // Rejected messages wait for the outcomes of all others, which keeps them in order.
  if (!retries || (blocked_ && unacked_.size() != refused_.size())) return;
  std::ranges::sort(refused_, {}, &ShovelOutput::Message::tag);
  for (ShovelOutput::Message& message : std::exchange(refused_, {}))
    output_.add(std::move(message));
  refused_bytes_ = 0;
  blocked_ = false;
}

void SourceQueue::stop() {
  if (state_ == State::kOpening) state_ = State::kStopped;
  if (state_ == State::kMoving) state_ = State::kSettling;
}

bool SourceQueue::is_drained() const {
  const bool is_stuck = blocked_ || refused_.size() >= window_;
  return failed_ || is_stuck || (!is_recovering() && (backlog_ == 0u || is_yielding()));
}

}  // namespace segue::cli
