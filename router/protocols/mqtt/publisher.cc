#include "router/protocols/mqtt/publisher.h"

#include "common/names/mqtt_names.h"
#include "router/protocols/mqtt/topics.h"
#include "router/rabbitmq/rules.h"

namespace segue::router::mqtt {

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
         topic_aliases_.size() * kMaxTopicBytes;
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
  Reply reply{packet.qos == 1 ? Type::kPubAck : Type::kPubRec, packet.packet_id};
  const auto known = packet.qos == 2 ? unreleased_.find(packet.packet_id) : unreleased_.end();
  const std::string& producer = session->identity().producer_id;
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
  if (subscriptions_.has_no_local() || packet.retain)
    header.mutable_properties()->mutable_mqtt()->set_client_id(context_.client.id);
  if (check(packet, *session, reply.outcome) == Step::kRetryLater) return Step::kRetryLater;
  if (is_error(reply.outcome.reason)) {
    if (packet.qos == 0) context_.fail(reply.outcome);
  } else if (known != unreleased_.end()) {
    resend(packet, known->second);
  } else {
    if (packet.qos == 2) {
      // This comes first, because it keeps the message from being sent before the record is saved.
      record_.require_save();
      Unreleased& added = unreleased_[packet.packet_id];
      added.set_packet_id(packet.packet_id);
      added.set_producer_id(producer);
      added.set_seq(last_seq_ + 1);
    }
    reply.seqs = send(packet);
    if (packet.qos > 0) unanswered_.add(reply.seqs);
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
  // The retained copy needs no permission, so it depends on that of the message itself.
  if (const auto error = context_.services.core.check_publish(session, context_.services.header)) {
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

NumberRange Publisher::send(const Publish& packet) {
  Services& services = context_.services;
  const auto add = [&](const v1::MessageHeader& header) {
    header.SerializeToString(&services.serialized_header);
    context_.batches.add(ChannelNumber{}, ++last_seq_, services.serialized_header, packet.payload,
                         /*needs_sync=*/packet.qos > 0);
  };
  const std::uint64_t first = last_seq_ + 1;
  add(services.header);
  if (packet.retain) add(retained_header(services.header, packet.topic, !packet.payload.empty()));
  return {first, last_seq_};
}

void Publisher::resend(const Publish& packet, const Unreleased& original) {
  // The highest epoch is accepted whatever the clocks of the two routers are.
  Courier::Job job{context_.client, original.producer_id(), UINT64_MAX, original.seq()};
  job.keeps_earlier = true;
  const v1::MessageHeader& header = job.headers.emplace_back(context_.services.header);
  if (packet.retain)
    job.headers.push_back(retained_header(header, packet.topic, !packet.payload.empty()));
  job.body = packet.payload;
  resend_ = std::make_unique<Courier>(context_.services, std::move(job),
                                      [this] { context_.owner.wake(); });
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
  context_.batches.on_confirm(confirm,
                              [this](ChannelNumber, NumberRange seqs, const v1::Error* error) {
                                if (error != nullptr) on_error(seqs, *error);
                                unanswered_.remove(seqs);
                              });
  // An error must take effect before the next batch tells the shards to forget its message.
  poll();
}

void Publisher::on_error(NumberRange seqs, const v1::Error& error) {
  const auto outcome = std::make_shared<const Outcome>(outcome_of(error));
  for (std::uint64_t seq = seqs.first; seq <= seqs.last; ++seq) {
    if (unanswered_.contains(seq)) {
      errors_.emplace(seq, outcome);
    } else if (!rabbitmq::may_drop_silently(error)) {
      context_.fail(*outcome);  // QoS 0 has no other way to report an error
    }
  }
}

void Publisher::poll() {
  if (resend_ != nullptr && resend_->poll())
    replies_.back().outcome = *std::exchange(resend_, nullptr)->poll();
  for (; replies_.size() > (resend_ == nullptr ? 0 : 1); replies_.pop_front()) {
    Reply& reply = replies_.front();
    if (!unanswered_.empty() && unanswered_.front().first <= reply.seqs.last) return;
    if (unroutable_.contains(reply.seqs.first))
      reply.outcome.reason = Reason::kNoMatchingSubscribers;
    unroutable_.remove_below(reply.seqs.last + 1);
    while (!errors_.empty() && errors_.begin()->first <= reply.seqs.last)
      reply.outcome = *errors_.extract(errors_.begin()).mapped();
    if (!stopped_) write(reply);
  }
}

void Publisher::write(Reply& reply) {
  const auto message =
      reply.type == Type::kPubRec ? unreleased_.find(reply.packet_id) : unreleased_.end();
  if (reply.is_repeat && message == unreleased_.end())
    reply.outcome = {Reason::kUnspecifiedError, "the first copy of the message was refused"};
  const bool failed = reply.type != Type::kPubComp && is_error(reply.outcome.reason);
  const bool may_be_stored = is_temporary(reply.outcome.reason);
  // A client that sends PUBREL too early may already have given the id to another message.
  if (message != unreleased_.end() && !may_be_stored && !reply.is_repeat &&
      (reply.seqs.first == 0 || reply.seqs.first == message->second.seq())) {
    if (failed) {
      // A resend must be a new message, because the shards would repeat their refusal.
      unreleased_.erase(message);
      record_.require_save();
    } else {
      message->second.clear_producer_id();
      message->second.clear_seq();
      record_.save_later();
    }
  }
  if (!failed || (!may_be_stored && context_.output.version() == Version::k5))
    return context_.output.ack(reply.type, reply.packet_id, reply.outcome);
  // The client resends its unacknowledged messages after it has reconnected.
  stopped_ = true;
  context_.batches.keep_from(reply.seqs.first);
  context_.fail(reply.outcome);
}

}  // namespace segue::router::mqtt
