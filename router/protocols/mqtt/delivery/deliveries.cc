#include "router/protocols/mqtt/delivery/deliveries.h"

#include <algorithm>
#include <utility>

#include "common/names/mqtt_topics.h"

namespace segue::router::mqtt {

namespace {

// A QoS 0 message is acknowledged once it is in the output, so no prefetch limit bounds the output.
constexpr std::uint64_t kMaxUnwrittenBytes = 128 << 10;
constexpr std::uint16_t kMaxOutboundAliases = 32;
// Lets a message with an expiry interval of 0 reach a subscriber that is waiting for it.
constexpr std::int64_t kExpiryToleranceMs = 250;

}  // namespace

void Deliveries::add(DeliveredBatch batch) {
  if (batch.consumer() == parts_.queue.consumer()) parts_.backlog.on_received(batch);
  unsent_bytes_ += batch.memory_bytes();
  unsent_.push_back({std::move(batch)});
}

const Message& Deliveries::convert(std::string_view header) {
  // Charge the conversion by size. Otherwise headers with thousands of user properties could delay
  // other connections.
  constexpr std::size_t kWorkPerHeaderByte = 4;
  context_.spend(kWorkPerHeaderByte * header.size());
  return context_.services.deliveries.convert(header);
}

bool Deliveries::output_is_full() const {
  return context_.output.unwritten_bytes() >= kMaxUnwrittenBytes;
}

void Deliveries::send() {
  if (parts_.in_flight.retained_count() == 0) retained_filters_.clear();
  const Step step = send_scans();
  // If a scan takes long, the next connection must be able to repeat it after a crash.
  if (!parts_.retained.scans().empty()) parts_.record.save_later();
  if (step == Step::kRetryLater || parts_.retained.defers_live_messages()) return;
  for (; !unsent_.empty(); release_first()) {
    if (send_batch(unsent_.front()) == Step::kRetryLater) return;
  }
}

Step Deliveries::send_scans() {
  RetainedReader& retained = parts_.retained;
  while (!retained.scans().empty()) {
    if (send_backlog(retained.scans().front().backlog_end) == Step::kRetryLater)
      return Step::kRetryLater;
    RetainedReader::Scan* const scan = retained.current();
    if (scan == nullptr) break;
    if (parts_.backlog.precedes(scan->backlog_end)) continue;  // an earlier scan has just ended
    if (send_retained(*scan) == Step::kRetryLater) return Step::kRetryLater;
  }
  return Step::kDone;
}

Step Deliveries::send_backlog(std::uint64_t mark) {
  Backlog& backlog = parts_.backlog;
  while (backlog.precedes(mark)) {
    if (unsent_.empty()) {
      backlog.await();
      parts_.retained.release_memory();
      return Step::kRetryLater;
    }
    const Step step = send_batch(unsent_.front(), mark);
    if (backlog.take_gap()) parts_.retained.discard_pages();
    if (step == Step::kDone) {
      release_first();
    } else if (backlog.precedes(mark)) {
      return step;
    }
  }
  return Step::kDone;
}

Step Deliveries::send_retained(RetainedReader::Scan& scan) {
  const Subscription* const subscription = parts_.subscriptions.find(scan.filter);
  if (subscription == nullptr) scan = {.filter = scan.filter, .backlog_end = 0, .more = false};
  for (; scan.has_message(); ++scan.next) {
    if (context_.must_yield()) return Step::kRetryLater;
    const Message& message = convert(scan.page->header(scan.next));
    Match match;
    match.add(*subscription, message, context_.client.id);
    if (!match.wanted || scan.overtaken.contains(message.topic)) continue;
    const std::uint8_t qos = std::min(message.qos, match.qos);
    const Step step = write(
        {message, scan.page->body_view(scan.next), {}, qos, true, false, match.id_properties});
    if (step == Step::kRetryLater) return step;
    if (qos > 0 && retained_filters_.insert(scan.filter).second) parts_.record.save_later();
  }
  return Step::kDone;
}

Step Deliveries::send_batch(Unsent& unsent, std::optional<std::uint64_t> until) {
  const Subscription* const shared = unsent.batch.consumer() == parts_.queue.consumer()
                                         ? nullptr
                                         : parts_.subscriptions.find(unsent.batch.consumer());
  if (shared == nullptr && unsent.batch.consumer() != parts_.queue.consumer())
    return Step::kDone;  // it has ended
  const std::uint64_t start = context_.output.offset();
  for (; unsent.next < unsent.batch.count() && !context_.must_yield(); ++unsent.next) {
    if (until && !parts_.backlog.precedes(*until)) break;
    if (send_message(unsent, shared) == Step::kRetryLater) break;
    if (shared == nullptr) parts_.backlog.on_sent();
  }
  if (const std::uint64_t end = context_.output.offset(); end > start)
    context_.link.on_delivered(unsent.batch.consumer(), unsent.batch.tag(unsent.next - 1),
                               {start, end - 1});
  return unsent.next == unsent.batch.count() ? Step::kDone : Step::kRetryLater;
}

Step Deliveries::send_message(const Unsent& unsent, const Subscription* shared) {
  InFlight::Source source{unsent.batch.consumer(), unsent.batch.tag(unsent.next)};
  if (shared == nullptr) source.position = unsent.batch.offset(unsent.next);
  // For a member of a shared subscription, a redelivery is a new message with a new packet id.
  const bool redelivered = source.position && unsent.batch.redelivered(unsent.next);
  const InFlight::Repeat repeat =
      source.position ? parts_.in_flight.find_repeat(source) : InFlight::Repeat::kNo;
  if (repeat == InFlight::Repeat::kHandled) return Step::kDone;

  const Message& message = convert(unsent.batch.messages().header(unsent.next));
  if (shared == nullptr && message.retain && !parts_.retained.scans().empty())
    parts_.retained.on_live_message(message.topic, parts_.backlog);
  Match match;
  if (shared != nullptr) {
    match.add(*shared, message, context_.client.id);
    if (!match.routed && !match.matched) match.add_unrouted(shared->options.qos);
  } else {
    match = parts_.subscriptions.match(message, context_.client.id);
    context_.spend(parts_.subscriptions.scanned_count() * (4 + message.topic.size()));
    // The subscription that selected the message may have ended while it was suspended.
    if (match.unrouted && message.from_mqtt_exchange &&
        !context_.check_read_right(message.routing_key)) {
      match = {};
      match.suspended = true;
    }
  }
  Discards& discards = context_.services.discards;
  if (!match.wanted) {
    if (match.matched) {
      ++discards.no_local;
    } else if (match.suspended) {
      count_discard(discards.not_authorized, "its subscription was suspended");
    } else {
      count_discard(discards.no_matching_filter, "its topic matched no filter");
    }
    trace_discard(unsent, match.matched ? "the subscription has No Local" : discard_reason_);
    settle(source, v1::OUTCOME_ACK);
    return Step::kDone;
  }
  if (match.read_at < message.repeats_since) {
    settle(source, v1::OUTCOME_ACK);  // the client has the original, and no older value after it
    return Step::kDone;
  }
  const bool retain = message.repeats_since != 0 || (message.retain && match.retain_as_published);
  const bool resends = repeat == InFlight::Repeat::kResend;
  const std::uint8_t qos = resends ? 2 : std::min(message.qos, match.qos);
  return write({message, unsent.batch.messages().body_view(unsent.next), source, qos, retain,
                resends || (qos == 1 && redelivered), match.id_properties});
}

Step Deliveries::write(const Outgoing& outgoing) {
  if (output_is_full()) return Step::kRetryLater;
  const Message& message = outgoing.message;
  Services& services = context_.services;
  const bool can_expire = message.expires_ms > 0;
  const std::int64_t remaining_ms = can_expire ? message.expires_ms - services.time.wall_ms : 0;
  std::string properties;
  if (context_.output.version() == Version::k5) {
    properties = message.properties;
    properties += outgoing.id_properties;
    const auto seconds = std::clamp<std::int64_t>((remaining_ms + 999) / 1000, 0, UINT32_MAX);
    if (can_expire)
      append_property(properties, PropertyId::kMessageExpiry, static_cast<std::uint32_t>(seconds));
  }
  PacketWriter::Delivery packet{
      message.topic, outgoing.qos,    outgoing.retain, outgoing.duplicate, 0,
      properties,    outgoing.payload};
  // The queue removes expired messages, except those that have waited here.
  const bool expired = remaining_ms < -kExpiryToleranceMs && !outgoing.duplicate;
  if (expired || !context_.output.fits(packet)) {
    count_discard(expired ? services.discards.expired : services.discards.too_large,
                  expired ? "it had expired" : "it exceeded the client's Maximum Packet Size");
    // A rejected message can be dead-lettered. Rejecting a dead letter could make it circle
    // forever.
    settle(outgoing.source, message.is_dead_letter ? v1::OUTCOME_ACK : v1::OUTCOME_REJECT);
    return Step::kDone;
  }
  if (outgoing.qos == 0) {
    settle(outgoing.source, v1::OUTCOME_ACK);
  } else if (parts_.in_flight.start(outgoing.source, outgoing.qos, packet.packet_id) ==
             Step::kRetryLater) {
    return Step::kRetryLater;
  }
  if (parts_.in_flight.is_full()) {
    narrow_prefetch();
  } else if (outgoing.qos == 0 && context_.client.receive_maximum < services.config.mqtt.prefetch) {
    widen_prefetch(outgoing.source.consumer);
  }
  std::string aliased_properties;
  context_.output.publish(with_alias(packet, aliased_properties));
  return Step::kDone;
}

PacketWriter::Delivery Deliveries::with_alias(const PacketWriter::Delivery& packet,
                                              std::string& properties) {
  const auto known = topic_aliases_.find(packet.topic);
  const bool is_new = known == topic_aliases_.end();
  const auto alias = static_cast<std::uint16_t>(is_new ? topic_aliases_.size() + 1 : known->second);
  if (alias > std::min(context_.client.topic_alias_maximum, kMaxOutboundAliases)) return packet;
  properties = packet.properties;
  append_property(properties, PropertyId::kTopicAlias, alias);
  PacketWriter::Delivery aliased = packet;
  aliased.properties = properties;
  if (!is_new) aliased.topic = {};
  if (!context_.output.fits(aliased)) return packet;
  if (is_new) topic_aliases_.emplace(packet.topic, alias);
  return aliased;
}

void Deliveries::widen_prefetch(std::uint64_t consumer) {
  if (consumer == 0 || widened_.contains(consumer)) return;
  std::erase_if(widened_, [this](std::uint64_t earlier) {
    return earlier != parts_.queue.consumer() && parts_.subscriptions.find(earlier) == nullptr;
  });
  widened_.insert(consumer);
  set_prefetch(consumer, context_.services.config.mqtt.prefetch);
}

void Deliveries::narrow_prefetch() {
  for (const std::uint64_t consumer : std::exchange(widened_, {}))
    set_prefetch(consumer, context_.prefetch_count());
}

void Deliveries::set_prefetch(std::uint64_t consumer, std::uint32_t count) {
  v1::Request request;
  request.mutable_qos()->set_consumer(consumer);
  request.mutable_qos()->set_prefetch_count(count);
  // An error means that the consumer has ended.
  context_.requests.send_once(std::move(request), [](const v1::Reply&, const SharedBytes&) {});
}

void Deliveries::settle(const InFlight::Source& source, v1::Outcome outcome) {
  if (source.tag != 0) context_.link.settle(source.consumer, {source.tag, source.tag}, outcome);
}

void Deliveries::count_discard(std::uint64_t& metric, const char* reason) {
  ++metric;
  ++discarded_;
  discard_reason_ = reason;
}

void Deliveries::trace_discard(const Unsent& unsent, const char* reason) const {
  TraceTable& traces = context_.services.core.traces();
  if (!traces.active()) return;
  const Subscription* const shared = parts_.subscriptions.find(unsent.batch.consumer());
  traces.examine(
      context_.client.vhost, unsent.batch.messages(), unsent.next, 1, {},
      [&](TraceTable::Entry& trace, std::uint32_t, v1::TraceEvent& event) {
        event.set_time_ms(context_.services.time.wall_ms);
        event.set_kind(v1::TraceEvent::KIND_DISCARD);
        event.set_queue(shared ? shared_queue_name(shared->filter) : parts_.queue.name());
        event.set_session(context_.link.id().value);
        event.set_detail(std::string("not sent to the client, because ") + reason);
        trace.add(event);
      });
}

void Deliveries::describe(v1::MqttConnection& connection) const {
  connection.set_discarded(discarded_);
  connection.set_discard_reason(discard_reason_);
}

void Deliveries::release_first() {
  const Unsent& unsent = unsent_.front();
  if (unsent.next < unsent.batch.count()) {
    context_.link.settle(unsent.batch.consumer(), unsent.batch.tags_from(unsent.next),
                         v1::OUTCOME_RELEASE, /*unseen=*/true);
  }
  unsent_bytes_ -= unsent.batch.memory_bytes();
  unsent_.pop_front();
}

void Deliveries::release_all() {
  while (!unsent_.empty()) release_first();
}

void Deliveries::describe(v1::MqttSessionRecord& record) const {
  std::set<std::string> filters;
  if (parts_.in_flight.retained_count() > 0) filters = retained_filters_;
  for (const RetainedReader::Scan& scan : parts_.retained.scans()) {
    const Subscription* const subscription = parts_.subscriptions.find(scan.filter);
    if (subscription != nullptr && subscription->options.qos > 0) filters.insert(scan.filter);
  }
  for (const std::string& filter : filters) record.add_retained_filters(filter);
}

}  // namespace segue::router::mqtt
