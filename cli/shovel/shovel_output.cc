#include "cli/shovel/shovel_output.h"

#include <algorithm>
#include <utility>

#include "common/names/rabbitmq_names.h"

namespace segue::cli {

namespace {

// Confirms are read after sending this much, so that the source's window stays open.
constexpr std::size_t kBytesPerPoll = 256 << 10;

}  // namespace

TimePoint PublishRate::reserve(TimePoint now) {
  // A shovel sleeps between its turns, so it may use those that have passed meanwhile.
  constexpr Duration kMaxBurst = std::chrono::milliseconds(100);
  const std::lock_guard lock(mutex_);
  return last_ = std::max(last_ + interval_, now - kMaxBurst);
}

void ShovelOutput::set_link(AmqpLink* link) {
  link_ = link;
  // A message that makes the destination close the connection must not be sent forever.
  if (in_flight_.size() == 1 && in_flight_.begin()->second.alone)
    refuse_first("the connection to the destination ends when the message is sent");
  for (auto& [number, message] : in_flight_) message.alone |= std::exchange(message.resent, true);
  resend_in_flight(/*alone=*/false);
  if (link_ != nullptr) link_->open_channel(kChannel);
}

void ShovelOutput::add(Message message) {
  bytes_ += message.content.bytes();
  waiting_.push_back(std::move(message));
}

void ShovelOutput::forget(AmqpLink::Channel channel) {
  std::erase_if(waiting_, [&](const Message& message) {
    if (message.channel == channel) bytes_ -= message.content.bytes();
    return message.channel == channel;
  });
  for (auto& [number, message] : in_flight_) message.forgotten |= message.channel == channel;
}

bool ShovelOutput::send(PublishRate* rate, TimePoint now) {
  for (std::size_t sent = 0; sent < kBytesPerPoll && can_send(); waiting_.pop_front()) {
    if (rate != nullptr && !turn_) turn_ = rate->reserve(now);
    if (rate != nullptr && now < *turn_) return false;
    turn_.reset();
    Message& message = waiting_.front();
    sent += message.content.bytes();
    if (link_->publish(kChannel, message.content, *message.target)) {
      in_flight_[++published_] = std::move(message);
    } else {
      finish(std::move(message), Outcome::kRefused, "its headers do not fit in an AMQP frame");
    }
  }
  return can_send();
}

bool ShovelOutput::can_send() const {
  if (!confirming_ || !link_->status() || waiting_.empty()) return false;
  return in_flight_.empty() || (!waiting_.front().alone && !in_flight_.begin()->second.alone);
}

void ShovelOutput::on_event(const AmqpLink::Event& event) {
  using enum AmqpLink::Event::Type;
  if (event.type == kOpened) {
    link_->select_confirms(kChannel);
  } else if (event.type == kConfirming) {
    confirming_ = true;
  } else if (event.type == kReturned) {
    // A return precedes the confirm of its message.
    for (auto& [number, message] : in_flight_) {
      // Older routers return an enqueued message with its original routing key.
      const bool is_original =
          message.target->keeps_route && event.message.exchange != kEnqueueExchange;
      const std::string& sent_key = is_original || !message.target->routing_key
                                        ? message.content.routing_key
                                        : *message.target->routing_key;
      message.returned |=
          event.message.routing_key == sent_key && event.message.body == message.content.body;
    }
  } else if (event.type == kConfirmed || event.type == kRejected) {
    auto next = event.multiple ? in_flight_.begin() : in_flight_.lower_bound(event.number);
    while (next != in_flight_.end() && next->first <= event.number) {
      on_answer(std::move(in_flight_.extract(next++).mapped()), event.type == kConfirmed);
    }
  } else if (event.type == kClosed) {
    if (in_flight_.size() == 1) refuse_first("the destination refused: " + event.reason);
    resend_in_flight(/*alone=*/true);
    link_->open_channel(kChannel);
  }
}

void ShovelOutput::on_answer(Message message, bool confirmed) {
  const bool returned = std::exchange(message.returned, false);
  if (!confirmed) {
    finish(std::move(message), Outcome::kRejected,
           "the destination's queue is full or unavailable");
  } else if (!returned) {
    finish(std::move(message), Outcome::kConfirmed, "");
  } else if (message.alone || message.forgotten) {
    finish(std::move(message), Outcome::kRefused, "the destination has no queue for it");
  } else {
    message.alone = true;
    waiting_.push_back(std::move(message));
  }
}

void ShovelOutput::refuse_first(const std::string& reason) {
  finish(std::move(in_flight_.extract(in_flight_.begin()).mapped()), Outcome::kRefused, reason);
}

void ShovelOutput::resend_in_flight(bool alone) {
  for (auto sent = in_flight_.rbegin(); sent != in_flight_.rend(); ++sent) {
    Message& message = sent->second;
    message.alone |= alone;
    message.returned = false;
    if (message.forgotten) {
      bytes_ -= message.content.bytes();
    } else {
      waiting_.push_front(std::move(message));
    }
  }
  in_flight_.clear();
  published_ = 0;
  confirming_ = false;
}

void ShovelOutput::finish(Message message, Outcome outcome, const std::string& reason) {
  bytes_ -= message.content.bytes();
  if (!message.forgotten) on_outcome_(std::move(message), outcome, reason);
}

}  // namespace segue::cli
