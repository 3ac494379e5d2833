#include "router/protocols/amqp/connection.h"

#include <fmt/format.h>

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
// The Java client waits 5 s for connection.tune, but minutes for connection.open-ok. After this
// time, its login therefore goes on waiting at the later step.
constexpr Duration kMaxWaitBeforeTune = std::chrono::seconds(4);

constexpr ProtocolProfile kProfile{
    .name = "amqp",
    .dialect = {.reply_queue_per_consumer = true,
                .repeats_headers = true,
                .reports_timeouts = true,
                .timeout_only_on_queues = true,
                .confirms_before_return = true,
                .replaces_tokens = true,
                .strict_user_id = true},
    // A header that fills a frame can grow several times in the conversion.
    .max_header_bytes = 8 * Tuning().frame_max,
    .max_close_delay = Duration::zero()};

/// Returns true if `input` starts with a protocol header of AMQP 1.0, for any of its layers.
bool is_amqp10_header(std::string_view input) {
  return input.starts_with("AMQP") && input.size() >= 8 &&
         input.substr(5, 3) == std::string_view("\1\0\0", 3);
}

}  // namespace

Connection::Connection(Services& services, const tcp::SocketEvent& opened,
                       std::function<void()> on_work)
    : SessionConnection(kProfile, services, context_, context_.output, opened, std::move(on_work)),
      context_(services, opened, *this),
      start_due_at_(services.time.now +
                    std::min<Duration>(services.config.timeouts.login / 2, kMaxWaitBeforeTune)) {
  tuning_.frame_max = kHandshakeFrameMax;
}

WireConnection::Progress Connection::poll() {
  if (stage_ == Stage::kAwaitingHeader && is_amqp10_header(context_.socket.input().unread()))
    return {.successor = "amqp10"};
  context_.services.publishes.forget();
  return SessionConnection::poll();
}

std::uint64_t Connection::memory_bytes() const {
  return SessionConnection::memory_bytes() + channels_.memory_bytes();
}

TimePoint Connection::next_deadline() const {
  // No event reports the arrival of the catalog, so check on each tick.
  const bool awaits_catalog = stage_ == Stage::kAwaitingHeader &&
                              context_.socket.input().unread().size() >= kProtocolHeader.size();
  return awaits_catalog ? context_.services.time.now : tune_due_at_;
}

void Connection::on_abort() {
  // A connection that ends between start-ok and tune looks like a wrong password.
  if (stage_ != Stage::kAuthenticating || context_.failure) return;
  send_tune();
  context_.socket.flush();
}

// ---- input

bool Connection::is_input_paused() const {
  return updating_secret_ || stage_ == Stage::kOpening || context_.queued_bytes >= kMaxQueuedBytes;
}

Step Connection::read_frame() {
  if (stage_ == Stage::kAwaitingHeader) return read_protocol_header();
  const Result<std::optional<Frame>> frame =
      amqp::read_frame(context_.socket.input(), tuning_.frame_max);
  if (!frame) {
    context_.fail(frame.status());
    awaits_close_ok_ = false;  // the rest of the input is unreadable
  }
  if (!frame || !*frame) return Step::kRetryLater;
  on_frame(**frame);
  return Step::kDone;
}

Status Connection::check_ready() const {
  SEGUE_RETURN_IF_ERROR(context_.services.core.check_accepting());
  if (context_.services.catalog.ready()) return {};
  return Status(Code::kCatalogUnavailable,
                "no node has sent this router the catalog yet; check that the nodes are running, "
                "and have this router's version");
}

Step Connection::read_protocol_header() {
  InputBuffer& input = context_.socket.input();
  const std::optional<std::string_view> header = input.peek(kProtocolHeader.size());
  if (!header) return Step::kRetryLater;
  // Some clients announce version 0-9 in its older spelling.
  if (header == kProtocolHeader || header == std::string_view("AMQP\1\1\0\x09", 8)) {
    // Clients retry if the connection ends before connection.start.
    if (const Status ready = check_ready(); !ready) {
      if (context_.services.time.now < start_due_at_ && context_.services.core.check_accepting())
        return Step::kRetryLater;
      refuse_silently(ready);
      return Step::kDone;
    }
    input.consume(header->size());
    write_start(context_.output, context_.services.config,
                !context_.socket.certificate_name().empty());
    stage_ = Stage::kAwaitingStartOk;
  } else {
    context_.output.protocol_header();
    refuse_silently(
        {Code::kNotImplemented, "the protocol header is not that of AMQP 0-9-1 or 1.0"});
  }
  return Step::kDone;
}

