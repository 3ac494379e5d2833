#include "router/protocols/mqtt/publish/publisher.h"

#include "common/names/mqtt_names.h"
#include "common/names/mqtt_topics.h"
#include "common/proto_helpers/throttle.h"
#include "router/base/errors.h"
#include "router/catalog/connection_fences.h"
#include "router/rabbitmq/rules.h"

namespace segue::router::mqtt {

namespace {

constexpr Duration kSpaceCheckInterval = std::chrono::milliseconds(500);

}  // namespace

void Publisher::restore(const v1::MqttSessionRecord& record) {
  for (const Unreleased& message : record.inbound())
    unreleased_.emplace(message.packet_id(), message);
}

void Publisher::describe(v1::MqttSessionRecord& record) const {
  for (const auto& [id, message] : unreleased_) *record.add_inbound() = message;
}

std::uint64_t Publisher::memory_bytes() const {
  constexpr std::uint64_t kEntryBytes = 160;
  return (replies_.size() + errors_.size() + unreleased_.size()) * kEntryBytes +
         topic_aliases_.size() * kMaxTopicBytes + sender_.memory_bytes();
}

// ---- packets

Violation Publisher::resolve_alias(Publish& packet) {
  const PropertyList::Entry* const property = packet.properties.find(PropertyId::kTopicAlias);
  if (property == nullptr) return {};
  if (property->number == 0 || property->number > kMaxInboundAlias)
    return Outcome{Reason::kInvalidTopicAlias, "the topic alias is not between 1 and 64"};
  std::string& topic = topic_aliases_[static_cast<std::uint16_t>(property->number)];
  // Truncate a topic that is too long, to bound the memory. It stays too long, so it is refused.
  if (!packet.topic.empty()) topic = packet.topic.substr(0, kMaxTopicBytes + 1);
  if (topic.empty()) return Outcome{Reason::kProtocolError, "the topic alias has not been set"};
  packet.topic = topic;
  return {};
}

Step Publisher::publish(Publish& packet) {
  const Session* const session = context_.link.session();
  if (session == nullptr) return Step::kRetryLater;  // the connection is about to close
  if (const Violation violation = resolve_alias(packet)) {
    context_.fail(*violation);
    return Step::kDone;
  }
  if (shortage_ != nullptr && packet.qos > 0) return Step::kDone;  // the client resends it
  if (packet.qos == 2 && !unreleased_.contains(packet.packet_id) &&
      record_.await_fence() == Step::kRetryLater) {
    return Step::kRetryLater;
  }
  Reply reply{packet.qos == 1 ? Type::kPubAck : Type::kPubRec, packet.packet_id};
  const auto known = packet.qos == 2 ? unreleased_.find(packet.packet_id) : unreleased_.end();
  const std::string& producer = session->ledger()->options().producer_id;
  if (known != unreleased_.end() &&
      (known->second.seq() == 0 || known->second.producer_id() == producer)) {
    reply.is_repeat = known->second.seq() != 0;
    replies_.push_back(std::move(reply));
    return Step::kDone;
  }

  v1::MessageHeader& header = context_.services.header;
  header.set_exchange(context_.services.config.mqtt.exchange);
  constexpr std::size_t kWorkPerProperty = 150;
  context_.spend(kWorkPerProperty * packet.properties.entries.size());
  fill_header(packet, context_.services.time.wall_ms, header);
  // A retained message can also meet a later subscription of its publisher.
  if (subscriptions_.has_no_local() || packet.retain || context_.client.is_bridge)
    header.mutable_properties()->mutable_mqtt()->set_client_id(context_.client.id);
  if (check(packet, *session, reply.outcome) == Step::kRetryLater) return Step::kRetryLater;
  if (is_error(reply.outcome.reason)) {
    if (packet.qos == 0) context_.fail(reply.outcome);
  } else if (known != unreleased_.end()) {
    resend(packet, known->second);
  } else {
    if (packet.qos == 2) add_unreleased(packet, producer);
    const BodyView body = context_.socket.input().body(packet.payload);
    reply.seqs = sender_.send(header, packet.topic, body, /*needs_sync=*/packet.qos > 0);
    if (packet.qos > 0) unanswered_.add(reply.seqs);
    if (auto& topics = context_.services.will_topics; packet.retain && !topics.empty()) {
      const auto topic = topics.find({context_.client.vhost, std::string(packet.topic)});
      if (topic != topics.end()) ++topic->second.client_messages;
    }
  }
  if (packet.qos > 0) replies_.push_back(std::move(reply));
  return Step::kDone;
}

Step Publisher::check(const Publish& packet, const Session& session, Outcome& refusal) {
  if (packet.topic.size() > kMaxTopicBytes) {
    refusal = {Reason::kInvalidTopic, "the topic is longer than 255 bytes"};
    return Step::kDone;
  }
  if (!packet.retain) return Step::kDone;
  // The retained copy goes to an internal queue, for which no permission is checked. Check the
  // message first, or a client could retain a value on a topic that it may not publish to.
  if (const auto error =
          context_.services.core.check_publish(session, context_.services.header, context_.turn)) {
    refusal = outcome_of(*error);
    return Step::kDone;
  }
  if (declare_error_ != nullptr) {
    refusal = *std::exchange(declare_error_, nullptr);
    return Step::kDone;
  }
  if (context_.find_queue(kMqttRetainedQueue) != nullptr) return Step::kDone;
  context_.request(internal_declare(kMqttRetainedQueue),
                   [this](const v1::Reply& reply, const SharedBytes&) {
                     if (reply.has_error())
                       declare_error_ = std::make_unique<Outcome>(outcome_of(reply.error()));
                   });
  return Step::kRetryLater;
}

void Publisher::add_unreleased(const Publish& packet, const std::string& producer) {
  // This keeps the message from being sent before the record is saved.
  record_.require_save();
  Unreleased& added = unreleased_[packet.packet_id];
  added.set_packet_id(packet.packet_id);
  added.set_producer_id(producer);
  added.set_seq(sender_.next_seq());
  if (packet.retain) added.set_retained_at(context_.services.fences.clock().now());
}

void Publisher::resend(const Publish& packet, const Unreleased& original) {
  DetachedPublisher::Job job{context_.client, original.producer_id(), original.seq(),
                             /*is_resend=*/true};
  job.header = context_.services.header;
  job.topic = packet.topic;
  job.body = packet.payload;
  resend_ = std::make_unique<DetachedPublisher>(context_.services, std::move(job),
                                                [this] { context_.owner.wake(); });
}

void Publisher::finish_resend() {
  const std::unique_ptr<DetachedPublisher> resender = std::move(resend_);
  Reply& reply = replies_.back();
  reply.outcome = *resender->poll();
  // The earlier connection may have sent the message without its copy, which is stored only now.
  const DetachedPublisher::Job& job = resender->job();
  const auto original = unreleased_.find(reply.packet_id);
  const std::uint64_t since = original == unreleased_.end() ? 0 : original->second.retained_at();
  if (since == 0 || !job.header.properties().mqtt().retain() || is_error(reply.outcome.reason))
    return;
  reply.seqs.last = sender_.next_seq();
  unanswered_.add({reply.seqs.last, reply.seqs.last});
  sender_.repeat(job.header, job.body, since, /*report_as=*/reply.seqs.last);
}

void Publisher::release(std::uint16_t packet_id) {
  Reply reply{Type::kPubComp, packet_id};
  if (unreleased_.erase(packet_id) == 0) {
    reply.outcome.reason = Reason::kPacketIdNotFound;
  } else {
    record_.require_save();  // after the PUBCOMP, the client may use the id for a new message
  }
  replies_.push_back(std::move(reply));
}

// ---- outcomes

void Publisher::on_confirm(const v1::Confirm& confirm) {
  if (context_.output.version() == Version::k5 && !unanswered_.empty()) {
    for (const v1::Range& seqs : confirm.unroutable()) {
      for (std::uint64_t seq = seqs.first(); seq <= seqs.last(); ++seq) {
        if (unanswered_.contains(seq)) unroutable_.add({seq, seq});
      }
    }
  }
  sender_.on_confirm(confirm, [this](NumberRange seqs, const v1::Error* error) {
    if (error != nullptr) on_error(seqs, *error);
    unanswered_.remove(seqs);
    if (!counted_.empty()) counted_.remove(seqs);
  });
  // Handle the errors first, because the next batch lets the shards forget the failed messages.
  poll();
}

void Publisher::on_error(NumberRange seqs, const v1::Error& error) {
  const auto outcome = std::make_shared<const Outcome>(outcome_of(error));
  for (std::uint64_t seq = seqs.first; seq <= seqs.last; ++seq) {
    if (unanswered_.contains(seq)) {
      errors_.emplace(seq, outcome);
    } else if (outcome->full != Outcome::Full::kNothing ||
               router::is_temporary(code_from_number(error.code()))) {
      // A retained message counts once, whether its copy, the message itself or both are refused.
      if (!counted_.contains(seq)) ++context_.services.discards.no_space;
      if (sender_.is_copy(seq)) counted_.add({seq + 1, seq + 1});
    } else if (!rabbitmq::may_drop_silently(error)) {
      context_.fail(*outcome);  // QoS 0 has no other way to report an error
    }
  }
}

void Publisher::poll() {
  if (context_.services.time.now >= next_timer()) check_space();
  if (resend_ != nullptr && resend_->poll()) finish_resend();
  for (; replies_.size() > (resend_ == nullptr ? 0 : 1); replies_.pop_front()) {
    Reply& reply = replies_.front();
    if (!unanswered_.empty() && unanswered_.front().first <= reply.seqs.last) return;
    if (reply.seqs.first != 0 && unroutable_.contains(reply.seqs.last))
      reply.outcome.reason = Reason::kNoMatchingSubscribers;
    unroutable_.remove_below(reply.seqs.last + 1);
    while (!errors_.empty() && errors_.begin()->first <= reply.seqs.last)
      reply.outcome = *errors_.extract(errors_.begin()).mapped();
    if (!stopped_ || reply.type == Type::kPubComp) write(reply);
  }
}

void Publisher::write(Reply& reply) {
  const auto message =
      reply.type == Type::kPubRec ? unreleased_.find(reply.packet_id) : unreleased_.end();
  if (reply.is_repeat && message == unreleased_.end())
    reply.outcome = {Reason::kUnspecifiedError, "the first copy of the message was refused"};
  const bool failed = reply.type != Type::kPubComp && is_error(reply.outcome.reason);
  if (failed && (is_temporary(reply.outcome.reason) || context_.output.version() != Version::k5))
    return leave_unacknowledged(reply);
  // A client that sends PUBREL too early may already have given the id to another message.
  if (message != unreleased_.end() && !reply.is_repeat &&
      (reply.seqs.first == 0 || reply.seqs.first == message->second.seq())) {
    if (failed) {
      // The error ends the exchange, so the client may use the id for a new message.
      unreleased_.erase(message);
      record_.require_save();
    } else {
      message->second.clear_producer_id();
      message->second.clear_seq();
      message->second.clear_retained_at();
      record_.save_later();
    }
  }
  context_.output.ack(reply.type, reply.packet_id, reply.outcome);
}

void Publisher::leave_unacknowledged(const Reply& reply) {
  // The client resends its unacknowledged messages after it has reconnected. A QoS 2 message keeps
  // its identity, so the queues that have it already do not get it again.
  stopped_ = true;
  if (!unreleased_.empty()) context_.batches.keep_from(reply.seqs.first);
  context_.services.log.warn("mqtt_publishes_refused", {{"vhost", context_.client.vhost},
                                                        {"client", context_.client.id},
                                                        {"reason", reply.outcome.text}});
  if (reply.outcome.full == Outcome::Full::kNothing) return context_.fail(reply.outcome);
  shortage_ = std::make_unique<Outcome>(reply.outcome);
  check_space_at_ = context_.services.time.now + kSpaceCheckInterval;
}

void Publisher::check_space() {
  check_space_at_ = context_.services.time.now + kSpaceCheckInterval;
  const auto shortage = lasting_shortage(context_.services, context_.client.vhost, *shortage_);
  if (const Session* const session = context_.link.session(); session != nullptr && shortage) {
    const v1::Throttle cause =
        *shortage == v1::THROTTLE_BACKLOG
            ? context_.services.core.stopped_queues().throttle(*session, shortage_->queue)
            : make_throttle(*shortage);
    return session->ledger()->report_throttle(cause, context_.services.time.now);
  }
  context_.fail({Reason::kServerUnavailable,
                 "publishes were refused for lack of space, which is available again; reconnect "
                 "and resend the unacknowledged ones"});
}

}  // namespace segue::router::mqtt
