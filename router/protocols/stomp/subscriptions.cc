#include "router/protocols/stomp/subscriptions.h"

#include <algorithm>

#include "common/names/rabbitmq_names.h"
#include "common/names/reply_queue.h"
#include "common/rules/catalog_checks.h"
#include "common/rules/queue_arguments.h"
#include "router/base/errors.h"
#include "router/base/url.h"
#include "router/protocols/stomp/messages.h"
#include "router/rabbitmq/fields.h"
#include "router/rabbitmq/rules.h"

namespace segue::router::stomp {

namespace {

constexpr std::string_view kIdPrefix = "T_";

/// Returns the name of the subscription that a SUBSCRIBE or an UNSUBSCRIBE refers to.
Result<std::string> subscription_name(const Frame& frame) {
  const std::string* const id = frame.find("id");
  if (id == nullptr && is_durable(frame))
    return Status(kMissingDurableId, "Header 'id' is required for durable subscriptions");
  if (id == nullptr) return fmt::format("Q_{}", frame.text("destination"));
  if (id->starts_with(kTempQueuePrefix)) {
    return Status(kInvalidId,
                  fmt::format("{} 'id' may not start with {}\n", frame.command, kTempQueuePrefix));
  }
  // Every MESSAGE repeats the id up to three times.
  if (id->size() > kMaxNameBytes)
    return Status(kInvalidId, fmt::format("the 'id' exceeds {} bytes", kMaxNameBytes));
  return fmt::format("{}{}", kIdPrefix, *id);
}

std::string description_of(std::string_view name) {
  return fmt::format("\"{}='{}'\"", name.starts_with(kIdPrefix) ? "id" : "destination",
                     printable(name.substr(kIdPrefix.size())));
}

Status read_stream_arguments(const Frame& frame, rabbitmq::Fields& arguments) {
  if (const std::string* const text = frame.find(kStreamOffset)) {
    v1::FieldValue& start = arguments[std::string(kStreamOffset)];
    const std::string_view number = std::string_view(*text).substr(text->find('=') + 1);
    if (text->starts_with("offset=")) {
      SEGUE_ASSIGN_OR_RETURN(offset, to_number<std::int64_t>(kStreamOffset, number));
      start.set_int_value(offset);
    } else if (text->starts_with("timestamp=")) {
      SEGUE_ASSIGN_OR_RETURN(seconds, to_number<std::uint64_t>(kStreamOffset, number));
      start.set_timestamp_ms(rabbitmq::to_milliseconds(seconds));
    } else if (*text == "first" || *text == "last" || *text == "next") {
      start.set_string_value(*text);
    } else {
      // RabbitMQ starts at the end instead, which silently skips messages.
      return Status(kBadValue, fmt::format("the header '{}' must be first, last, next, offset=N or "
                                           "timestamp=SECONDS",
                                           kStreamOffset));
    }
  }
  if (const std::string* const filters = frame.find("x-stream-filter")) {
    v1::FieldArray& values = *arguments["x-stream-filter"].mutable_array_value();
    for (const std::string_view filter : split(*filters, ','))
      values.add_values()->mutable_bytes_value()->assign(filter);
  }
  if (const std::optional<bool> matches = frame.flag("x-stream-match-unfiltered"))
    arguments["x-stream-match-unfiltered"].set_bool_value(*matches);
  return {};
}

/// Returns a function that adds the frame's receipt, if it asks for one.
std::function<void()> receipt_for(const Frame& frame, Receipts& receipts) {
  const std::string* const id = frame.find("receipt");
  if (id == nullptr) return [] {};
  return [&receipts, copy = *id] { receipts.add(&copy); };
}

}  // namespace

bool Subscriptions::must_wait(const Frame& frame) const {
  const auto must_wait_with = [&](const OperationScope& scope) {
    return context_.order.must_wait(/*channel=*/std::nullopt, scope);
  };
  // An invalid frame has no effect, and its error waits in Receipts.
  if (frame.command == "UNSUBSCRIBE") {
    const Result<std::string> name = subscription_name(frame);
    const auto found = name ? by_name_.find(*name) : by_name_.end();
    if (found == by_name_.end()) return must_wait_with({});
    return must_wait_with(
        {.queue = addressed_queue(consumers_.at(found->second).queue), .may_unbind = true});
  }
  const Result<Destination> destination = destination_of(frame);
  if (!destination) return must_wait_with({});
  if (destination->exchange.empty()) return must_wait_with({.queue = destination->key});
  const std::string queue = subscription_queue(frame, destination->key);
  return must_wait_with({.queue = queue, .exchange = destination->exchange});
}

// ---- subscribing

Result<Step> Subscriptions::subscribe(const Frame& frame) {
  SEGUE_ASSIGN_OR_RETURN(name, subscription_name(frame));
  SEGUE_ASSIGN_OR_RETURN(destination, destination_of(frame));
  if (by_name_.contains(name)) {
    return Status(kDuplicateId, fmt::format("A subscription identified by '{}' already exists.",
                                            printable(name)));
  }
  Subscription subscription{name};
  if (const std::string_view mode = frame.text("ack", "auto"); mode == "client") {
    subscription.mode = AckMode::kCumulative;
  } else if (mode == "client-individual") {
    subscription.mode = AckMode::kIndividual;
  } else if (mode != "auto") {
    return Status(kBadValue, "the header 'ack' must be auto, client or client-individual");
  }
  SEGUE_ASSIGN_OR_RETURN(request, consume_request(frame, subscription.mode));
  request.mutable_consume()->set_tag(printable(name));
  request.mutable_consume()->set_destination(printable(frame.text("destination")));
  Callback done = receipt_for(frame, context_.receipts);
  if (!destination.exchange.empty()) {
    request.mutable_consume()->set_cancel_on_restart(true);
    SEGUE_ASSIGN_OR_RETURN(declare, declare_request(frame, destination));
    consume_bound(std::move(subscription), destination, std::move(declare), std::move(request),
                  std::move(done));
    return Step::kDone;
  }
  SEGUE_ASSIGN_OR_RETURN(declared, context_.declare_queue(frame, destination));
  if (declared == Step::kRetryLater) return declared;
  if (is_reply_queue(destination.key)) direct_reply_name_ = name;
  subscription.queue = destination.key;
  consume(std::move(subscription), std::move(request), done);
  return Step::kDone;
}

Result<v1::Request> Subscriptions::consume_request(const Frame& frame, AckMode mode) {
  v1::Request request;
  v1::Consume& wanted = *request.mutable_consume();
  SEGUE_RETURN_IF_ERROR(read_stream_arguments(frame, *wanted.mutable_arguments()));
  if (frame.find("x-priority") != nullptr) {
    SEGUE_ASSIGN_OR_RETURN(priority, frame.number<std::int32_t>("x-priority"));
    (*wanted.mutable_arguments())["x-priority"].set_int_value(priority);
  }
  SEGUE_ASSIGN_OR_RETURN(prefetch, frame.number("prefetch-count", prefetch_count_));
  wanted.set_prefetch_count(prefetch_count_ = prefetch);
  wanted.set_no_ack(mode == AckMode::kAuto);
  wanted.set_ignore_unknown_arguments(true);
  return request;
}

void Subscriptions::consume(Subscription subscription, v1::Request request, const Callback& done,
                            const Callback& failed) {
  request.mutable_consume()->set_queue(subscription.queue);
  // A client that has left must receive nothing, but its auto-delete queue needs a consumer to end.
  request.mutable_consume()->set_paused(!context_.delivering);
  auto on_reply = [=, this](const v1::Reply& reply, const SharedBytes&) mutable {
    if (reply.has_error()) {
      context_.fail(reply.error());
      if (failed) failed();
      return;
    }
    const std::uint64_t consumer = reply.consume_ok().consumer();
    if (is_reply_queue(subscription.queue))
      subscription.queue = std::string(kReplyAddressPrefix) + reply.consume_ok().queue();
    subscription.tag_offset = deliveries_;
    by_name_[subscription.name] = consumer;
    consumers_[consumer] = std::move(subscription);
    if (stopped_) cancel(consumer, [] {});
    done();
  };
  context_.requests.send(std::move(request), std::move(on_reply));
}

void Subscriptions::consume_bound(Subscription subscription, const Destination& destination,
                                  v1::Request declare, v1::Request request, Callback done) {
  if (destination.kind == Destination::Kind::kTopic) subscription.topic = destination.key;
  context_.request(std::move(declare), [=, this](const v1::Reply& declared) mutable {
    const std::string queue = subscription.queue = declared.queue_declare_ok().name();
    v1::Request bind;
    bind.mutable_bind()->set_queue(queue);
    bind.mutable_bind()->set_exchange(destination.exchange);
    bind.mutable_bind()->set_routing_key(destination.key);
    if (!declared.queue_declare_ok().created()) {
      // Binding first checks the right to the topic before any of the backlog is delivered.
      return context_.request(
          std::move(bind), [=, this](const v1::Reply&) { consume(subscription, request, done); });
    }
    // A new queue is bound last, so that an interruption leaves no queue that fills forever.
    const Callback delete_queue = [this, queue] {
      v1::Request removal;
      removal.mutable_queue_delete()->set_name(queue);
      removal.mutable_queue_delete()->set_if_empty(true);
      context_.request(std::move(removal), [](const v1::Reply&) {});
    };
    const Callback bind_queue = [=, this] {
      context_.requests.send(bind, [=, this](const v1::Reply& reply, const SharedBytes&) {
        if (!reply.has_error()) return done();
        context_.fail(reply.error());
        delete_queue();
      });
    };
    consume(std::move(subscription), std::move(request), bind_queue, delete_queue);
  });
}

Result<Step> Subscriptions::resolve_reply_to(std::string& reply_to) {
  if (is_reply_queue(reply_to)) {
    const auto found = by_name_.find(direct_reply_name_);
    if (found == by_name_.end() ||
        !consumers_.at(found->second).queue.starts_with(kReplyAddressPrefix)) {
      return Status(Code::kPreconditionFailed, "fast reply consumer does not exist");
    }
    reply_to = consumers_.at(found->second).queue;
    return Step::kDone;
  }
  const Result<Destination> destination = parse_destination(reply_to);
  if (!destination) return Status(kBadValue, "reply-to: " + destination.status().message());
  if (destination->kind != Destination::Kind::kTempQueue) return Step::kDone;
  if (destination->key.size() > kMaxNameBytes)
    return Status(kBadValue, fmt::format("reply-to: the name exceeds {} bytes", kMaxNameBytes));
  const std::string name = fmt::format("{}{}{}", kIdPrefix, kTempQueuePrefix, destination->key);
  if (const auto found = by_name_.find(name); found != by_name_.end()) {
    reply_to = consumers_.at(found->second).queue;
    return Step::kDone;
  }
  v1::Request declare;
  declare.mutable_queue_declare()->set_exclusive(true);
  declare.mutable_queue_declare()->set_auto_delete(true);
  context_.request(std::move(declare), [this, name](const v1::Reply& declared) {
    v1::Request request;
    request.mutable_consume()->set_no_ack(true);
    request.mutable_consume()->set_tag(printable(name));
    consume({.name = name, .queue = declared.queue_declare_ok().name()}, std::move(request), [] {});
  });
  return Step::kRetryLater;
}

// ---- ending subscriptions

Status Subscriptions::unsubscribe(const Frame& frame) {
  SEGUE_ASSIGN_OR_RETURN(name, subscription_name(frame));
  if (frame.find("id") == nullptr && frame.find("destination") == nullptr)
    return Status(kMissingId, "UNSUBSCRIBE must include a 'destination' or 'id' header");
  const auto found = by_name_.find(name);
  if (found == by_name_.end()) {
    return Status(kNothingToUnsubscribe,
                  fmt::format("UNSUBSCRIBE must refer to an existing subscription.\n"
                              "Subscription to {} not found.\n",
                              description_of(name)));
  }
  const std::uint64_t consumer = found->second;
  Subscription& subscription = consumers_.at(consumer);
  subscription.is_unsubscribed = true;
  const bool deletes_queue = subscription.topic && is_durable(frame) &&
                             subscription_queue(frame, *subscription.topic) == subscription.queue;
  const Callback done = receipt_for(frame, context_.receipts);
  cancel(consumer, [=, this, queue = subscription.queue] {
    end(consumer);
    if (!deletes_queue) return done();
    v1::Request removal;
    removal.mutable_queue_delete()->set_name(queue);
    context_.request(std::move(removal), [done](const v1::Reply&) { done(); });
  });
  return {};
}

void Subscriptions::cancel(std::uint64_t consumer, const Callback& done) {
  consumers_.at(consumer).cancelling = true;
  context_.link.flush_settlements();
  v1::Request request;
  request.mutable_cancel()->set_consumer(consumer);
  // An error means that the consumer has already ended.
  context_.requests.send(std::move(request),
                         [done](const v1::Reply&, const SharedBytes&) { done(); });
}

void Subscriptions::on_cancelled(const v1::ConsumerCancelled& notice) {
  const auto found = consumers_.find(notice.consumer());
  if (found == consumers_.end()) return;
  if (notice.timed_out_tag() != 0) {
    return context_.fail(
        Status(Code::kPreconditionFailed,
               "delivery acknowledgement on channel 1 timed out. " + notice.reason().text()));
  }
  if (std::exchange(found->second.cancelling, true)) return;
  // The client subscribes again only after the end of its connection.
  if (context_.fail_if_restarted(notice.reason()) || context_.postponed_failure) return;
  if (is_retryable(code_from_number(notice.reason().code()), notice.reason().cause()))
    return context_.fail(notice.reason());
  const std::string_view name = found->second.name;
  std::string header;
  context_.output.append_header(header, "subscription", name.substr(kIdPrefix.size()));
  const std::string text = fmt::format(
      "The server has canceled a subscription.\nNo more messages will be delivered for {}.\n{}",
      description_of(name), is_not_found(notice.reason()) ? "" : notice.reason().text());
  context_.output.error(Status(kSubscriptionCancelled, text), header);
  end(notice.consumer());
}

void Subscriptions::end(std::uint64_t consumer) {
  by_name_.erase(consumers_.at(consumer).name);
  ended_.push_back(consumer);
}

void Subscriptions::release_ended() {
  for (const std::uint64_t consumer : std::exchange(ended_, {})) {
    const auto entry = consumers_.extract(consumer);
    release(consumer, entry.mapped(), /*in_order=*/entry.mapped().is_unsubscribed);
  }
}

void Subscriptions::release_all() {
  for (auto& [consumer, subscription] : consumers_)
    release(consumer, subscription, context_.closes_in_order);
}

void Subscriptions::release(std::uint64_t consumer, Subscription& subscription, bool in_order) {
  std::vector<DeliveryTags::Run> runs;
  for (const auto& [first, last] : subscription.unsettled.ranges())
    runs.push_back({consumer, {first, last}, last});
  subscription.unsettled = {};
  unsettled_ranges_ -= runs.size();
  context_.link.return_unsettled(runs, in_order);
}

void Subscriptions::stop() {
  if (std::exchange(stopped_, true)) return;
  for (const auto& [consumer, subscription] : consumers_) {
    if (!subscription.cancelling) cancel(consumer, [] {});
  }
}

void Subscriptions::clear() {
  consumers_.clear();
  by_name_.clear();
  ended_.clear();
  unsettled_ranges_ = 0;
}

// ---- deliveries

std::string Subscriptions::convert_header(std::string_view serialized,
                                          v1::MessageHeader& header) const {
  context_.spend(4 * serialized.size());
  // The publisher's router has checked that the header can be parsed.
  if (!header.ParseFromArray(serialized.data(), static_cast<int>(serialized.size())))
    header.Clear();
  std::string lines;
  context_.output.append_header(lines, "destination",
                                format_destination(header.exchange(), header.routing_key()));
  append_properties(lines, header.properties(), context_.output);
  return lines;
}

void Subscriptions::on_delivery(const DeliveredBatch& delivery) {
  const auto found = consumers_.find(delivery.consumer());
  // Without acknowledgements, the messages have left their queue, so they are written even while
  // the connection closes.
  if (found == consumers_.end() || (!context_.delivering && found->second.mode != AckMode::kAuto)) {
    return context_.link.settle(delivery.consumer(), delivery.tags_from(0), v1::OUTCOME_RELEASE,
                                /*unseen=*/true);
  }
  Subscription& subscription = found->second;
  const bool needs_ack = subscription.mode != AckMode::kAuto;
  if (needs_ack) {
    unsettled_ranges_ -= subscription.unsettled.ranges().size();
    subscription.unsettled.add(delivery.tags_from(0));
    unsettled_ranges_ += subscription.unsettled.ranges().size();
  }
  deliveries_ += delivery.count();
  FrameWriter& output = context_.output;
  if (output.muted()) return;
  const v1::QueueDefinition* const queue = context_.find_queue(subscription.queue);
  const bool reports_count = queue != nullptr && is_quorum(*queue);
  const MessageBatch& messages = delivery.messages();
  const std::string_view name = subscription.name;
  const std::uint64_t start = output.offset();
  v1::MessageHeader header;
  std::string shared_lines, lines;
  for (std::uint32_t message = 0; message < delivery.count(); ++message) {
    const std::optional<std::uint64_t> offset = delivery.offset(message);
    if (message == 0 || messages.header_number(message) != messages.header_number(message - 1))
      shared_lines = convert_header(messages.header(message), header);
    const std::string id = fmt::format("{}@@{}@@{}", name, context_.session_name,
                                       subscription.tag_offset + delivery.tag(message));
    lines.clear();
    if (name.starts_with(kIdPrefix))
      output.append_header(lines, "subscription", name.substr(kIdPrefix.size()));
    if (needs_ack && output.version() == Version::k12) output.append_header(lines, "ack", id);
    rabbitmq::DeliveryCount count;
    if (reports_count) {
      count = rabbitmq::reported_delivery_count(context_.services.catalog.state(), context_.vhost,
                                                header, delivery.delivery_count(message));
    }
    if (count.value > 0)
      output.append_header(lines, kDeliveryCountHeader, std::to_string(count.value));
    if (offset) output.append_header(lines, kStreamOffset, std::to_string(*offset));
    const bool redelivered = count.value > 0 || delivery.redelivered(message);
    output.frame("MESSAGE", {{"message-id", id}, {"redelivered", redelivered ? "true" : "false"}},
                 lines += shared_lines, messages.body_view(message));
  }
  context_.link.on_delivered(delivery.consumer(), delivery.tag(delivery.count() - 1),
                             {start, output.offset() - 1});
}

Result<Subscriptions::Acknowledgement> Subscriptions::read_acknowledgement(
    const Frame& frame) const {
  const std::string_view header = context_.output.version() == Version::k12 ? "id" : "message-id";
  if (frame.find(header) == nullptr) {
    return Status(kMissingHeader,
                  fmt::format("\"{}\" must include the \"{}\" header\n", frame.command, header));
  }
  // The id is NAME@@SESSION@@NUMBER, and only the name can contain the separator.
  const std::string_view id = frame.text(header);
  const std::string_view front = id.substr(0, id.rfind("@@"));
  const std::string_view name = front.substr(0, front.rfind("@@"));
  const auto number = name.size() == front.size()
                          ? std::nullopt
                          : parse_integer<std::uint64_t>(id.substr(front.size() + 2));
  if (!number) {
    return Status(kInvalidHeader, fmt::format("\"{}\" must include a valid \"{}\" header\n",
                                              frame.command, header));
  }
  const auto found = by_name_.find(name);
  if (found == by_name_.end()) {
    return Status(kNothingToAck,
                  fmt::format("Message with id \"{}\" has no subscription", printable(id)));
  }
  const Subscription& subscription = consumers_.at(found->second);
  // A message of an earlier subscription with this name has been requeued, and gets the unused tag
  // 0.
  const std::uint64_t tag = *number - std::min(*number, subscription.tag_offset);
  if (front.substr(name.size() + 2) != context_.session_name || *number == 0 ||
      (tag != 0 && !subscription.unsettled.contains(tag))) {
    return Status(Code::kPreconditionFailed, fmt::format("unknown delivery tag {}", *number));
  }
  const v1::Outcome rejection =
      frame.flag("requeue").value_or(true) ? v1::OUTCOME_REQUEUE : v1::OUTCOME_REJECT;
  return Acknowledgement{found->second, tag, frame.command == "ACK" ? v1::OUTCOME_ACK : rejection};
}

void Subscriptions::settle(const Acknowledgement& acknowledgement) {
  const auto [consumer, tag, outcome] = acknowledgement;
  Subscription& subscription = consumers_.at(consumer);
  RangeSet& unsettled = subscription.unsettled;
  unsettled_ranges_ -= unsettled.ranges().size();
  const std::uint64_t first = subscription.mode == AckMode::kCumulative ? 0 : tag;
  for (NumberRange tags; unsettled.find_from(first, &tags) && tags.first <= tag;) {
    tags = {std::max(tags.first, first), std::min(tags.last, tag)};
    unsettled.remove(tags);
    context_.link.settle(consumer, tags, outcome);
  }
  unsettled_ranges_ += unsettled.ranges().size();
}

void Subscriptions::describe(v1::ChannelDescription& channel) const {
  channel.set_consumers(static_cast<std::uint32_t>(by_name_.size()));
  channel.set_prefetch_count(prefetch_count_);
  for (const auto& [consumer, subscription] : consumers_)
    channel.set_unacked(channel.unacked() + subscription.unsettled.count());
}

std::uint64_t Subscriptions::memory_bytes() const {
  constexpr std::uint64_t kSubscriptionBytes = 1024, kRangeBytes = 64;
  return consumers_.size() * kSubscriptionBytes + unsettled_ranges_ * kRangeBytes;
}

}  // namespace segue::router::stomp