void Connection::on_frame(const Frame& frame) {
  if (frame.channel != 0) {
    if (awaits_close_ok_) return;
    if (stage_ != Stage::kOpen) {
      return context_.fail(Status(Code::kChannelError, "the connection is not open yet"));
    }
    // As in RabbitMQ, the limit is on the count. Some clients never reuse a number.
    if (channels_.size() < tuning_.channel_max || channels_.contains(frame.channel))
      return channels_.on_frame(frame);
    return context_.fail(
        Status(Code::kNotAllowed,
               fmt::format("number of channels opened ({0}) has reached the negotiated "
                           "channel_max ({0})",
                           tuning_.channel_max)),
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
  const auto is = [&](MethodId id, Stage stage) { return method.id() == id && stage_ == stage; };
  if (awaits_close_ok_) {
    // A client that closes at the same time takes the end of its input as the answer.
    awaits_close_ok_ = method.id() != kConnectionClose && method.id() != kConnectionCloseOk;
  } else if (method.id() == kConnectionClose) {
    close_gracefully(reports_error(method));
  } else if (is(kConnectionStartOk, Stage::kAwaitingStartOk)) {
    return on_start_ok(method);
  } else if (is(kConnectionTuneOk, Stage::kAwaitingTuneOk)) {
    return on_tune_ok(method);
  } else if (is(kConnectionOpen, Stage::kAwaitingOpen)) {
    return on_open(method);
  } else if (is(kConnectionUpdateSecret, Stage::kOpen)) {
    update_secret(std::string(method.bytes("new-secret")));
  } else {
    return Status(Code::kChannelError, fmt::format("unexpected {} on channel 0", method.name()));
  }
  return {};
}

// ---- logging in

Status Connection::on_start_ok(const Method& method) {
  rabbitmq::ClientInfo& client = context_.client;
  stage_ = Stage::kAuthenticating;
  SEGUE_RETURN_IF_ERROR(read_start_ok(method, context_.socket.certificate_name(), client));
  if (client.times_each_step) tune_due_at_ = context_.services.time.now + kMaxWaitBeforeTune;
  return log_in(client.login);
}

void Connection::send_tune() {
  const Tuning offer;
  context_.output.method(0, MethodId::kConnectionTune,
                         {offer.channel_max, offer.frame_max, offer.heartbeat_seconds});
  stage_ = Stage::kAwaitingTuneOk;
  tune_due_at_ = TimePoint::max();
  read_during_login();
}

Status Connection::on_tune_ok(const Method& method) {
  SEGUE_ASSIGN_OR_RETURN(tuning, read_tune_ok(method));
  tuning_ = tuning;
  context_.output.set_frame_max(tuning.frame_max);
  const Duration heartbeat = std::chrono::seconds(tuning.heartbeat_seconds);
  context_.client.login.heartbeat = heartbeat;
  set_heartbeats(heartbeat / 2, 2 * heartbeat);
  stage_ = Stage::kAwaitingOpen;
  return {};
}

Status Connection::on_open(const Method& method) {
  const std::string_view vhost = method.bytes("virtual-host");
  if (vhost.empty() || !is_utf8(vhost)) {
    return Status(Code::kNotAllowed,
                  fmt::format("no virtual host {}; in a URL, write the virtual host / as %2F",
                              in_quotes(vhost)));
  }
  context_.client.login.vhost = vhost;
  stage_ = Stage::kOpening;
  return authenticated_ ? open_vhost() : Status();
}

Status Connection::open_vhost() {
  return log_in(std::exchange(context_.client.login, {}));
}

void Connection::on_logged_in() {
  if (has_opened()) {
    context_.output.method(0, MethodId::kConnectionOpenOk, {""});
    has_account_ = context_.link.session()->principal().token == nullptr && account_exists();
    stage_ = Stage::kOpen;
    return;
  }
  authenticated_ = true;
  if (stage_ == Stage::kAuthenticating) return send_tune();
  if (stage_ != Stage::kOpening) return;
  if (Status status = open_vhost(); !status) context_.fail(std::move(status));
}

bool Connection::account_exists() const {
  return context_.services.catalog.state().users().find(context_.user) != nullptr;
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

// ---- running the channels

void Connection::on_session_frame(v1::RouterFrame& frame, const SharedBytes& bodies) {
  if (frame.has_blocked() || frame.has_unblocked()) return on_blocked(frame);
  channels_.on_session_frame(frame, bodies);
}

void Connection::on_blocked(const v1::RouterFrame& frame) {
  const bool was_blocked = !blocked_shards_.empty();
  blocked_shards_.insert(frame.blocked().shards().begin(), frame.blocked().shards().end());
  for (const std::uint32_t shard : frame.unblocked().shards()) blocked_shards_.erase(shard);
  if (!context_.client.accepts_blocked || was_blocked != blocked_shards_.empty()) return;
  if (was_blocked) return context_.output.method(0, MethodId::kConnectionUnblocked);
  const std::string reason(utf8_prefix(frame.blocked().reason(), 255));
  context_.output.method(0, MethodId::kConnectionBlocked, {reason});
}

void Connection::advance() {
  if (!authenticated_) {
    // The client cannot have done anything yet, so its password need not be checked any more.
    if (context_.socket.disconnected() && !context_.link.has_events()) return abort();
    if (context_.services.time.now >= tune_due_at_ && !is_closing()) send_tune();
  }
  channels_.run();
  // The frames of a client that has left may still wait, and must not cost it further messages.
  if (!context_.delivering && !is_closing()) channels_.stop_consuming(/*input_ended=*/false);
}

// ---- closing

void Connection::on_session_closed(const v1::Close& close) {
  const auto code = static_cast<Code>(close.code());
  const std::string text = rabbitmq::error_text(close.cause(), close.text(), context_.vhost);
  // The last confirms precede the close.
  channels_.run();
  if (!authenticated_ && code == Code::kAccessRefused) {
    context_.fail(Status(code, fmt::format("Login was refused using authentication mechanism {}. "
                                           "For details see the broker logfile.",
                                           context_.client.login.mechanism)));
  } else if (stage_ == Stage::kOpening && code < Code::kShardUnavailable &&
             code != Code::kConnectionForced) {
    context_.fail(Status(Code::kNotAllowed, text), MethodId::kConnectionOpen);
  } else if (code == Code::kAccessRefused && has_account_ && !account_exists()) {
    context_.fail(Status(Code::kConnectionForced,
                         fmt::format("user {} is deleted", in_quotes(context_.user))));
  } else {
    context_.fail(Status(code, text));
  }
}

void Connection::on_silence() {
  closes_silently_ = !context_.failure;
  context_.fail(Status(Code::kConnectionForced, fmt::format("the client sent nothing for {} s",
                                                            2 * tuning_.heartbeat_seconds)));
}

Step Connection::drain() {
  if (context_.failure) {
    if (context_.batches.empty() || context_.link.session() == nullptr) return Step::kDone;
  } else if (channels_.idle() && is_flushed()) {
    // Cancelling the last consumer of an auto-delete queue takes until the queue is deleted.
    if (context_.auto_delete_consumers.empty() || context_.socket.disconnected() || is_overdue())
      return Step::kDone;
  }
  channels_.stop_consuming(/*input_ended=*/true);
  return Step::kRetryLater;
}

void Connection::write_close(const Status* error) {
  tune_due_at_ = TimePoint::max();
  if (error == nullptr) return context_.output.method(0, MethodId::kConnectionCloseOk);
  const bool refused = !authenticated_ && error->code() == Code::kAccessRefused;
  awaits_close_ok_ = !closes_silently_ && (!refused || context_.client.accepts_login_failure);
  const bool is_opening = authenticated_ && stage_ == Stage::kOpening;
  if (awaits_close_ok_)
    context_.output.close(0, *error,
                          is_opening ? MethodId::kConnectionOpen : context_.failed_method);
  context_.output.mute();
}

}  // namespace segue::router::amqp
