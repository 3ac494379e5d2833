#include "router/protocols/mqtt/connection.h"

#include <fmt/core.h>

#include <algorithm>

#include "router/base/errors.h"

namespace segue::router::mqtt {

namespace {

// The largest packet before the login, as in RabbitMQ.
constexpr std::size_t kMaxConnectBytes = 64 << 10;
// How long the client and its next connection wait for a connection that is slow to close.
constexpr Duration kCloseWait = std::chrono::seconds(1);

Outcome taken_over() {
  return {Reason::kSessionTakenOver, "another connection has the same client id"};
}

}  // namespace

Connection::Connection(Services& services, ClientIds& client_ids, Wills& wills,
                       const tcp::SocketEvent& opened, std::function<void()> on_work)
    : client_ids_(client_ids),
      wills_(wills),
      number_(opened.id),
      on_work_(std::move(on_work)),
      context_(services, opened, *this),
      record_(context_, [this](v1::MqttSessionRecord& record) {
        publisher_.describe(record);
        in_flight_.describe(record);
        deliveries_.describe(record);
      }) {}

void Connection::on_socket_event(tcp::SocketEvent& event) {
  if (event.type == tcp::SocketEvent::Type::kData) last_input_at_ = context_.services.time.now;
  context_.socket.on_event(event);
}

WireConnection::Progress Connection::poll() {
  BufferedSocket& peer = context_.socket;
  const std::uint64_t handled_before = peer.input().consumed() + context_.output.offset();
  context_.begin_turn();
  const bool was_backed_up = peer.replies_backed_up();
  bool has_more_output = false;
  for (bool progress = true; progress && state_ != State::kClosed && !context_.must_yield();) {
    for (SessionLink::Event& event : context_.link.take_events()) on_session_event(event);
    const bool was_held = record_.holds_output();
    record_.poll();
    publisher_.poll();
    retained_.poll();
    // Release the output now, because the next packet may hold it back again.
    if (was_held && !record_.holds_output()) peer.flush();
    context_.batches.flush();
    if (state_ == State::kAuthenticating) finish_login();
    if (state_ == State::kAwaitingPredecessor) open_session();
    progress = read_input();
    context_.batches.flush();
    progress |= subscriber_.advance();
    publisher_.poll();
    if (state_ == State::kOpen && subscriber_.idle() && !record_.holds_input() &&
        !context_.failure && !peer.disconnected()) {
      has_more_output = deliveries_.send();
    }
    in_flight_.flush_settlements();
    continue_closing();
    progress |= context_.link.has_events();
  }
  record_.write();
  const bool has_written = !record_.holds_output() && peer.flush() > 0;
  peer.report_written();
  peer.allow_input(accepted_ ? context_.link.session() : nullptr);
  return {.yielded = context_.end_turn() || (has_written && (has_more_output || was_backed_up)),
          .logged_in = logged_in_,
          .finished = state_ == State::kClosed && peer.disconnected(),
          .handled_bytes = peer.input().consumed() + context_.output.offset() - handled_before,
          .next_timer = next_timer()};
}

std::uint64_t Connection::memory_bytes() const {
  constexpr std::uint64_t kExchangeBytes = 96;
  return context_.socket.input().memory_bytes() + context_.output.unwritten_bytes() +
         context_.batches.memory_bytes() + publisher_.memory_bytes() + deliveries_.memory_bytes() +
         subscriptions_.memory_bytes() + subscriber_.memory_bytes() +
         kExchangeBytes * in_flight_.size() + (will_ == nullptr ? 0 : will_->memory_bytes());
}

// ---- timers

TimePoint Connection::input_deadline() const {
  if (terms_.keep_alive_seconds == 0 || state_ != State::kOpen) return TimePoint::max();
  return last_input_at_ + std::chrono::milliseconds(1500 * terms_.keep_alive_seconds);
}

TimePoint Connection::next_timer() const {
  if (state_ == State::kClosed) return TimePoint::max();
  if (awaits_verification()) return context_.services.time.now;
  const bool waits =
      state_ == State::kAwaitingPredecessor || (state_ > State::kOpen && !socket_closed_);
  return std::min({waits ? entered_at_ + kCloseWait : input_deadline(), record_.next_timer(),
                   retained_.next_timer()});
}

TimePoint Connection::on_timer() {
  const LoopTime& time = context_.services.time;
  // A client cannot be expected to send anything while its packets wait for the router.
  if (context_.socket.input_paused() || context_.pending_requests > 0 || context_.batches.stalled())
    last_input_at_ = time.now;
  if (time.now - time.recent_pause > input_deadline()) {
    context_.fail({Reason::kKeepAliveTimeout,
                   fmt::format("the client sent nothing for 1.5 times its keep alive of {} s",
                               terms_.keep_alive_seconds)});
  }
  if (!awaits_verification() && next_timer() <= time.now) wake();
  return next_timer();
}

// ---- session events

void Connection::on_session_event(SessionLink::Event& event) {
  v1::RouterFrame& frame = event.frame;
  if (event.delivery) return deliveries_.add(*event.delivery, event.bodies);
  if (frame.has_confirm()) return publisher_.on_confirm(frame.confirm());
  if (frame.has_reply()) return context_.link.on_reply(*frame.mutable_reply(), event.bodies);
  if (frame.has_settle_ok()) return in_flight_.on_settle_ok(frame.settle_ok());
  if (frame.has_consumer_cancelled()) return on_consumer_cancelled(frame.consumer_cancelled());
  if (frame.has_close()) return on_session_closed(frame.close());
}

void Connection::finish_login() {
  const Session* const session = context_.link.session();
  if (session == nullptr || context_.failure) return;
  // A client that has given up waiting may have a newer session at another router, which this
  // CONNECT must not end. The socket's next event shows whether more packets follow.
  if (context_.socket.input().unread().empty() && context_.socket.peer_has_closed()) return;
  if (const Status valid = context_.socket.verify_certificate(); !valid)
    return context_.fail({Reason::kNotAuthorized, valid.message()});
  if (const Status accepting = context_.services.core.check_accepting(); !accepting)
    return context_.fail({Reason::kServerUnavailable, accepting.message()});
  logged_in_ = true;
  context_.client.principal = session->principal();
  context_.client.connected_us = context_.services.wall_us();
  wills_.on_claim(client_ids_.claim(*this, *session));
  enter(State::kAwaitingPredecessor);
}

void Connection::on_session_closed(const v1::Close& close) {
  Outcome outcome = outcome_of(close);
  const Code code = code_from_number(close.code());
  if (!logged_in_ && (code == Code::kAccessRefused || code == Code::kNotFound) &&
      close.cause().reason() != Cause::NO_VHOST_ACCESS) {
    outcome.reason = Reason::kBadCredentials;
  }
  context_.fail(std::move(outcome));
}

void Connection::on_consumer_cancelled(const v1::ConsumerCancelled& notice) {
  if (!subscriber_.uses(notice.consumer())) return;
  const v1::Error& error = notice.reason();
  if (error.cause().reason() == Cause::CONSUMER_DISPLACED) return context_.fail(taken_over());
  // MQTT cannot tell a client that one subscription has ended.
  context_.fail(is_not_found(error) ? Outcome{Reason::kAdministrativeAction, error.text()}
                                    : outcome_of(error));
}

void Connection::open_session() {
  if (context_.failure || (client_ids_.has_predecessor(*this) &&
                           context_.services.time.now < entered_at_ + kCloseWait)) {
    return;
  }
  enter(State::kOpeningSession);
  // The record comes last, so that a connection that fails meanwhile cannot overwrite it.
  const auto read_record = [this] {
    record_.open(queue_.is_durable() ? queue_.id() : 0, queue_.is_resumed(),
                 [this](const v1::MqttSessionRecord& record) { accept(record); });
  };
  queue_.open([this, read_record](const Outcome& outcome) {
    is_error(outcome.reason) ? context_.fail(outcome) : subscriber_.resume(read_record);
  });
}

void Connection::accept(const v1::MqttSessionRecord& record) {
  context_.output.accept(queue_.is_resumed(), accept_properties(context_, terms_));
  accepted_ = true;
  last_input_at_ = context_.services.time.now;
  enter(State::kOpen);
  publisher_.restore(record);
  in_flight_.restore(record);
  for (const std::string& filter : record.retained_filters()) retained_.start(filter, nullptr);
  if (record.retained_filters_size() > 0) record_.save_later();
}

// ---- input

bool Connection::wants_input() const {
  if (context_.failure) return false;
  if (state_ != State::kOpen) return state_ == State::kAwaitingConnect;
  return context_.pending_requests == 0 && subscriber_.idle() && publisher_.ready() &&
         !context_.batches.stalled() && !record_.holds_input() &&
         (context_.socket.disconnected() || !context_.socket.replies_backed_up());
}

bool Connection::read_input() {
  InputBuffer& input = context_.socket.input();
  const std::size_t max_bytes =
      accepted_ ? context_.services.config.limits.max_message_bytes : kMaxConnectBytes;
  bool progress = false;
  for (bool repeat = false; !repeat && wants_input() && !context_.must_yield();) {
    std::optional<Packet> packet;
    Violation violation = peek_packet(input, context_.output.version(), max_bytes, packet);
    if (!violation && !packet) {
      if (context_.socket.disconnected()) enter(State::kDraining);
      break;
    }
    if (packet) violation = on_packet(*packet, repeat);
    if (violation) context_.fail(*std::move(violation));
    if (packet && !repeat) input.consume(packet->size);
    progress |= !repeat;
  }
  // A client may send its packets and disconnect without waiting for the CONNACK.
  if (awaits_verification() && context_.socket.disconnected() && input.unread().empty())
    enter(State::kDraining);
  return progress;
}

Violation Connection::on_packet(const Packet& packet, bool& repeat) {
  if (!accepted_) return on_connect(packet);
  const Version version = context_.output.version();
  switch (packet.type) {
    case Type::kPublish: {
      Publish publish;
      if (Violation violation = parse(packet, version, publish)) return violation;
      repeat = !publisher_.publish(publish);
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
      packet.type == Type::kPubRel ? publisher_.release(ack.packet_id)
                                   : in_flight_.on_ack(packet.type, ack);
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
      context_.output.ping_response();
      return {};
    default:
      return Outcome{Reason::kProtocolError, fmt::format("a packet of type {} is not expected",
                                                         static_cast<int>(packet.type))};
  }
}

Violation Connection::on_connect(const Packet& packet) {
  if (packet.type != Type::kConnect)
    return Outcome{Reason::kProtocolError, "the first packet is not a CONNECT"};
  Connect connect;
  const Violation violation = parse(packet, connect);
  context_.output.configure(connect);
  if (violation) return violation;
  if (connect.will)
    will_ = std::make_unique<Will>(*connect.will, context_.services.config.mqtt.exchange);
  enter(State::kAuthenticating);
  return log_in(connect, number_, context_, terms_);
}

Violation Connection::on_disconnect(const Ack& packet) {
  std::uint32_t& expiry = context_.client.session_expiry_seconds;
  if (const auto* const property = packet.properties.find(PropertyId::kSessionExpiry)) {
    if (terms_.requested_expiry_seconds == 0 && property->number != 0)
      return Outcome{Reason::kProtocolError, "a session without an expiry cannot get one later"};
    if (expiry != 0) expiry = granted_expiry(context_.services.config.mqtt, property->number);
  }
  if (packet.reason == Reason::kSuccess) will_.reset();
  closed_by_client_ = true;
  enter(State::kDraining);
  return {};
}

// ---- closing

void Connection::enter(State state) {
  // Both steps of closing share one wait.
  if (state != State::kReleasing) entered_at_ = context_.services.time.now;
  state_ = state;
}

void Connection::displace(const v1::ClientIdClaim* claim) {
  displaced_ = true;
  wake();
  if (claim == nullptr) return context_.fail({Reason::kShuttingDown, "the router is stopping"});
  if (will_ != nullptr && std::min(will_->delay_seconds, client().session_expiry_seconds) > 0) {
    // The will is due only if the new connection ends the session.
    will_->delay_seconds = 0;
    if (!claim->clean_start()) will_.reset();
  }
  // The last packets of a client that has already disconnected are still carried out.
  const bool has_left = state_ > State::kOpen || (accepted_ && context_.socket.disconnected());
  if (!has_left) context_.fail(taken_over());
}

void Connection::abort() {
  context_.socket.abort();
  context_.link.drop({});
  enter(State::kClosed);
}

bool Connection::is_drained() const {
  const Session* const session = context_.link.session();
  if (session == nullptr) return true;
  // A stopping router sends no further batches, and neither does a session whose record has failed.
  const bool sends_batches =
      context_.services.core.accepts_publishes(*session) && !record_.has_failed();
  return context_.pending_requests == 0 && in_flight_.idle() && !publisher_.is_resending() &&
         !context_.link.has_events() &&
         (sends_batches ? context_.batches.empty() : session->ledger()->unconfirmed() == 0);
}

void Connection::continue_closing() {
  if (context_.failure && state_ <= State::kOpen) enter(State::kDraining);
  if (state_ == State::kDraining && is_drained()) {
    enter(State::kReleasing);
    const Reason reason = context_.failure ? context_.failure->reason : Reason::kSuccess;
    // A stopping router has no time for the catalog changes of all its clients.
    if (reason != Reason::kSessionTakenOver && reason != Reason::kShuttingDown) queue_.close();
    if (accepted_) record_.save_now();
  }
  if (state_ == State::kReleasing) record_.write();
  if (state_ == State::kReleasing && record_.idle() && is_drained()) {
    close_socket();
    deliveries_.release_all();
    const std::optional<Outcome>& failure = context_.failure;
    if (failure && context_.link.id() == SessionId())
      context_.services.log.info("client_refused", {{"reason", failure->text}});
    context_.link.drop(
        closed_by_client_
            ? Status(Code::kOk, "closed by the client")
            : Status(Code::kConnectionForced, failure ? failure->text : "the connection ended"));
    context_.batches.clear();
    if (context_.output.unwritten_bytes() > kMaxOutputAfterSession) context_.socket.abort();
    if (accepted_ && will_ != nullptr) wills_.add(client(), std::move(*will_));
    if (logged_in_) client_ids_.release(*this);
    enter(State::kClosed);
  }
  if (state_ > State::kOpen && context_.services.time.now >= entered_at_ + kCloseWait)
    close_socket();
}

void Connection::close_socket() {
  if (std::exchange(socket_closed_, true)) return;
  if (record_.holds_output()) context_.output.discard();
  if (context_.failure && !closed_by_client_) {
    accepted_ ? context_.output.disconnect(*context_.failure)
              : context_.output.refuse(*context_.failure);
  }
  context_.socket.close(/*end_output=*/true);
}

}  // namespace segue::router::mqtt
