#include "router/protocols/amqp/consumers.h"

#include <fmt/format.h>

#include <utility>

#include "common/base/utf8.h"
#include "common/names/reply_queue.h"
#include "common/rules/catalog_checks.h"
#include "common/rules/queue_arguments.h"
#include "router/base/errors.h"
#include "router/rabbitmq/fields.h"

namespace segue::router::amqp {

namespace {

// The usual size of a delivery's frames, without its properties and body.
constexpr std::size_t kDeliveryFrameBytes = 128;
constexpr std::size_t kWorkPerHeaderByte = 4;
// Beyond this much unwritten output, direct replies wait in their queue.
constexpr std::uint64_t kMaxOutputForReply = 256 << 10;

/// Returns the size of the bodies that the output copies instead of referring to them.
std::size_t copied_body_bytes(const MessageBatch& messages) {
  std::size_t bytes = messages.bodies().size();
  if (!messages.bodies().is_charged()) return bytes;
  for (std::uint32_t message = 0; message < messages.count(); ++message) {
    if (messages.body_size(message) >= kMinSharedBytes) bytes -= messages.body_size(message);
  }
  return bytes;
}

}  // namespace

bool reports_delivery_count(const Context& context, const std::string& queue) {
  const auto* found = context.find_queue(queue);
  return found != nullptr && is_quorum(*found);
}

bool names_stream(const Context& context, std::string_view queue) {
  const auto* found = context.find_queue(queue);
  return found != nullptr && is_stream(*found);
}

// ---- starting and cancelling

Status Consumers::make_request(const Method& consume, const std::string& queue,
                               v1::Request& request) {
  std::string& tag = starting_tag_ = consume.bytes("consumer-tag");
  if (tag.empty()) {
    tag = fmt::format("amq.ctag-{:016x}{:06x}", context_.link.id().value,
                      context_.link.new_consumer_number());
  }
  if (numbers_.contains(tag)) {
    return Status(Code::kNotAllowed, "attempt to reuse consumer tag " + quoted_name(tag));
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
  wanted.set_tag(printable(tag));
  wanted.set_channel(channel_);
  wanted.set_prefetch_count(own_limit_);
  wanted.set_no_ack(consume.flag("no-ack"));
  wanted.set_exclusive(consume.flag("exclusive"));
  wanted.set_ignore_unknown_arguments(true);
  wanted.set_cancel_on_restart(context_.is_subscription(queue));
  return rabbitmq::read_table(consume.bytes("arguments"), *wanted.mutable_arguments());
}

const std::string& Consumers::on_started(const Method& consume, const std::string& queue,
                                         const v1::ConsumeOk& started) {
  const std::uint64_t number = started.consumer();
  const Consumer& consumer =
      consumers_[number] = {std::move(starting_tag_), queue, consume.flag("no-ack"),
                            reports_delivery_count(context_, queue)};
  numbers_[consumer.tag] = number;
  context_.consumer_channels[number] = channel_;
  const auto* definition = context_.find_queue(queue);
  if (definition != nullptr && definition->auto_delete())
    context_.auto_delete_consumers.insert(number);
  if (is_reply_queue(queue)) {
    reply_consumer_ = number;
    reply_address_ = std::string(kReplyAddressPrefix) + started.queue();
    context_.services.requesters[reply_address_] = this;
  }
  return consumer.tag;
}

void Consumers::start_cancel(std::uint64_t number, bool hand_over) {
  if (std::exchange(consumers_.at(number).cancelling, true)) return;
  v1::Request request;
  request.mutable_cancel()->set_consumer(number);
  request.mutable_cancel()->set_hand_over(hand_over);
  ++requests_;
  // An error means that the consumer has already ended.
  context_.requests.send_once(std::move(request), [this, number](v1::Reply&, const SharedBytes&) {
    --requests_;
    remove(number);
    context_.runnable.insert(channel_);
  });
}

Step Consumers::cancel(std::string_view tag) {
  const auto found = numbers_.find(tag);
  if (found == numbers_.end()) return Step::kDone;
  context_.link.flush_settlements();
  start_cancel(found->second, /*hand_over=*/true);
  return Step::kRetryLater;
}

OperationScope Consumers::scope_of_cancel(std::string_view tag) const {
  const auto found = numbers_.find(tag);
  if (found == numbers_.end()) return {};
  const std::uint64_t number = found->second;
  return {.queue = number == reply_consumer_ ? addressed_queue(reply_address_)
                                             : std::string_view(consumers_.at(number).queue),
          .may_unbind = context_.auto_delete_consumers.contains(number)};
}

Step Consumers::cancel_all() {
  for (const auto& [number, consumer] : consumers_) start_cancel(number, /*hand_over=*/false);
  if (!consumers_.empty() || requests_ > 0) return Step::kRetryLater;
  set_prefetch(0, /*global=*/true);  // a later channel may have the same number
  return Step::kDone;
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
  numbers_.erase(consumer.mapped().tag);
  context_.consumer_channels.erase(number);
  context_.auto_delete_consumers.erase(number);
  if (number != reply_consumer_) return;
  reply_consumer_ = 0;
  context_.services.requesters.erase(std::exchange(reply_address_, {}));
}

// ---- deliveries

void Consumers::on_delivery(const DeliveredBatch& delivery) {
  if (!muted_ && context_.delivering) return write(delivery);
  if (consumers_.at(delivery.consumer()).no_ack) return;
  context_.link.settle(delivery.consumer(), delivery.tags_from(0), v1::OUTCOME_RELEASE,
                       /*unseen=*/true);
}

void Consumers::write(const DeliveredBatch& delivery) {
  const Consumer& consumer = consumers_.at(delivery.consumer());
  const MessageBatch& messages = delivery.messages();
  const std::uint32_t count = messages.count();
  std::uint64_t tag = tags_.add(delivery.consumer(), delivery.tags_from(0), !consumer.no_ack);
  FrameWriter& output = context_.output;
  const std::uint64_t start = output.offset();
  output.reserve(copied_body_bytes(messages) + messages.serialized().size() +
                 count * kDeliveryFrameBytes);
  // Only the conversion of large headers takes longer than writing the messages.
  if (messages.overhead_per_message() > MessageBatch::kSmallHeaderBytes)
    context_.spend(kWorkPerHeaderByte * messages.serialized().size());
  for (std::uint32_t message = 0; message < count; ++message) {
    const auto header = context_.services.deliveries.convert(
        messages.header(message), context_.vhost,
        consumer.reports_count ? std::optional(delivery.delivery_count(message)) : std::nullopt,
        delivery.offset(message));
    output.method(channel_, MethodId::kBasicDeliver,
                  {consumer.tag, tag++, header.counted || delivery.redelivered(message),
                   header.exchange, header.routing_key});
    context_.write_content(channel_, consumer.queue, header, messages.body_view(message));
  }
  context_.link.on_delivered(delivery.consumer(), delivery.tag(count - 1),
                             {start, output.offset() - 1});
}

bool Consumers::take_reply(std::string_view vhost, std::string_view serialized_header,
                           const v1::MessageHeader& header, std::string_view body,
                           bool follows_publishes) {
  if (vhost != context_.vhost) return false;
  FrameWriter& output = context_.output;
  const v1::Properties& properties = header.properties();
  const bool needs_routing = !header.extra_routing_keys().empty() || properties.delay_ms() != 0 ||
                             properties.deliver_at_ms() != 0 ||
                             properties.headers().contains("x-death");
  if (follows_publishes || needs_routing || muted_ || !context_.delivering ||
      output.unwritten_bytes() + body.size() > kMaxOutputForReply) {
    context_.services.requesters.erase(reply_address_);
    return false;
  }
  const auto converted =
      context_.services.deliveries.convert(serialized_header, vhost, std::nullopt);
  output.method(channel_, MethodId::kBasicDeliver,
                {consumers_.at(reply_consumer_).tag, tags_.add(reply_consumer_, {1, 1}, false),
                 false, converted.exchange, converted.routing_key});
  context_.write_content(channel_, "", converted, body);
  context_.link.on_output_added();
  return true;
}

// ---- prefetch limits

void Consumers::set_prefetch(std::uint32_t count, bool global) {
  if (!global) {
    own_limit_ = count;
  } else if (std::exchange(shared_limit_, count) != count) {
    context_.link.share_prefetch(channel_, count);
  }
}

void Consumers::describe(v1::ChannelDescription& channel) const {
  channel.set_consumers(static_cast<std::uint32_t>(consumers_.size()));
  channel.set_prefetch_count(own_limit_);
  channel.set_global_prefetch_count(shared_limit_);
}

}  // namespace segue::router::amqp
