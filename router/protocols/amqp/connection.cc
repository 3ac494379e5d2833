#include "router/protocols/amqp/connection.h"

#include <fmt/core.h>

#include <algorithm>

#include "common/base/utf8.h"
#include "router/base/errors.h"
#include "router/protocols/amqp/errors.h"
#include "router/rabbitmq/wording.h"

namespace segue::router::amqp {

namespace {

// The largest frame before connection.tune-ok, except on channel 0.
constexpr std::size_t kHandshakeFrameMax = 8192;
// Input pauses while this many bytes of commands wait.
constexpr std::uint64_t kMaxQueuedBytes = 1 << 20;
// Limits each step of closing that waits for the client or for the catalog leader.
constexpr Duration kCloseStepTimeout = std::chrono::seconds(5);
// The Java client waits 5 s for connection.tune, but minutes for connection.open-ok. After this
// time, its login therefore goes on waiting at the later step.
constexpr Duration kMaxWaitBeforeTune = std::chrono::seconds(4);

/// Returns true if `input` starts with a protocol header of AMQP 1.0, for any of its layers.
bool is_amqp10_header(std::string_view input) {
  return input.starts_with("AMQP") && input.size() >= 8 &&
         input.substr(5, 3) == std::string_view("\1\0\0", 3);
}

}  // namespace

Connection::Connection(Services& services, const tcp::SocketEvent& opened,
                       std::function<void()> on_work)
    : services_(services),
      id_(opened.id),
      on_work_(std::move(on_work)),
      context_(services, opened, *this) {
  tuning_.frame_max = kHandshakeFrameMax;
  tuning_.heartbeat_seconds = 0;
}

void Connection::on_socket_event(tcp::SocketEvent& event) {
  using Type = tcp::SocketEvent::Type;
  if (event.type == Type::kData) {
    last_input_at_ = services_.time.now;
  } else if (event.type == Type::kWritten && context_.socket.replies_backed_up()) {
    context_.runnable.merge(context_.sleeping);
  } else if (event.type == Type::kClosed) {
    context_.delivering = false;
  }
  context_.socket.on_event(event);
}

TimePoint Connection::heartbeat_due_at() const {
  return context_.socket.last_output_at() +
         Duration(std::chrono::seconds(tuning_.heartbeat_seconds)) / 2;
}

TimePoint Connection::input_deadline() const {
  return last_input_at_ + 2 * std::chrono::seconds(tuning_.heartbeat_seconds);
}

TimePoint Connection::next_timer() const {
  if (state_ == State::kClosed) return TimePoint::max();
  if (state_ > State::kOpen || !context_.sleeping.empty() || awaits_verification())
    return services_.time.now;
  if (tuning_.heartbeat_seconds == 0) return TimePoint::max();
  return std::min(input_deadline(), heartbeat_due_at());
}

TimePoint Connection::on_timer() {
  if (state_ == State::kClosed) return next_timer();
  if (state_ > State::kOpen || !context_.sleeping.empty()) wake();
  context_.runnable.merge(context_.sleeping);
  context_.sleeping.clear();
  if (state_ == State::kAuthenticating && context_.client.times_each_step &&
      services_.time.now - entered_at_ >= kMaxWaitBeforeTune) {
    send_tune();
    wake();
  }
  if (tuning_.heartbeat_seconds != 0 && state_ <= State::kDraining) check_heartbeats();
  return next_timer();
}

void Connection::check_heartbeats() {
  const TimePoint now = services_.time.now;
  // The client's heartbeats cannot arrive while the socket is not read.
  if (context_.socket.input_paused() || state_ == State::kDraining) last_input_at_ = now;
  if (now > input_deadline()) {
    const std::string text =
        fmt::format("the client sent nothing for {} s", 2 * tuning_.heartbeat_seconds);
    if (!context_.failure) context_.failure = {Status(Code::kConnectionForced, text), {}, true};
    wake();
  } else if (now >= heartbeat_due_at() && context_.output.unwritten_bytes() == 0) {
    context_.output.heartbeat();
    wake();
  }
}

WireConnection::Progress Connection::poll() {
  BufferedSocket& client = context_.socket;
  if (state_ == State::kAwaitingHeader && is_amqp10_header(client.input().unread()))
    return {.successor = "amqp10"};
  const std::uint64_t consumed = client.input().consumed();
  context_.begin_turn();
  services_.publishes.forget();
  client.report_written();
  for (bool progress = true; progress && !context_.must_yield();) {
    for (SessionLink::Event& event : context_.link.take_events()) {
      if (state_ != State::kClosed) on_session_event(event);
    }
    context_.batches.flush();
    progress = read_input();
    if (client.disconnected() && awaits_verification() && !context_.link.has_events())
      enter(State::kClosed);
    progress |= channels_.run();
    context_.batches.flush();
    context_.link.flush_settlements();
    continue_closing();
    // Waiting for publishes can take long, and other consumers need the messages meanwhile.
    if (!context_.delivering) channels_.stop_consuming(state_ > State::kOpen);
    context_.link.flush_settlements();
    progress |= context_.link.has_events();
  }
  send_output();
  client.report_written();
  client.allow_input(has_opened_ ? context_.link.session() : nullptr);
  return {.yielded = context_.end_turn(),
          .logged_in = has_opened_,
          .waits = state_ == State::kReleasing,
          .finished = state_ == State::kClosed && client.disconnected(),
          .handled_bytes = client.input().consumed() - consumed,
          .next_timer = next_timer()};
}

std::uint64_t Connection::memory_bytes() const {
  return context_.socket.input().memory_bytes() + context_.output.unwritten_bytes() +
         context_.batches.memory_bytes() + channels_.memory_bytes();
}

// ---- session events

void Connection::on_session_event(SessionLink::Event& event) {
  const v1::RouterFrame& frame = event.frame;
  if (frame.has_hello_ok()) return on_session_opened();
  if (frame.has_close()) return on_session_closed(frame.close());
  if (frame.has_blocked() || frame.has_unblocked()) return on_blocked(frame);
  channels_.on_event(event);
}

bool Connection::account_exists() const {
  return services_.catalog.state().users().find(context_.client.credentials.user) != nullptr;
}

void Connection::on_session_opened() {
  if (!std::exchange(authenticated_, true)) {
    if (state_ == State::kAuthenticating) send_tune();
    if (state_ == State::kOpening) log_in();
  } else if (state_ == State::kOpening) {
    const Status valid = context_.socket.verify_certificate();
    if (!valid) return context_.fail(valid, MethodId::kConnectionOpen);
    context_.client.credentials.password = std::string();
    const Session* const session = context_.link.session();
    const bool has_token = session != nullptr && session->principal().token != nullptr;
    if (has_token) context_.client.credentials.user = session->user();
    context_.output.method(0, MethodId::kConnectionOpenOk, {""});
    has_opened_ = true;
    has_account_ = !has_token && account_exists();
    enter(State::kOpen);
  }
}

void Connection::send_tune() {
  const Tuning offer;
  context_.output.method(0, MethodId::kConnectionTune,
                         {offer.channel_max, offer.frame_max, offer.heartbeat_seconds});
  enter(State::kAwaitingTuneOk);
}

void Connection::on_session_closed(const v1::Close& close) {
  const auto code = static_cast<Code>(close.code());
  const std::string text = rabbitmq::error_text(close.cause(), close.text(), context_.client.vhost);
  // The last confirms precede the close.
  channels_.run();
  if (!authenticated_ && code == Code::kAccessRefused) {
    context_.fail(Status(code, fmt::format("Login was refused using authentication mechanism {}. "
                                           "For details see the broker logfile.",
                                           context_.client.mechanism)));
  } else if (state_ == State::kOpening && code < Code::kShardUnavailable) {
    context_.fail(Status(Code::kNotAllowed, text), MethodId::kConnectionOpen);
  } else if (code == Code::kAccessRefused && has_account_ && !account_exists()) {
    context_.fail(
        Status(Code::kConnectionForced,
               fmt::format("user {} is deleted", in_quotes(context_.client.credentials.user))));
  } else {
    context_.fail(Status(code, text));
  }
}

void Connection::on_blocked(const v1::RouterFrame& frame) {
  const bool was_blocked = !blocked_shards_.empty();
  blocked_shards_.insert(frame.blocked().shards().begin(), frame.blocked().shards().end());
  for (const std::uint32_t shard : frame.unblocked().shards()) blocked_shards_.erase(shard);
  if (!context_.client.accepts_blocked || was_blocked != blocked_shards_.empty()) return;
  if (was_blocked) return context_.output.method(0, MethodId::kConnectionUnblocked);
  std::string reason = frame.blocked().reason().substr(0, 255);
  while (!is_utf8(reason)) reason.pop_back();
  context_.output.method(0, MethodId::kConnectionBlocked, {reason});
}

// ---- input

bool Connection::wants_input() const {
  if (state_ == State::kClosing) return awaits_close_ok_;
  if (context_.failure || updating_secret_ || state_ == State::kAuthenticating ||
      state_ == State::kOpening || state_ > State::kOpen) {
    return false;
  }
  return !context_.batches.stalled() && context_.queued_bytes < kMaxQueuedBytes &&
         (context_.socket.disconnected() || !context_.socket.replies_backed_up());
}

bool Connection::read_input() {
  if (state_ == State::kAwaitingHeader) return read_protocol_header();
  bool progress = false;
  const BufferedSocket& socket = context_.socket;
  while ((!socket.input().unread().empty() || socket.disconnected()) && wants_input() &&
         !context_.must_yield()) {
    const Result<std::optional<Frame>> frame =
        read_frame(context_.socket.input(), tuning_.frame_max);
    if (!frame) {
      context_.fail(frame.status());
      awaits_close_ok_ = false;
    } else if (*frame) {
      on_frame(**frame);
    } else if (context_.socket.disconnected() && state_ != State::kClosing) {
      enter(State::kDraining);
    } else {
      break;
    }
    progress = true;
  }
  return progress;
}

bool Connection::read_protocol_header() {
  InputBuffer& input = context_.socket.input();
  const std::optional<std::string_view> header = input.peek(kProtocolHeader.size());
  if (!header && !context_.socket.disconnected()) return false;
  // Some clients announce version 0-9 in its older spelling.
  if (header == kProtocolHeader || header == std::string_view("AMQP\1\1\0\x09", 8)) {
    input.consume(header->size());
    write_start(context_.output, services_.config, !context_.socket.certificate_name().empty());
    enter(State::kAwaitingStartOk);
    return true;
  }
  if (header) context_.output.protocol_header();
  enter(State::kClosed);
  return false;
}

void Connection::on_frame(const Frame& frame) {
  if (frame.channel != 0) {
    if (state_ == State::kClosing) return;
    if (state_ != State::kOpen) {
      return context_.fail(Status(Code::kChannelError, "the connection is not open yet"));
    }
    if (frame.channel <= tuning_.channel_max) return channels_.on_frame(frame);
    return context_.fail(
        Status(Code::kNotAllowed, fmt::format("channel {} is above the negotiated channel_max ({})",
                                              frame.channel, tuning_.channel_max)),
        MethodId::kChannelOpen);
  }
  if (frame.type == Frame::Type::kHeartbeat) return;
  if (frame.type != Frame::Type::kMethod) {
    return context_.fail(Status(kUnexpectedFrame, "channel 0 cannot carry content"));
  }
  const Result<Method> method = Method::parse(frame.payload);
  if (!method) return context_.fail(method.status());
  if (Status status = on_method(*method); !status) context_.fail(std::move(status), method->id());
}

Status Connection::on_method(const Method& method) {
  using enum MethodId;
  const auto is = [&](MethodId id, State state) { return method.id() == id && state_ == state; };
  if (state_ == State::kClosing) {
    // A client that closes at the same time takes the end of its input as the answer.
    if (method.id() == kConnectionClose || method.id() == kConnectionCloseOk)
      awaits_close_ok_ = false;
  } else if (method.id() == kConnectionClose) {
    closed_by_client_ = true;
    enter(State::kDraining);
  } else if (is(kConnectionStartOk, State::kAwaitingStartOk)) {
    enter(State::kAuthenticating);
    SEGUE_RETURN_IF_ERROR(
        read_start_ok(method, context_.socket.certificate_name(), context_.client));
    SEGUE_RETURN_IF_ERROR(services_.core.check_accepting());
    log_in();
  } else if (is(kConnectionTuneOk, State::kAwaitingTuneOk)) {
    SEGUE_ASSIGN_OR_RETURN(tuning, read_tune_ok(method));
    tuning_ = tuning;
    context_.output.set_frame_max(tuning.frame_max);
    enter(State::kAwaitingOpen);
  } else if (is(kConnectionOpen, State::kAwaitingOpen)) {
    context_.client.vhost = method.bytes("virtual-host");
    if (context_.client.vhost.empty() || !is_utf8(context_.client.vhost)) {
      return Status(Code::kNotAllowed,
                    fmt::format("no virtual host {}; in a URL, write the virtual host / as %2F",
                                in_quotes(context_.client.vhost)));
    }
    SEGUE_RETURN_IF_ERROR(services_.core.check_accepting());
    enter(State::kOpening);
    if (authenticated_) log_in();
  } else if (is(kConnectionUpdateSecret, State::kOpen)) {
    update_secret(std::string(method.bytes("new-secret")));
  } else {
    return Status(Code::kChannelError, fmt::format("unexpected {} on channel 0", method.name()));
  }
  return {};
}

void Connection::update_secret(std::string token) {
  if (context_.link.session() == nullptr) return;  // the connection is about to close
  // Later methods wait, so that they have the new token's rights.
  updating_secret_ = true;
  context_.link.replace_token(std::move(token), [this](const v1::Reply& reply, const SharedBytes&) {
    updating_secret_ = false;
    if (!reply.has_error()) return context_.output.method(0, MethodId::kConnectionUpdateSecretOk);
    context_.fail(Status(Code::kNotAllowed, "New secret was refused: " + reply.error().text()),
                  MethodId::kConnectionUpdateSecret);
  });
}

// AMQP reports a wrong password before the client names its virtual host. So a first session only
// checks the credentials, and vouches for the second one.
void Connection::log_in() {
  const bool only_authenticate = !authenticated_;
  rabbitmq::ClientInfo& client = context_.client;
  client.credentials.address = context_.socket.address();
  const Session* const first = context_.link.session();
  client.credentials.verified = first != nullptr && !first->user().empty();
  context_.link.drop({});
  const std::uint64_t frame_bytes = services_.config.limits.max_frame_bytes;
  Session::Identity identity;
  identity.protocol = "amqp";
  identity.client_name = client.name;
  identity.vhost = client.vhost;
  identity.address = client.credentials.address;
  identity.management = only_authenticate;
  identity.dialect = {.reply_queue_per_consumer = true,
                      .repeats_headers = true,
                      .reports_timeouts = true,
                      .timeout_only_on_queues = true,
                      .confirms_before_return = true,
                      .replaces_tokens = true};
  // A header that fills a frame can grow several times in the conversion.
  identity.max_header_bytes = std::min(8 * Tuning().frame_max, frame_bytes / 2);
  if (!only_authenticate) {
    identity.client_properties = std::move(client.properties);
    identity.mechanism = client.mechanism;
    identity.ends = context_.socket.ends();
    identity.producer_id = fmt::format("amqp-{:x}-{:x}", services_.incarnation, id_);
  }
  const std::chrono::seconds heartbeat(tuning_.heartbeat_seconds);
  context_.link.open(std::move(identity), client.credentials,
                     heartbeat.count() == 0 ? Duration::max() : Duration(heartbeat));
}

void Connection::send_output() {
  const bool was_backed_up = context_.socket.replies_backed_up();
  if (context_.socket.flush() == 0) return;
  if (was_backed_up) context_.runnable.merge(context_.sleeping);
  if (was_backed_up || state_ > State::kOpen) wake();
}

// ---- closing

void Connection::enter(State state) {
  state_ = state;
  entered_at_ = services_.time.now;
  if (state > State::kOpen) context_.delivering = false;
  if (state != State::kClosed) return;
  context_.link.drop({});
  // Some clients report an error if their input ends while they finish their own close.
  context_.socket.close(/*end_output=*/!closed_by_client_);
}

void Connection::abort() {
  context_.socket.abort();
  if (state_ != State::kClosed) enter(State::kClosed);
}

void Connection::end_session(const Status& reason) {
  context_.link.drop(reason);
  // No budget covers this memory any more.
  channels_.clear();
  context_.batches.clear();
  if (context_.output.unwritten_bytes() > kMaxOutputAfterSession) abort();
}

void Connection::continue_closing() {
  if (context_.failure && state_ <= State::kDraining) {
    const auto& [error, cause, silent] = *context_.failure;
    if (context_.link.id() == SessionId()) {
      services_.log.info("client_refused", {{"code", error.code()}, {"reason", error.message()}});
    }
    const bool refused = !authenticated_ && error.code() == Code::kAccessRefused;
    awaits_close_ok_ = !silent && (!refused || context_.client.accepts_login_failure);
    if (awaits_close_ok_) context_.output.close(0, error, cause);
    context_.output.mute();
    enter(State::kClosing);
    wake();
  }
  const auto overdue = [&] { return services_.time.now - entered_at_ >= kCloseStepTimeout; };
  // Publishes that were received before the close are carried out.
  if (state_ == State::kClosing &&
      (context_.batches.empty() || context_.link.session() == nullptr)) {
    end_session(context_.failure->error);
    if (state_ != State::kClosed &&
        (!awaits_close_ok_ || context_.socket.disconnected() || overdue()))
      enter(State::kClosed);
  }
  // Cancelling the last consumer of an auto-delete queue takes until the queue is deleted.
  if (state_ == State::kDraining && channels_.idle() &&
      ((context_.output.unwritten_bytes() <= kMaxOutputAfterSession &&
        context_.auto_delete_consumers.empty()) ||
       context_.socket.disconnected() || overdue())) {
    enter(State::kReleasing);
    end_session(closed_by_client_ ? Status(Code::kOk, "closed by the client")
                                  : Status(Code::kConnectionForced, "the connection ended"));
  }
  if (state_ == State::kReleasing &&
      (context_.socket.disconnected() || !context_.link.is_releasing() || overdue())) {
    context_.output.method(0, MethodId::kConnectionCloseOk);
    enter(State::kClosed);
  }
}

}  // namespace segue::router::amqp
