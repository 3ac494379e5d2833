#include "router/amqp/consumers.h"

#include <fmt/core.h>

#include <algorithm>

#include "common/base/utf8.h"
#include "common/protocol/reply_queue.h"
#include "common/rules/queue_arguments.h"
#include "router/amqp/fields.h"
#include "router/base/errors.h"

namespace segue::router::amqp {

namespace {

// How long deliveries above the shared limit may be withheld from other workers.
constexpr Duration kMaxWaitForRoom = std::chrono::milliseconds(50);
// The usual size of a delivery's frames, without its properties and body.
constexpr std::size_t kDeliveryFrameBytes = 128;
// Beyond this much unwritten output, direct replies wait in their queue.
constexpr std::uint64_t kMaxOutputForReply = 256 << 10;

}  // namespace

bool reports_delivery_count(const Context& context, const std::string& queue) {
  const auto* found = context.services.catalog.state().find_queue(context.client.vhost, queue);
  return found != nullptr && is_quorum(*found);
}

bool names_stream(const Context& context, std::string_view queue) {
  const auto* found = context.services.catalog.state().find_queue(context.client.vhost, queue);
  return found != nullptr && is_stream(*found);
}

bool Consumers::Delivery::redelivered(std::uint32_t message) const {
  const auto index = static_cast<int>(message);
  return index < flags.redelivered_size() && flags.redelivered(index);
}

std::uint32_t Consumers::Delivery::delivery_count(std::uint32_t message) const {
  const auto index = static_cast<int>(message);
  return index < flags.delivery_count_size() ? flags.delivery_count(index) : 0;
}

std::optional<std::uint64_t> Consumers::Delivery::offset(std::uint32_t message) const {
  const auto index = static_cast<int>(message);
  return index < flags.offsets_size() ? std::optional(flags.offsets(index)) : std::nullopt;
}

// ---- starting and cancelling

std::string Consumers::tag_for(const Method& consume, std::uint64_t number) const {
  const std::string_view tag = consume.bytes("consumer-tag");
  if (!tag.empty()) return std::string(tag);
  return fmt::format("amq.ctag-{:016x}{:06x}", context_.link.id().value, number);
}

Status Consumers::make_request(const Method& consume, const std::string& queue,
                               v1::Request& request) {
  const std::uint64_t number = context_.link.new_consumer_number();
  const std::string tag = tag_for(consume, number);
  if (numbers_.contains(tag)) {
    return Status(Code::kNotAllowed, "attempt to reuse consumer tag " + in_quotes(tag));
  }
  if (is_reply_queue(queue) && reply_consumer_ != 0) {
    return Status(Code::kPreconditionFailed, "reply consumer already set");
  }
  const bool stream = names_stream(context_, queue);
  if (stream && shared_limit_ != 0 && own_limit_ != 0) {
    return Status(
        Code::kNotImplemented,
        fmt::format("stream {} does not support a global prefetch limit", in_quotes(queue)));
  }
  v1::Consume& wanted = *request.mutable_consume();
  wanted.set_queue(queue);
  wanted.set_consumer(number);
  wanted.set_tag(printable(tag));
  wanted.set_channel(channel_);
  wanted.set_prefetch_count(stream ? own_limit_ : node_limit(own_limit_));
  wanted.set_no_ack(consume.flag("no-ack"));
  wanted.set_exclusive(consume.flag("exclusive"));
  wanted.set_ignore_unknown_arguments(true);
  return read_table(consume.bytes("arguments"), *wanted.mutable_arguments());
}

const std::string& Consumers::on_started(const Method& consume, const std::string& queue,
                                         const v1::ConsumeOk& started) {
  const std::uint64_t number = started.consumer();
  const Consumer& consumer = consumers_[number] = {tag_for(consume, number), consume.flag("no-ack"),
                                                   reports_delivery_count(context_, queue),
                                                   names_stream(context_, queue), own_limit_};
  numbers_[consumer.tag] = number;
  context_.consumer_channels[number] = channel_;
  const auto* definition =
      context_.services.catalog.state().find_queue(context_.client.vhost, queue);
  if (definition != nullptr && definition->auto_delete())
    context_.auto_delete_consumers.insert(number);
  if (is_reply_queue(queue)) {
    reply_consumer_ = number;
    reply_address_ = std::string(kReplyAddressPrefix) + started.queue();
    context_.services.requesters[reply_address_] = this;
  }
  return consumer.tag;
}

bool Consumers::can_request() {
  if (context_.link.can_request()) return true;
  context_.sleeping.insert(channel_);
  return false;
}

void Consumers::start_cancel(std::uint64_t number, bool hand_over) {
  Consumer& consumer = consumers_.at(number);
  if (consumer.cancelling || !can_request()) return;
  consumer.cancelling = true;
  v1::Request request;
  request.mutable_cancel()->set_consumer(number);
  request.mutable_cancel()->set_hand_over(hand_over);
  ++requests_;
  // An error means that the consumer has already ended.
  context_.link.request(request, [this, number](v1::Reply&, const SharedBytes&) {
    --requests_;
    remove(number);
    context_.runnable.insert(channel_);
  });
}

bool Consumers::cancel(std::string_view tag) {
  const auto found = numbers_.find(tag);
  if (found == numbers_.end()) return true;
  context_.link.flush_settlements();
  start_cancel(found->second, /*hand_over=*/true);
  return false;
}

bool Consumers::cancel_all() {
  for (const auto& [number, consumer] : consumers_) start_cancel(number, /*hand_over=*/false);
  return consumers_.empty() && requests_ == 0;
}

void Consumers::on_cancelled(std::uint64_t number) {
  const Consumer& consumer = consumers_.at(number);
  if (context_.client.accepts_cancel && !consumer.cancelling && !muted_) {
    context_.output.method(channel_, MethodId::kBasicCancel, {consumer.tag, true});
  }
  remove(number);
}

void Consumers::remove(std::uint64_t number) {
  const auto consumer = consumers_.extract(number);
  if (!consumer) return;
  std::erase_if(waiting_, [&](const Delivery& delivery) {
    if (delivery.consumer == number) release(delivery);
    return delivery.consumer == number;
  });
  numbers_.erase(consumer.mapped().tag);
  paused_.erase(number);
  outdated_.erase(number);
  context_.consumer_channels.erase(number);
  context_.auto_delete_consumers.erase(number);
  if (number != reply_consumer_) return;
  reply_consumer_ = 0;
  context_.services.requesters.erase(std::exchange(reply_address_, {}));
}

// ---- deliveries

void Consumers::on_delivery(v1::RawDeliver& raw, const SharedBytes& bodies) {
  Delivery delivery{raw.consumer(), raw.first_tag(), nullptr, {}, context_.services.time.now};
  if (!delivery.flags.ParseFromString(raw.batch())) delivery.flags.Clear();
  auto messages =
      MessageBatch::parse(SharedBytes::from(std::move(*delivery.flags.mutable_messages())), bodies);
  if (!messages) return context_.fail(Status(Code::kInternalError, messages.status().message()));
  delivery.messages = *std::move(messages);
  const bool no_ack = consumers_.at(delivery.consumer).no_ack;
  if (muted_ || !context_.delivering || paused_.contains(delivery.consumer)) {
    if (!no_ack) release(delivery);
  } else if (no_ack || (shared_limit_ == 0 && waiting_.empty()) || delivery.offset(0)) {
    // Stream deliveries, which have offsets, bypass the channel's shared prefetch limit. Waiting
    // messages may be released, and a stream does not redeliver them.
    write(delivery, delivery.messages->count());
  } else {
    waiting_.push_back(std::move(delivery));
    write_waiting();
    context_.runnable.insert(channel_);
  }
}

void Consumers::write(Delivery& delivery, std::uint32_t count) {
  const Consumer& consumer = consumers_.at(delivery.consumer);
  const MessageBatch& messages = *delivery.messages;
  const std::uint64_t first = delivery.first_tag + delivery.next;
  std::uint64_t tag = tags_.add(delivery.consumer, {first, first + count - 1}, !consumer.no_ack);
  FrameWriter& output = context_.output;
  const std::uint64_t start = output.offset();
  output.reserve(messages.body_bytes(delivery.next, count) + messages.serialized().size() +
                 count * kDeliveryFrameBytes);
  for (const std::uint32_t end = delivery.next + count; delivery.next < end; ++delivery.next) {
    const std::uint32_t message = delivery.next;
    const auto header = context_.services.deliveries.convert(
        messages.header(message), context_.client.vhost,
        consumer.reports_count ? std::optional(delivery.delivery_count(message)) : std::nullopt,
        output.max_property_bytes(), delivery.offset(message));
    output.method(channel_, MethodId::kBasicDeliver,
                  {consumer.tag, tag++, header.counted || delivery.redelivered(message),
                   header.exchange, header.routing_key});
    output.content(channel_, header.properties, messages.body(message));
  }
  context_.link.on_delivered(delivery.consumer, first + count - 1, {start, output.offset() - 1});
}

bool Consumers::take_reply(std::string_view vhost, std::string_view serialized_header,
                           const v1::MessageHeader& header, std::string_view body,
                           bool follows_publishes) {
  if (vhost != context_.client.vhost) return false;
  FrameWriter& output = context_.output;
  const v1::Properties& properties = header.properties();
  const bool needs_routing = !header.extra_routing_keys().empty() || properties.delay_ms() != 0 ||
                             properties.deliver_at_ms() != 0 ||
                             properties.headers().contains("x-death");
  if (follows_publishes || needs_routing || muted_ || !context_.delivering ||
      output.offset() - context_.written_bytes + body.size() > kMaxOutputForReply) {
    context_.services.requesters.erase(reply_address_);
    return false;
  }
  const auto converted = context_.services.deliveries.convert(
      serialized_header, vhost, std::nullopt, output.max_property_bytes());
  output.method(channel_, MethodId::kBasicDeliver,
                {consumers_.at(reply_consumer_).tag, tags_.add(reply_consumer_, {1, 1}, false),
                 false, converted.exchange, converted.routing_key});
  output.content(channel_, converted.properties, body);
  context_.link.on_output_added();
  return true;
}

void Consumers::release(const Delivery& delivery) {
  for (std::uint32_t message = delivery.next; message < delivery.messages->count(); ++message) {
    const std::uint64_t tag = delivery.first_tag + message;
    context_.link.settle(delivery.consumer, {tag, tag}, v1::OUTCOME_RELEASE, /*unseen=*/true);
  }
}

// ---- prefetch limits

void Consumers::set_prefetch(std::uint32_t count, bool global) {
  if (!global) {
    own_limit_ = count;
    return;
  }
  if (std::exchange(shared_limit_, count) == count) return;
  for (const auto& [number, consumer] : consumers_) {
    if (!consumer.no_ack && !consumer.reads_stream) outdated_.insert(number);
  }
}

void Consumers::describe(v1::ChannelDescription& channel) const {
  channel.set_consumers(static_cast<std::uint32_t>(consumers_.size()));
  channel.set_prefetch_count(own_limit_);
  channel.set_global_prefetch_count(shared_limit_);
}

std::uint32_t Consumers::node_limit(std::uint32_t own_limit) const {
  const bool both = own_limit != 0 && shared_limit_ != 0;
  return both ? std::min(own_limit, shared_limit_) : std::max(own_limit, shared_limit_);
}

std::uint64_t Consumers::room() const {
  if (shared_limit_ == 0) return UINT64_MAX;
  return shared_limit_ - std::min<std::uint64_t>(shared_limit_, tags_.prefetched());
}

void Consumers::write_waiting() {
  while (!waiting_.empty() && room() > 0 && !muted_ && context_.delivering) {
    Delivery& delivery = waiting_.front();
    const std::uint32_t left = delivery.messages->count() - delivery.next;
    write(delivery, static_cast<std::uint32_t>(std::min<std::uint64_t>(left, room())));
    if (delivery.next == delivery.messages->count()) waiting_.pop_front();
  }
}

void Consumers::flush() {
  write_waiting();
  if (!waiting_.empty() &&
      context_.services.time.now - waiting_.front().arrived >= kMaxWaitForRoom) {
    for (const Delivery& delivery : std::exchange(waiting_, {})) {
      paused_.insert(delivery.consumer);
      outdated_.insert(delivery.consumer);
      release(delivery);
    }
  } else if (!waiting_.empty()) {
    context_.sleeping.insert(channel_);
  } else if (room() > 0) {
    // Resuming before the pause is confirmed could deliver a message ahead of a released one.
    std::erase_if(paused_, [&](std::uint64_t number) {
      return consumers_.at(number).updating == 0 && outdated_.insert(number).second;
    });
  }
  update_limits();
}

// The updates reach the nodes before this loop iteration's settlements. So a paused consumer does
// not get its released messages again, and a resumed one gets its turn before the others.
void Consumers::update_limits() {
  while (!outdated_.empty() && can_request()) {
    const std::uint64_t number = outdated_.extract(outdated_.begin()).value();
    Consumer& consumer = consumers_.at(number);
    v1::Request request;
    request.mutable_qos()->set_consumer(number);
    request.mutable_qos()->set_prefetch_count(node_limit(consumer.own_limit));
    request.mutable_qos()->set_paused(paused_.contains(number));
    ++consumer.updating;
    ++requests_;
    context_.link.request(request, [this, number](v1::Reply&, const SharedBytes&) {
      --requests_;
      if (const auto found = consumers_.find(number); found != consumers_.end())
        --found->second.updating;
      context_.runnable.insert(channel_);
    });
  }
}

}  // namespace segue::router::amqp
