#include "router/protocols/mqtt/delivery/in_flight.h"

#include <algorithm>

namespace segue::router::mqtt {

namespace {

// The session's queue uses the packet ids up to this one, and all other messages the higher ones.
constexpr std::uint16_t kLastQueueId = 1 << 15;
// Leaves some of the higher packet ids free at all times.
constexpr std::uint32_t kMaxActiveExchanges = 1 << 14;
// Messages can expire or be purged while their exchanges are open. A resumed session keeps this
// many exchanges for each message of its prefetch limit, and abandons the older ones.
constexpr std::size_t kExchangesPerPrefetch = 8;

std::uint16_t id_of_position(std::uint64_t position) {
  return static_cast<std::uint16_t>((position - 1) % kLastQueueId + 1);
}

}  // namespace

void InFlight::restore(const v1::MqttSessionRecord& record) {
  std::vector<Exchanges::iterator> oldest_first;
  for (const Stored& stored : record.outbound()) {
    Exchange exchange{{}, 2, stored.state()};
    if (stored.has_position()) exchange.source.position = stored.position();
    const auto [entry, added] = exchanges_.emplace(stored.packet_id(), exchange);
    if (added) oldest_first.push_back(entry);
  }
  std::ranges::stable_sort(oldest_first, {},
                           [](Exchanges::iterator entry) { return entry->second.source.position; });
  const std::size_t limit = kExchangesPerPrefetch * context_.services.config.mqtt.prefetch;
  std::size_t remaining = oldest_first.size();
  for (const Exchanges::iterator entry : oldest_first) {
    const bool is_stale = remaining-- > limit || !entry->second.source.position;
    if (entry->second.state == Stored::STATE_AWAITS_PUBCOMP) {
      send_release(entry);
    } else if (is_stale) {
      abandon(entry);
    }
  }
}

void InFlight::describe(v1::MqttSessionRecord& record) const {
  for (const auto& [id, exchange] : exchanges_) {
    if (exchange.qos != 2) continue;
    Stored& stored = *record.add_outbound();
    stored.set_packet_id(id);
    stored.set_state(exchange.state);
    if (exchange.source.position) stored.set_position(*exchange.source.position);
  }
}

InFlight::Repeat InFlight::find_repeat(const Source& source) {
  const auto found = exchanges_.find(id_of_position(*source.position));
  if (found == exchanges_.end()) return Repeat::kNo;
  Exchange& exchange = found->second;
  if (exchange.qos != 2 || exchange.source.position != source.position) return Repeat::kNo;
  if (exchange.state == Stored::STATE_AWAITS_PUBREC && !exchange.active) return Repeat::kResend;
  exchange.source = source;
  if (exchange.state == Stored::STATE_COMPLETE) settle(found, v1::OUTCOME_ACK);
  return Repeat::kHandled;
}

bool InFlight::is_full() const {
  return active_count_ >=
         std::min<std::uint32_t>(context_.client.receive_maximum, kMaxActiveExchanges);
}

Step InFlight::start(const Source& source, std::uint8_t qos, std::uint16_t& packet_id) {
  const bool is_retained = source.consumer == 0;
  if (is_full() || (is_retained && retained_count_ >= context_.services.config.mqtt.prefetch)) {
    return Step::kRetryLater;
  }
  while (!source.position && (last_free_id_ <= kLastQueueId || exchanges_.contains(last_free_id_)))
    last_free_id_ = std::max<std::uint16_t>(last_free_id_ + 1, kLastQueueId + 1);
  const std::uint16_t id = source.position ? id_of_position(*source.position) : last_free_id_;
  if (const auto found = exchanges_.find(id); found != exchanges_.end()) {
    const Exchange& other = found->second;
    if (other.active || other.source.tag != 0) return Step::kRetryLater;
    const bool is_resend = qos == 2 && other.source.position == source.position &&
                           other.state == Stored::STATE_AWAITS_PUBREC;
    if (!is_resend) abandon(found);
    if (!is_resend && exchanges_.contains(id)) return Step::kRetryLater;
  }
  activate(exchanges_[id] = {source, qos});
  if (is_retained) ++retained_count_;
  if (qos == 2) record_.require_save();
  packet_id = id;
  return Step::kDone;
}

void InFlight::activate(Exchange& exchange) {
  if (!std::exchange(exchange.active, true)) ++active_count_;
}

void InFlight::send_release(Exchanges::iterator exchange) {
  activate(exchange->second);
  // From now on, the client would take a repeated PUBLISH for a new message.
  if (std::exchange(exchange->second.state, Stored::STATE_AWAITS_PUBCOMP) !=
      Stored::STATE_AWAITS_PUBCOMP) {
    record_.require_save();
  }
  context_.output.ack(Type::kPubRel, exchange->first);
}

void InFlight::abandon(Exchanges::iterator exchange) {
  // The client may never have received the message, so deliver it again if it does return.
  exchange->second.source.position.reset();
  if (exchange->second.state != Stored::STATE_COMPLETE) return send_release(exchange);
  exchanges_.erase(exchange);
  record_.save_later();
}

void InFlight::on_ack(Type type, const Ack& ack) {
  const auto found = exchanges_.find(ack.packet_id);
  if (found == exchanges_.end() || found->second.state == Stored::STATE_COMPLETE) {
    if (type == Type::kPubRec && !is_error(ack.reason))
      context_.output.ack(Type::kPubRel, ack.packet_id, {Reason::kPacketIdNotFound});
    return;
  }
  const Exchange& exchange = found->second;
  const bool is_first_reply = exchange.state == Stored::STATE_AWAITS_PUBREC;
  if ((type == Type::kPubAck) != (exchange.qos == 1) ||
      (type == Type::kPubComp && is_first_reply)) {
    // After a reconnect, a reply may concern an older message with the same id.
    if (!exchange.active) return;
    return context_.fail({Reason::kProtocolError, "the reply does not fit the message's QoS"});
  }
  if (is_first_reply && exchange.source.consumer == 0 && !exchange.source.position) {
    SEGUE_CHECK(retained_count_ > 0);
    if (--retained_count_ == 0) record_.save_later();
  }
  const bool is_refused = is_first_reply && is_error(ack.reason);
  if (type == Type::kPubRec && !is_refused) return send_release(found);
  complete(found, is_refused ? v1::OUTCOME_REJECT : v1::OUTCOME_ACK);
}

void InFlight::complete(Exchanges::iterator exchange, v1::Outcome outcome) {
  Exchange& ended = exchange->second;
  if (std::exchange(ended.active, false)) --active_count_;
  ended.state = Stored::STATE_COMPLETE;
  if (ended.source.tag != 0) settle(exchange, outcome);
  if (ended.qos == 2) record_.save_later();
  // A QoS 2 exchange must recognize its message until the queue can no longer redeliver it.
  if (ended.qos != 2 || !ended.source.position) exchanges_.erase(exchange);
}

void InFlight::settle(Exchanges::iterator exchange, v1::Outcome outcome) {
  const Source& source = exchange->second.source;
  context_.link.settle(source.consumer, {source.tag, source.tag}, outcome);
  if (exchange->second.qos == 2) completed_.emplace_back(exchange->first, source.tag);
}

void InFlight::flush_settlements() {
  if (completed_.empty()) return context_.link.flush_settlements();
  ++settling_;
  context_.link.flush_settlements(
      [this, errors = context_.link.settle_errors(), settled = std::exchange(completed_, {})] {
        --settling_;
        std::uint64_t newest = 0;
        for (const auto& [id, tag] : settled) {
          const auto found = exchanges_.find(id);
          if (found == exchanges_.end() || found->second.source.tag != tag) continue;
          found->second.source.tag = 0;
          if (errors != context_.link.settle_errors()) continue;
          newest = std::max(newest, found->second.source.position.value_or(0));
          exchanges_.erase(found);
        }
        forget_complete_before(newest);
        record_.save_later();
      });
}

// The queue delivers and logs in order. An earlier message that has not returned by now was
// acknowledged durably, although a failure or a takeover has hidden that.
void InFlight::forget_complete_before(std::uint64_t position) {
  std::erase_if(exchanges_, [&](const auto& entry) {
    const Source& source = entry.second.source;
    // Skip the messages of other priorities, whose positions differ by more than 2^32.
    return entry.second.state == Stored::STATE_COMPLETE && source.tag == 0 &&
           source.position < position && position - source.position.value_or(0) < UINT32_MAX;
  });
}

}  // namespace segue::router::mqtt
