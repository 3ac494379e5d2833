#include "cli/shovel/shovel_output.h"

#include <algorithm>
#include <utility>

namespace segue::cli {

namespace {

// Confirms are read after sending this much, so that the source's window stays open.
constexpr std::size_t kBytesPerPoll = 256 << 10;
constexpr const char* kNoQueueReason = "the destination has no queue for it";

}  // namespace

TimePoint PublishRate::reserve(TimePoint now) {
  // A shovel sleeps between its turns, so it may use those that have passed meanwhile.
  constexpr Duration kMaxBurst = std::chrono::milliseconds(100);
  const std::lock_guard lock(mutex_);
  return last_ = std::max(last_ + interval_, now - kMaxBurst);
}

void ShovelOutput::set_link(AmqpLink* link) {
  link_ = link;
  exchanges_.set_link(link);
  // A message that makes the destination close the connection must not be sent forever.
  if (in_flight_.size() == 1 && in_flight_.begin()->second.alone)
    refuse_first("the connection to the destination ends when the message is sent");
  for (auto& [number, message] : in_flight_) message.alone |= std::exchange(message.resent, true);
  resend_in_flight(/*alone=*/false);
  if (link_ != nullptr) link_->open_channel(kChannel);
}

void ShovelOutput::add(Message message) {
  bytes_ += message.content.bytes();
  message.position = ++added_;
  waiting_.push_back(std::move(message));
}

void ShovelOutput::put_back(Message message) {
  const auto later = std::ranges::upper_bound(waiting_, message.position, {}, &Message::position);
  waiting_.insert(later, std::move(message));
}

void ShovelOutput::forget(AmqpLink::Channel channel) {
  std::erase_if(waiting_, [&](const Message& message) {
    if (message.channel == channel) bytes_ -= message.content.bytes();
    return message.channel == channel;
  });
  for (auto& [number, message] : in_flight_) message.forgotten |= message.channel == channel;
}

PrivateExchanges::State ShovelOutput::choose_exchange(Message& message, TimePoint now) {
  using enum PrivateExchanges::State;
  message.private_target.reset();
  const AmqpTarget& target = *message.target;
  if (target.keeps != AmqpTarget::Keeps::kRoutingKey) return kBound;
  const std::string& queue = *target.routing_key;
  const AmqpMessage& content = message.content;
  if (content.exchange.empty() && content.routing_key == queue && !content.has_header("CC"))
    return kBound;  // the default exchange keeps this route
  std::string name = private_exchange_name(queue, content.exchange);
  const PrivateExchanges::State state = exchanges_.prepare(name, queue, now);
  // The publish is always mandatory, because only a return shows that the binding is gone.
  if (state == kBound)
    message.private_target = {
        .exchange = std::move(name), .routing_key = {}, .origin = target.origin};
  return state;
}

bool ShovelOutput::send(PublishRate* rate, TimePoint now) {
  for (std::size_t sent = 0; sent < kBytesPerPoll && can_send(); waiting_.pop_front()) {
    Message& message = waiting_.front();
    const PrivateExchanges::State exchange = choose_exchange(message, now);
    if (exchange == PrivateExchanges::State::kDeclaring) return false;
    if (exchange == PrivateExchanges::State::kNoQueue) {
      const Outcome outcome = message.target->mandatory ? Outcome::kRefused : Outcome::kConfirmed;
      finish(std::move(message), outcome, kNoQueueReason);
      continue;
    }
    if (rate != nullptr && !turn_) turn_ = rate->reserve(now);
    if (rate != nullptr && now < *turn_) return false;
    turn_.reset();
    sent += message.content.bytes();
    if (link_->publish(kChannel, message.content, message.sent_to())) {
      in_flight_[++published_] = std::move(message);
    } else {
      finish(std::move(message), Outcome::kRefused, "its headers do not fit in an AMQP frame");
    }
  }
  return can_send();
}

bool ShovelOutput::can_send() const {
  if (!confirming_ || !link_->status() || waiting_.empty() || exchanges_.is_declaring())
    return false;
  if (in_flight_.empty()) return true;
  // A returned message is sent again after its confirm, and no later message may overtake it.
  const auto& [number, oldest] = *in_flight_.begin();
  return number > last_returned_ && !oldest.alone && !waiting_.front().alone;
}

void ShovelOutput::on_event(const AmqpLink::Event& event, TimePoint now) {
  using enum AmqpLink::Event::Type;
  if (event.channel == PrivateExchanges::kChannel) {
    exchanges_.on_event(event, now);
  } else if (event.type == kOpened) {
    link_->select_confirms(kChannel);
  } else if (event.type == kConfirming) {
    confirming_ = true;
  } else if (event.type == kReturned) {
    // A return precedes the confirm of its message.
    const AmqpMessage& returned = event.message;
    exchanges_.forget(returned.exchange);
    for (auto& [number, message] : in_flight_) {
      const AmqpTarget& target = message.sent_to();
      message.returned |= returned.exchange == target.exchange_for(message.content) &&
                          returned.routing_key == target.key_for(message.content) &&
                          returned.body == message.content.body;
      if (message.returned) last_returned_ = number;
    }
  } else if (event.type == kConfirmed || event.type == kRejected) {
    auto next = event.multiple ? in_flight_.begin() : in_flight_.lower_bound(event.number);
    while (next != in_flight_.end() && next->first <= event.number) {
      on_answer(std::move(in_flight_.extract(next++).mapped()), event.type == kConfirmed);
    }
  } else if (event.type == kClosed) {
    // A publish to an exchange that has been deleted closes the channel.
    for (const auto& [number, message] : in_flight_) {
      if (message.private_target) exchanges_.forget(*message.private_target->exchange);
    }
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
    finish(std::move(message), Outcome::kRefused, kNoQueueReason);
  } else {
    message.alone = true;
    put_back(std::move(message));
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
      put_back(std::move(message));
    }
  }
  in_flight_.clear();
  published_ = last_returned_ = 0;
  confirming_ = false;
}

void ShovelOutput::finish(Message message, Outcome outcome, const std::string& reason) {
  bytes_ -= message.content.bytes();
  if (!message.forgotten) on_outcome_(std::move(message), outcome, reason);
}

}  // namespace segue::cli
