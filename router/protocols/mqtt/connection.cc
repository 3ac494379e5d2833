#include "router/protocols/mqtt/connection.h"

#include <fmt/format.h>

#include <algorithm>

#include "common/rules/catalog_checks.h"
#include "router/base/errors.h"
#include "router/catalog/connection_fences.h"

namespace segue::router::mqtt {

namespace {

// The largest packet before the login, as in RabbitMQ.
constexpr std::size_t kMaxConnectBytes = 64 << 10;
// How long a connection waits for the earlier ones with its client id, and for their wills.
constexpr Duration kTakeoverWait = std::chrono::milliseconds(2500);
// A displaced connection keeps reading until its client has been quiet for a while, up to a limit.
constexpr Duration kQuietTime = std::chrono::milliseconds(20);
constexpr Duration kDisplacedInputTime = std::chrono::seconds(1);
// A CONNECT that is younger than this counts as new. The kernel measures its age only coarsely.
constexpr Duration kMinConnectAge = std::chrono::milliseconds(100);

const char* version_text(Version version) {
  if (version == Version::k31) return "3.1";
  return version == Version::k311 ? "3.1.1" : "5.0";
}

Outcome taken_over() {
  return {Reason::kSessionTakenOver, "another connection has the same client id"};
}

/// Returns true if the same CONNECT would be refused again. A quota, the state of the client's
/// session or a race with another connection may have changed by then.
bool is_final_refusal(const Outcome& outcome) {
  return !outcome.is_retryable && !is_temporary(outcome.reason) &&
         outcome.reason != Reason::kQuotaExceeded && outcome.reason != Reason::kImplementationError;
}

}  // namespace

Connection::Connection(Services& services, ClientIds& client_ids, const tcp::SocketEvent& opened,
                       std::function<void()> on_work)
    : SessionConnection(kProfile, services, context_, context_.output, opened, std::move(on_work)),
      client_ids_(client_ids),
      context_(services, opened, *this),
      record_(
          context_,
          [this](v1::MqttSessionRecord& record) {
            publisher_.describe(record);
            in_flight_.describe(record);
            deliveries_.describe(record);
            if (is_storing_session_ && will_ != nullptr)
              save_will(context_.services, client(), *will_, record);
          },
          [this](const v1::MqttSessionRecord& late) { publisher_.restore(late); }) {}

void Connection::resume() {
  const bool was_deferred = record_.defers_output();
  record_.poll();
  publisher_.poll();
  retained_.poll();
  backlog_.poll();
  queue_.poll();
  // Release the output now, because the next packet may defer it again.
  if (was_deferred) context_.socket.flush();
  if (stage_ == Stage::kOpen || context_.failure || is_closing()) return;
  if (stage_ == Stage::kClaimingId) claim_client_id();
  if (stage_ == Stage::kAwaitingRouters || stage_ == Stage::kAwaitingPredecessor)
    await_predecessors();
}

void Connection::advance() {
  context_.batches.flush();
  subscriber_.advance();
  publisher_.poll();
  if (displaced_deadline_) finish_displacement();
  const bool may_deliver = context_.accepted && context_.delivering && !context_.failure &&
                           !displaced_deadline_ && subscriber_.allows_deliveries() &&
                           !record_.pauses_input();
  if (may_deliver) {
    deliveries_.send();
    context_.awaits_output = deliveries_.output_is_full();
  }
  in_flight_.flush_settlements();
  record_.write();
  if (context_.accepted && !is_closing()) pings_.poll(record_.defers_output());
}

std::uint64_t Connection::memory_bytes() const {
  constexpr std::uint64_t kExchangeBytes = 96;
  return SessionConnection::memory_bytes() + publisher_.memory_bytes() +
         deliveries_.memory_bytes() + subscriptions_.memory_bytes() + subscriber_.memory_bytes() +
         kExchangeBytes * in_flight_.size() + (will_ == nullptr ? 0 : will_->memory_bytes());
}

void Connection::describe_mqtt(v1::MqttConnection& description) const {
  description.set_keep_alive_seconds(terms_.keep_alive_seconds);
  description.set_in_flight(static_cast<std::uint32_t>(in_flight_.size()));
  subscriber_.describe(description);
  deliveries_.describe(description);
  if (will_ == nullptr) return;
  v1::MqttConnection::Will& will = *description.mutable_will();
  will.set_topic(will_->topic);
  will.set_qos(will_->qos);
  will.set_retain(will_->retain);
  will.set_delay_seconds(will_->delay_seconds);
  will.set_payload_bytes(will_->payload.size());
}

// ---- timers

TimePoint Connection::next_deadline() const {
  if (stage_ == Stage::kAwaitingRouters || stage_ == Stage::kAwaitingPredecessor)
    return takeover_deadline_;
  if (displaced_deadline_.value_or(TimePoint::max()) != TimePoint::max())
    return context_.services.time.now;  // finish_displacement() checks on each tick
  return std::min({record_.next_timer(), retained_.next_timer(), backlog_.next_timer(),
                   publisher_.next_timer(), subscriber_.next_timer(), pings_.next_timer()});
}

void Connection::on_silence() {
  // A client cannot be expected to send anything while its packets wait for the router.
  if (context_.pending_requests > 0 || context_.batches.stalled()) return;
  context_.fail({Reason::kKeepAliveTimeout,
                 fmt::format("the client sent nothing for 1.5 times its keep alive of {} s",
                             terms_.keep_alive_seconds)});
}

// ---- session events

void Connection::on_session_frame(v1::RouterFrame& frame, const SharedBytes& /*bodies*/) {
  if (frame.has_confirm()) publisher_.on_confirm(frame.confirm());
  if (frame.has_consumer_cancelled()) on_consumer_cancelled(frame.consumer_cancelled());
}

void Connection::on_session_closed(const v1::Close& close) {
  Outcome outcome = outcome_of(close);
  const Code code = code_from_number(close.code());
  if (!has_opened() && (code == Code::kAccessRefused || code == Code::kNotFound) &&
      close.cause().reason() != Cause::NO_VHOST_ACCESS) {
    outcome.reason = Reason::kBadCredentials;
    if (lacks_credentials_ && code == Code::kAccessRefused)
      outcome.text = "the client has sent no credentials; give it some, or set mqtt.anonymous_user";
  }
  // The will must not reach a new virtual host with the same name.
  if (close.cause().reason() == Cause::VHOST_DELETED) will_.reset();
  context_.fail(std::move(outcome));
}

void Connection::on_consumer_cancelled(const v1::ConsumerCancelled& notice) {
  if (!subscriber_.uses(notice.consumer())) return;
  const v1::Error& error = notice.reason();
  if (error.cause().reason() == Cause::CONSUMER_DISPLACED) return context_.fail(taken_over());
  if (closed_by_client() && is_not_found(error)) return;  // the session has ended with its queue
  // MQTT cannot tell a client that one subscription has ended.
  context_.fail(is_not_found(error) ? Outcome{Reason::kAdministrativeAction, error.text()}
                                    : outcome_of(error));
}

// ---- the handshake

Violation Connection::on_connect(const Packet& packet) {
  if (packet.type != Type::kConnect)
    return Outcome{Reason::kProtocolError, "the first packet is not a CONNECT"};
  Connect connect;
  const Violation malformed = parse(packet, connect);
  context_.output.configure(connect);
  set_client_name(connect.client_id);
  if (malformed) return malformed;
  const MqttConfig& config = context_.services.config.mqtt;
  if (connect.will) connect_body_ = packet.body;
  Client& client = context_.client;
  if (Violation violation = read_client(connect, config, client, terms_)) return violation;
  if (terms_.has_assigned_id) client.id = unique_name();

  const CatalogView& catalog = context_.services.catalog;
  if (!catalog.ready() && connect.user.find(':') != std::string_view::npos)
    return Outcome{Reason::kServerUnavailable, "the router does not know the virtual hosts yet"};
  const std::optional<std::size_t> prefix = vhost_length(connect.user, catalog.state());
  const std::string_view user = connect.user.substr(prefix ? *prefix + 1 : 0);
  client.vhost = prefix ? connect.user.substr(0, *prefix) : config.vhost;

  stage_ = Stage::kLoggingIn;
  Credentials credentials = credentials_or_default(user, connect.password, config.anonymous_user);
  lacks_credentials_ = credentials.user.empty() && credentials.password.empty();
  const Status started = log_in({.credentials = std::move(credentials),
                                 .vhost = client.vhost,
                                 .heartbeat = std::chrono::seconds(terms_.keep_alive_seconds),
                                 .protocol_version = version_text(connect.version),
                                 .client_name = client.id,
                                 .client_id = client.id});
  if (started.is_ok()) return {};
  const bool is_refused = started.code() == Code::kAccessRefused;
  return Outcome{is_refused ? Reason::kBadCredentials : Reason::kServerUnavailable,
                 started.message()};
}

void Connection::claim_client_id() {
  Session* const session = context_.link.session();
  if (session == nullptr) return;  // the connection is about to close
  // A client that has given up waiting may have a newer session at another router, which this
  // CONNECT must not end. The socket's next event shows whether more packets follow.
  if (context_.socket.input().unread().empty() && context_.socket.peer_has_closed()) return;
  if (const Status accepting = context_.services.core.check_accepting(); !accepting)
    return context_.fail({Reason::kServerUnavailable, accepting.message()});
  if (!connect_body_.empty()) read_will();
  Services& services = context_.services;
  std::uint64_t epoch = services.fences.clock().next();
  // A CONNECT that has waited through a pause of this router is older than those that the other
  // routers have accepted meanwhile.
  const Duration age =
      services.time.recent_pause > Duration::zero() ? context_.socket.input_age() : Duration();
  if (age >= kMinConnectAge)
    epoch -= std::min<std::uint64_t>(epoch, age / std::chrono::microseconds(1));
  set_identity(context_, *session, epoch);
  // No other connection can have an id that this router has just made up.
  stage_ = terms_.has_assigned_id ? Stage::kAwaitingPredecessor : Stage::kAwaitingRouters;
  takeover_deadline_ = services.time.now + kTakeoverWait;
  client_ids_.claim(*this);
}

void Connection::read_will() {
  constexpr std::size_t kWorkPerProperty = 150;
  const std::string body = std::exchange(connect_body_, {});
  Connect connect;
  const Violation malformed = parse({Type::kConnect, 0, body, body.size()}, connect);
  SEGUE_CHECK(!malformed);  // on_connect() has parsed the same bytes
  context_.spend(kWorkPerProperty * connect.will->properties.entries.size());
  will_ = std::make_unique<Will>(*connect.will, context_.services.config.mqtt.exchange);
}

void Connection::on_announced(Takeover result) {
  context_.takeover = result;
  stage_ = Stage::kAwaitingPredecessor;
  wake();
}

void Connection::await_predecessors() {
  if (awaits_routers() || client_ids_.has_predecessor(*this)) {
    if (context_.services.time.now < takeover_deadline_) return;
    context_.takeover = Takeover::kTimedOut;
  }
  // From now on, the nodes refuse whatever the predecessors have left undone.
  const bool may_have_predecessor = context_.takeover != Takeover::kComplete;
  context_.services.fences.add(*client().fence, /*is_urgent=*/may_have_predecessor, [this] {
    will_.reset();
    context_.fail(taken_over());
    wake();
  });
  open_session();
}

void Connection::open_session() {
  stage_ = Stage::kOpeningSession;
  // The record comes last, so that a connection that fails meanwhile cannot overwrite it.
  const auto on_record = [this](const v1::MqttSessionRecord& record) {
    if (record.retained_filters().empty()) return accept(record);
    backlog_.measure([this, record] { accept(record); });
  };
  const auto read_record = [this, on_record] {
    record_.open(queue_.is_durable() ? queue_.id() : 0, queue_.is_resumed(), on_record);
  };
  queue_.open([this, read_record](const Outcome& outcome) {
    if (is_error(outcome.reason)) return context_.fail(outcome);
    subscriber_.resume(read_record);
  });
}

void Connection::accept(const v1::MqttSessionRecord& record) {
  context_.output.accept(queue_.is_resumed(), accept_properties(context_, terms_));
  context_.socket.flush();  // the packets that follow may defer the output until a sync
  context_.accepted = true;
  context_.services.refusals.remove({client().vhost, client().id});
  stage_ = Stage::kOpen;
  set_heartbeats(Duration::zero(), std::chrono::milliseconds(1500 * terms_.keep_alive_seconds));
  publisher_.restore(record);
  in_flight_.restore(record);
  for (const std::string& filter : record.retained_filters())
    retained_.start(filter, backlog_.end(), nullptr);
  if (record.retained_filters_size() > 0) record_.save_later();
  if (record.has_will()) record_.save_now();  // which cancels it
  // Start now, because a predecessor may be changing the expiry of a client that never subscribes.
  (void)queue_.await_earlier_changes();
}

// ---- input

bool Connection::is_input_paused() const {
  // Packets wait until the client id is claimed. Without any, a disconnect must still be noticed,
  // because claim_client_id() does not act for a client that has left.
  if (stage_ == Stage::kClaimingId) return !context_.socket.input().unread().empty();
  if (stage_ != Stage::kOpen) return stage_ != Stage::kAwaitingConnect;
  return context_.pending_requests > 0 || !subscriber_.idle() || !publisher_.ready() ||
         record_.pauses_input();
}

Step Connection::read_frame() {
  InputBuffer& input = context_.socket.input();
  const std::size_t max_bytes =
      context_.accepted ? context_.services.config.limits.max_message_bytes : kMaxConnectBytes;
  std::optional<Packet> packet;
  Violation violation = peek_packet(input, context_.output.version(), max_bytes, packet);
  Step step = packet ? Step::kDone : Step::kRetryLater;
  if (packet) violation = on_packet(*packet, step);
  if (violation) context_.fail(*std::move(violation));
  if (step == Step::kDone) input.consume(packet->size);
  if (step == Step::kDone && !subscriber_.idle()) join_packets(packet->type);
  last_packet_at_ = context_.services.time.now;
  return step;
}

void Connection::join_packets(Type type) {
  InputBuffer& input = context_.socket.input();
  const Version version = context_.output.version();
  const std::size_t max_bytes = context_.services.config.limits.max_message_bytes;
  while (subscriber_.has_room_to_join() && !input.unread().empty()) {
    std::optional<Packet> packet;
    Subscribe subscribe;
    // A malformed packet stays in the input, and is reported after the earlier ones are answered.
    if (peek_packet(input, version, max_bytes, packet) || !packet || packet->type != type ||
        parse(*packet, version, subscribe))
      return;
    subscriber_.join(std::move(subscribe));
    input.consume(packet->size);
  }
}

Violation Connection::on_packet(const Packet& packet, Step& step) {
  if (stage_ == Stage::kAwaitingConnect) return on_connect(packet);
  const Version version = context_.output.version();
  switch (packet.type) {
    case Type::kPublish: {
      Publish publish;
      if (Violation violation = parse(packet, version, publish)) return violation;
      step = publisher_.publish(publish);
      return {};
    }
    case Type::kPubAck:
    case Type::kPubRec:
    case Type::kPubRel:
    case Type::kPubComp:
    case Type::kDisconnect: {
      Ack ack;
      if (Violation violation = parse(packet, version, ack)) return violation;
      if (packet.type == Type::kDisconnect) return on_disconnect(ack);
      if (packet.type == Type::kPubRel) {
        publisher_.release(ack.packet_id);
      } else {
        in_flight_.on_ack(packet.type, ack);
      }
      return {};
    }
    case Type::kSubscribe:
    case Type::kUnsubscribe: {
      Subscribe subscribe;
      if (Violation violation = parse(packet, version, subscribe)) return violation;
      subscriber_.start(packet.type, std::move(subscribe));
      return {};
    }
    case Type::kPingReq:
      if (!packet.body.empty()) return Outcome{Reason::kMalformedPacket, "a PINGREQ has a body"};
      pings_.on_request(record_.defers_output());
      return {};
    default:
      return Outcome{Reason::kProtocolError, fmt::format("a packet of type {} is not expected",
                                                         static_cast<int>(packet.type))};
  }
}

Violation Connection::on_disconnect(const Ack& packet) {
  std::uint32_t& expiry = context_.client.session_expiry_seconds;
  if (const auto* const property = packet.properties.find(PropertyId::kSessionExpiry)) {
    if (terms_.requested_expiry_seconds == 0 && property->number != 0)
      return Outcome{Reason::kProtocolError, "a session without an expiry cannot get one later"};
    if (expiry != 0) expiry = granted_expiry(context_.services.config.mqtt, property->number);
  }
  if (packet.reason == Reason::kSuccess) will_.reset();
  close_gracefully(is_error(packet.reason));
  return {};
}

// ---- closing

void Connection::displace(const v1::ClientIdClaim* claim) {
  wake();
  if (claim == nullptr) return context_.fail({Reason::kShuttingDown, "the router is stopping"});
  if (will_ != nullptr && std::min(will_->delay_seconds, client().session_expiry_seconds) > 0) {
    // The will is due only if the new connection ends the session.
    will_->delay_seconds = 0;
    if (!claim->clean_start()) will_.reset();
  }
  // Some clients publish and disconnect without waiting for their CONNACK.
  if (!context_.accepted && context_.socket.input().unread().empty())
    return context_.fail(taken_over());
  if (!displaced_deadline_) displaced_deadline_ = context_.services.time.now + kDisplacedInputTime;
}

void Connection::finish_displacement() {
  // The last packets of a client that has already disconnected are carried out, however long that
  // takes.
  const BufferedSocket& client = context_.socket;
  if (*displaced_deadline_ == TimePoint::max()) return;
  if (is_closing() || client.disconnected() || client.peer_has_closed()) {
    displaced_deadline_ = TimePoint::max();
    return;
  }
  const TimePoint now = context_.services.time.now;
  const bool is_quiet = client.input().unread().empty() && now >= last_packet_at_ + kQuietTime;
  if (is_quiet || now >= *displaced_deadline_) context_.fail(taken_over());
}

bool Connection::is_idle() const {
  const Session* const session = context_.link.session();
  if (session == nullptr) return true;
  // A stopping router sends no further batches, and neither does a session whose record has failed.
  const bool sends_batches =
      context_.services.core.accepts_publishes(*session) && !record_.has_failed();
  return context_.pending_requests == 0 && in_flight_.idle() && !publisher_.is_resending() &&
         !context_.link.has_events() &&
         (sends_batches ? context_.batches.empty() : session->ledger()->unconfirmed() == 0);
}

Step Connection::drain() {
  if (!is_storing_session_) {
    const Reason reason = context_.failure ? context_.failure_outcome().reason : Reason::kSuccess;
    // A stopping router has no time for the catalog changes of all its clients.
    const bool closes_queue =
        reason != Reason::kSessionTakenOver && reason != Reason::kShuttingDown;
    if (!is_idle() || (closes_queue && queue_.awaits_earlier_changes())) return Step::kRetryLater;
    is_storing_session_ = true;
    if (closes_queue) queue_.close();
    if (context_.accepted) record_.save_now();
  }
  record_.write();
  if (!record_.idle() || !is_idle()) return Step::kRetryLater;
  deliveries_.release_all();
  return Step::kDone;
}

void Connection::write_close(const Status* error) {
  if (record_.defers_output()) context_.output.discard();
  if (error == nullptr || closed_by_client()) return;
  const Outcome outcome = context_.failure_outcome();
  if (context_.accepted && !outcome.is_retryable) return context_.output.disconnect(outcome);
  if (!context_.accepted && is_final_refusal(outcome)) context_.output.refuse(outcome);
  // The virtual host is set only after a valid CONNECT.
  if (client().vhost.empty()) return;
  context_.services.refusals.add({client().vhost, client().id}, context_.socket.address(),
                                 outcome.text);
}

void Connection::clear() {
  if (stage_ <= Stage::kClaimingId) return;
  if (context_.accepted && will_ != nullptr) {
    if (record_.has_stored_will()) will_->storage = Will::Storage::kRecord;
    client_ids_.wills().add(client(), std::move(*will_));
  }
  context_.services.fences.remove(*client().fence);
  client_ids_.release(*this);
}

}  // namespace segue::router::mqtt
