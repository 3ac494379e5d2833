#include "router/protocols/amqp10/connection.h"

#include <fmt/format.h>

#include <algorithm>

#include "router/base/errors.h"
#include "router/protocols/amqp10/consumer.h"
#include "router/protocols/amqp10/errors.h"
#include "router/protocols/amqp10/publisher.h"
#include "router/rabbitmq/wording.h"

namespace segue::router::amqp10 {

namespace {

constexpr std::uint32_t kMinFrameBytes = 512;
constexpr std::uint32_t kMaxFrameBytes = 128 << 10;
// The largest frame before the login. It must hold a token.
constexpr std::uint32_t kMaxSaslFrameBytes = 16 << 10;
constexpr Duration kSleepTime = std::chrono::milliseconds(20);
// The work of running a link. See WireContext::spend().
constexpr std::size_t kWorkPerRun = 100;

// The codes of a SASL outcome.
constexpr std::uint8_t kSaslOk = 0;
constexpr std::uint8_t kSaslRefused = 1;

/// Returns how often clients are asked to send. Some cannot while the application works on a
/// message, so amqp.idle_timeout is much longer by default.
std::chrono::milliseconds announced_timeout(const ClusterConfig& config) {
  return std::min<std::chrono::milliseconds>(std::chrono::seconds(30),
                                             config.amqp.idle_timeout / 2);
}

constexpr ProtocolProfile kProfile{
    .name = "amqp10",
    .dialect = {.reply_queue_per_consumer = true,
                .repeats_headers = true,
                .timeout_only_on_queues = true,
                .replaces_tokens = true,
                .strict_user_id = true},
    // The properties are stored twice, and can grow in the conversion.
    .max_header_bytes = 8 * kMaxFrameBytes};

}  // namespace

Connection::Connection(Services& services, const tcp::SocketEvent& opened,
                       std::function<void()> on_work)
    : SessionConnection(kProfile, services, context_, context_.output, opened, std::move(on_work)),
      context_(services, opened, *this) {}

// ---- input

Step Connection::read_frame() {
  if (stage_ == Stage::kSaslHeader || stage_ == Stage::kAmqpHeader) return read_protocol_header();
  InputBuffer& input = context_.socket.input();
  const auto frame = peek_frame(input, stage_ < Stage::kOpen ? kMaxSaslFrameBytes : kMaxFrameBytes);
  if (frame && !*frame) {
    if (input.awaited_bytes() > BodyAdmission::kMinBytes && context_.admission.is_idle())
      on_incomplete_frame();
    return Step::kRetryLater;
  }
  const Result<Step> step = frame ? on_frame(**frame) : frame.status();
  if (!step) {
    context_.fail(step.status());
    return Step::kDone;
  }
  awaits_release_ = *step == Step::kRetryLater;
  if (!awaits_release_) input.consume((*frame)->size);
  return *step;
}

void Connection::on_incomplete_frame() {
  const std::optional<Frame> frame = incomplete_transfer(context_.socket.input());
  const auto session = frame ? sessions_.find(frame->channel) : sessions_.end();
  if (session == sessions_.end()) return;
  Composite fields(frame->performative);
  if (Link* const link = session->second.find(fields.required_number(0)))
    link->on_transfer_start(fields, frame->payload, frame->size);
}

Step Connection::read_protocol_header() {
  InputBuffer& input = context_.socket.input();
  const std::string_view expected =
      stage_ == Stage::kSaslHeader ? kSaslProtocolHeader : kAmqpProtocolHeader;
  const std::optional<std::string_view> header = input.peek(expected.size());
  if (!header) return Step::kRetryLater;
  context_.output.protocol_header(expected);
  if (header != expected) {
    context_.fail(
        Status(Code::kFrameError, "an AMQP 1.0 client must use SASL; give it a user name"));
    return Step::kDone;
  }
  input.consume(expected.size());
  stage_ = stage_ == Stage::kSaslHeader ? Stage::kSaslInit : Stage::kOpen;
  if (stage_ == Stage::kOpen) return Step::kDone;
  const Services& services = context_.services;
  const bool needs_login = services.config.security.require_login ||
                           services.config.oauth.enabled() ||
                           services.catalog.state().users().count() > 0;
  context_.output.frame(0, Descriptor::kSaslMechanisms, [&](Encoder& fields) {
    if (!context_.socket.certificate_name().empty()) {
      fields.symbols({"EXTERNAL", "PLAIN"});
    } else if (needs_login && services.config.amqp.anonymous_user.empty()) {
      fields.symbols({"PLAIN"});
    } else {
      fields.symbols({"PLAIN", "ANONYMOUS"});
    }
  });
  return Step::kDone;
}

Result<Step> Connection::on_frame(const Frame& frame) {
  const Descriptor type = frame.performative.descriptor();
  if (stage_ == Stage::kSaslInit) {
    if (!frame.is_sasl || type != Descriptor::kSaslInit)
      return Status(Code::kAccessRefused, "the first frame is not sasl-init");
    SEGUE_RETURN_IF_ERROR(on_sasl_init(frame.performative));
    return Step::kDone;
  }
  if (frame.performative.is_null()) return Step::kDone;  // a heartbeat
  if (frame.is_sasl || (type == Descriptor::kOpen) != (stage_ == Stage::kOpen))
    return Status(kIllegalState, "after SASL, the first frame and no other must be open");
  if (type == Descriptor::kOpen) {
    SEGUE_RETURN_IF_ERROR(on_open(frame.performative));
    return Step::kDone;
  }
  if (type == Descriptor::kClose) {
    close_gracefully(/*has_error=*/!Composite(frame.performative)[0].is_null());
    return Step::kDone;
  }
  if (type == Descriptor::kBegin) return on_begin(frame);
  const auto session = sessions_.find(frame.channel);
  if (session == sessions_.end() || session->second.is_released())
    return Status(kIllegalState, fmt::format("no session has begun on channel {}", frame.channel));
  Result<Step> handled = session->second.on_frame(frame);
  if (session->second.is_finished()) sessions_.erase(session);
  return handled;
}

Result<Step> Connection::on_begin(const Frame& frame) {
  if (frame.channel > kMaxChannel) {
    return Status(Code::kFrameError,
                  fmt::format("channel {} exceeds the maximum of {}; use more connections",
                              frame.channel, kMaxChannel));
  }
  if (const auto existing = sessions_.find(frame.channel); existing != sessions_.end()) {
    if (existing->second.is_released()) return Step::kRetryLater;
    return Status(kIllegalState, fmt::format("channel {} already has a session", frame.channel));
  }
  Composite fields(frame.performative);
  const std::uint32_t next_incoming_id = fields.required_number(1);
  const std::uint32_t window = fields.required_number(2);
  if (!fields.ok()) return malformed("begin frame");
  const Session* const session = context_.link.session();
  if (session == nullptr) return Step::kRetryLater;  // the connection is about to close
  SEGUE_ASSIGN_OR_RETURN(permit, context_.services.core.open_channel(*session));
  sessions_.try_emplace(frame.channel, context_, frame.channel, next_incoming_id, window,
                        std::move(permit));
  return Step::kDone;
}

// ---- logging in

Status Connection::on_sasl_init(const Value& performative) {
  Composite fields(performative);
  stage_ = Stage::kLogin;
  client_.login.mechanism = fields.bytes(0);
  if (client_.login.mechanism == "ANONYMOUS") {
    // Without such a user, the login succeeds only if the cluster requires none.
    Credentials& credentials = client_.login.credentials;
    credentials.user = context_.services.config.amqp.anonymous_user;
    credentials.is_default_user = !credentials.user.empty();
  } else {
    const Status valid =
        rabbitmq::read_credentials(fields.bytes(1), context_.socket.certificate_name(), client_);
    if (!valid) return Status(Code::kAccessRefused, valid.message());
  }
  return log_in(client_.login);
}

Status Connection::on_open(const Value& performative) {
  constexpr std::string_view kVhostPrefix = "vhost:";
  Composite fields(performative);
  const std::string_view container = fields.bytes(0);
  const std::string_view host = fields.bytes(1);
  context_.max_frame_bytes = fields.number(2).value_or(UINT32_MAX);
  client_timeout_ = std::chrono::milliseconds(fields.number(4).value_or(0));
  const Value properties = fields.expect(9, Value::Type::kMap);
  if (!fields.ok()) return malformed("open frame");
  if (context_.max_frame_bytes < kMinFrameBytes)
    return Status(kInvalidField, fmt::format("max-frame-size must be at least {}", kMinFrameBytes));
  Login& login = client_.login;
  login.vhost = host.starts_with(kVhostPrefix) ? host.substr(kVhostPrefix.size()) : "/";
  if (login.vhost.empty() || !is_utf8(login.vhost))
    return Status(Code::kNotFound, "no virtual host " + in_quotes(login.vhost));
  rabbitmq::read_client_properties(to_field(properties).table_value().fields(), client_);
  if (properties.find("connection_name").is_null() && !container.empty())
    login.client_name = printable(container.substr(0, rabbitmq::kMaxShortString));
  login.heartbeat = announced_timeout(context_.services.config);
  login.container_id = printable(container.substr(0, rabbitmq::kMaxShortString));
  stage_ = Stage::kVhost;
  return log_in(std::exchange(login, {}));
}

void Connection::on_logged_in() {
  if (has_opened()) {
    set_heartbeats(client_timeout_ / 2, context_.services.config.amqp.idle_timeout);
    return write_open();
  }
  context_.output.frame(0, Descriptor::kSaslOutcome,
                        [](Encoder& fields) { fields.ubyte(kSaslOk); });
  stage_ = Stage::kAmqpHeader;
}

void Connection::write_open() {
  stage_ = Stage::kFrames;
  const ClusterConfig& config = context_.services.config;
  context_.output.frame(0, Descriptor::kOpen, [&](Encoder& fields) {
    fields.string(node_name(config)).null().uint(kMaxFrameBytes).ushort(kMaxChannel);
    fields.uint(static_cast<std::uint32_t>(announced_timeout(config).count())).null().null();
    fields.symbols({"LINK_PAIR_V1_0", "ANONYMOUS-RELAY"}).null().map([&] {
      fields.symbol("node").string(node_name(config));
      for (const auto& [name, value] : rabbitmq::server_properties(config))
        fields.symbol(name).field(value);
    });
  });
}

// ---- session events

void Connection::on_delivery(DeliveredBatch& batch) {
  const auto found = context_.consumers.find(batch.consumer());
  if (found != context_.consumers.end()) found->second->on_delivery(std::move(batch));
}

void Connection::on_session_frame(v1::RouterFrame& frame, const SharedBytes& /*bodies*/) {
  if (frame.has_confirm()) return on_confirm(*frame.mutable_confirm());
  if (!frame.has_consumer_cancelled()) return;
  const auto found = context_.consumers.find(frame.consumer_cancelled().consumer());
  if (found != context_.consumers.end())
    found->second->on_cancelled(frame.consumer_cancelled().reason());
}

void Connection::on_confirm(v1::Confirm& confirm) {
  // The error of an unavailable shard names no queue, but the outcome must.
  for (v1::Rejected& rejected : *confirm.mutable_rejected()) {
    if (rejected.error().entity().empty() && !rejected.queues().empty())
      rejected.mutable_error()->set_entity(rejected.queues(0));
  }
  // A publisher lasts until all its publishes have had their outcomes.
  const auto publisher = [this](LinkId link) -> Publisher& {
    return static_cast<Publisher&>(*sessions_.at(link >> 8).find(link & kMaxHandle));
  };
  PublishBatches& batches = context_.batches;
  for (const v1::Range& seqs : confirm.unroutable()) {
    for (std::uint64_t seq = seqs.first(); seq <= seqs.last(); ++seq)
      publisher(batches.channel_of(seq)).on_unroutable(batches.number_of(seq));
  }
  batches.on_confirm(confirm, [&](LinkId link, NumberRange numbers, const v1::Error* error) {
    publisher(link).on_outcome(numbers, error);
  });
}

// ---- running the links

void Connection::advance() {
  // The next connection's publishes have other rights.
  context_.services.publishes.forget();
  if (is_closing()) {
    for (auto& [channel, session] : sessions_) session.stop(context_.closes_in_order);
  }
  if (context_.services.time.now >= next_deadline()) {
    woke_sleepers_at_ = context_.services.time.now;
    while (!context_.sleeping.empty()) context_.runnable.push(context_.sleeping.pop());
  }
  while (!context_.must_yield()) {
    if (!context_.awaiting_output.empty() && !context_.output_is_full()) {
      run_link(context_.awaiting_output.pop());
    } else if (!context_.runnable.empty()) {
      run_link(context_.runnable.pop());
    } else if (!context_.runnable_last.empty()) {
      run_link(context_.runnable_last.pop());
    } else {
      break;
    }
  }
  context_.awaits_output = !context_.awaiting_output.empty();
}

void Connection::run_link(LinkId link) {
  context_.spend(kWorkPerRun);
  const auto session = sessions_.find(link >> 8);
  if (session == sessions_.end()) return;
  session->second.run(link & kMaxHandle);
  if (session->second.find(link & kMaxHandle) == nullptr) awaits_release_ = false;
  if (session->second.is_finished()) sessions_.erase(session);
}

TimePoint Connection::next_deadline() const {
  return context_.sleeping.empty() ? TimePoint::max() : woke_sleepers_at_ + kSleepTime;
}

// ---- closing

void Connection::on_session_closed(const v1::Close& close) {
  context_.fail(Status(static_cast<Code>(close.code()),
                       rabbitmq::error_text(close.cause(), close.text(), context_.vhost)));
}

void Connection::write_close(const Status* error) {
  Status reason = error == nullptr ? Status() : *error;
  // Proton reconnects at once if the socket ends, but only a minute after a close frame. By then,
  // an auto-delete queue would be gone.
  if (reason.cause() != nullptr && reason.cause()->reason() == Cause::QUEUE_RESTARTED) return;
  // Clients such as rhea reconnect after this error or a closed socket, but give up after any other
  // error, and after any failed SASL outcome.
  if (is_temporary(reason.code())) reason = Status(Code::kConnectionForced, error->message());
  const bool may_retry =
      reason.code() == Code::kConnectionForced || reason.code() == Code::kResourceError;
  if ((stage_ == Stage::kSaslInit || stage_ == Stage::kLogin) && !may_retry) {
    context_.output.frame(0, Descriptor::kSaslOutcome,
                          [](Encoder& fields) { fields.ubyte(kSaslRefused); });
  }
  if (stage_ < Stage::kOpen) return;
  // As in RabbitMQ, a wrong virtual host only closes the socket. After an open frame, its Python
  // client would take the connection for established, and reconnect for ever.
  const bool is_wrong_vhost =
      reason.code() == Code::kNotFound || reason.code() == Code::kAccessRefused;
  if (stage_ < Stage::kFrames && is_wrong_vhost) return;
  if (stage_ < Stage::kFrames) write_open();  // which must precede a close frame
  context_.output.frame(0, Descriptor::kClose,
                        [&](Encoder& fields) { append_error(fields, reason); });
}

// ---- listings

std::uint64_t Connection::memory_bytes() const {
  std::uint64_t bytes = SessionConnection::memory_bytes();
  for (const auto& [channel, session] : sessions_) bytes += session.memory_bytes();
  return bytes;
}

void Connection::describe_channels(v1::SessionDescription& description) const {
  for (const auto& [channel, session] : sessions_)
    *description.add_channel_details() = session.describe();
  description.set_channels(static_cast<std::uint32_t>(sessions_.size()));
}

}  // namespace segue::router::amqp10
