#include "router/protocols/amqp10/connection.h"

#include <fmt/core.h>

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
// Clients are asked to send within half of this time, as the specification advises.
constexpr std::chrono::milliseconds kIdleTimeout = std::chrono::seconds(60);
constexpr Duration kSleepTime = std::chrono::milliseconds(20);
// The work of running a link. See WireContext::spend().
constexpr std::size_t kWorkPerRun = 100;

// The codes of a SASL outcome.
constexpr std::uint8_t kSaslOk = 0;
constexpr std::uint8_t kSaslRefused = 1;

}  // namespace

// ---- input

bool Connection::read_frame() {
  if (step_ == Step::kSaslHeader || step_ == Step::kAmqpHeader) return read_protocol_header();
  InputBuffer& input = context_.socket.input();
  const auto frame = peek_frame(input, step_ < Step::kOpen ? kMaxSaslFrameBytes : kMaxFrameBytes);
  if (frame && !*frame) return false;
  const Result<bool> handled = frame ? on_frame(**frame) : frame.status();
  if (!handled) context_.fail(handled.status());
  awaits_release_ = handled && !*handled;
  if (handled && *handled) input.consume((*frame)->size);
  return !awaits_release_;
}

bool Connection::read_protocol_header() {
  InputBuffer& input = context_.socket.input();
  const std::string_view expected =
      step_ == Step::kSaslHeader ? kSaslProtocolHeader : kAmqpProtocolHeader;
  const std::optional<std::string_view> header = input.peek(expected.size());
  if (!header) return false;
  context_.output.protocol_header(expected);
  if (header != expected) {
    context_.fail(
        Status(Code::kFrameError, "an AMQP 1.0 client must use SASL; give it a user name"));
    return true;
  }
  input.consume(expected.size());
  step_ = step_ == Step::kSaslHeader ? Step::kSaslInit : Step::kOpen;
  if (step_ == Step::kOpen) return true;
  const Services& services = context_.services;
  const bool needs_login = services.config.security.require_login ||
                           services.config.oauth.enabled() ||
                           services.catalog.state().users().count() > 0;
  context_.output.frame(0, Descriptor::kSaslMechanisms, [&](Encoder& fields) {
    if (!context_.socket.certificate_name().empty())
      return void(fields.symbols({"EXTERNAL", "PLAIN"}));
    needs_login ? fields.symbols({"PLAIN"}) : fields.symbols({"PLAIN", "ANONYMOUS"});
  });
  return true;
}

Result<bool> Connection::on_frame(const Frame& frame) {
  const Descriptor type = frame.performative.descriptor();
  if (step_ == Step::kSaslInit) {
    if (!frame.is_sasl || type != Descriptor::kSaslInit)
      return Status(Code::kAccessRefused, "the first frame is not sasl-init");
    SEGUE_RETURN_IF_ERROR(on_sasl_init(frame.performative));
    return true;
  }
  if (frame.performative.is_null()) return true;  // a heartbeat
  if (frame.is_sasl || (type == Descriptor::kOpen) != (step_ == Step::kOpen))
    return Status(kIllegalState, "after SASL, the first frame and no other must be open");
  if (type == Descriptor::kOpen) {
    SEGUE_RETURN_IF_ERROR(on_open(frame.performative));
    return true;
  }
  if (type == Descriptor::kClose) {
    close_gracefully();
    return true;
  }
  if (type == Descriptor::kBegin) return on_begin(frame);
  const auto session = sessions_.find(frame.channel);
  if (session == sessions_.end() || session->second.is_released())
    return Status(kIllegalState, fmt::format("no session has begun on channel {}", frame.channel));
  Result<bool> handled = session->second.on_frame(frame);
  if (session->second.is_finished()) sessions_.erase(session);
  return handled;
}

Result<bool> Connection::on_begin(const Frame& frame) {
  if (frame.channel > kMaxChannel) {
    return Status(Code::kFrameError,
                  fmt::format("channel {} exceeds the maximum of {}; use more connections",
                              frame.channel, kMaxChannel));
  }
  if (const auto existing = sessions_.find(frame.channel); existing != sessions_.end()) {
    if (existing->second.is_released()) return false;
    return Status(kIllegalState, fmt::format("channel {} already has a session", frame.channel));
  }
  Composite fields(frame.performative);
  const std::uint32_t next_incoming_id = fields.required_number(1);
  const std::uint32_t window = fields.required_number(2);
  if (!fields.ok()) return malformed("begin frame");
  const Session* const session = context_.link.session();
  if (session == nullptr) return false;  // the connection is about to close
  SEGUE_ASSIGN_OR_RETURN(permit, context_.services.core.open_channel(*session));
  sessions_.try_emplace(frame.channel, context_, frame.channel, next_incoming_id, window,
                        std::move(permit));
  return true;
}

// ---- logging in

Status Connection::on_sasl_init(const Value& performative) {
  Composite fields(performative);
  step_ = Step::kLogin;
  client_.mechanism = fields.bytes(0);
  // Without credentials, the login succeeds only if the cluster requires none.
  if (client_.mechanism != "ANONYMOUS") {
    const Status valid =
        rabbitmq::read_credentials(fields.bytes(1), context_.socket.certificate_name(), client_);
    if (!valid) return Status(Code::kAccessRefused, valid.message());
  }
  open_session(/*only_authenticate=*/true);
  return {};
}

Status Connection::on_open(const Value& performative) {
  constexpr std::string_view kVhostPrefix = "vhost:";
  Composite fields(performative);
  const std::string_view container = fields.bytes(0);
  const std::string_view host = fields.bytes(1);
  context_.max_frame_bytes = fields.number(2).value_or(UINT32_MAX);
  const std::chrono::milliseconds client_timeout(fields.number(4).value_or(0));
  const Value properties = fields.expect(9, Value::Type::kMap);
  if (!fields.ok()) return malformed("open frame");
  if (context_.max_frame_bytes < kMinFrameBytes)
    return Status(kInvalidField, fmt::format("max-frame-size must be at least {}", kMinFrameBytes));
  context_.vhost = host.starts_with(kVhostPrefix) ? host.substr(kVhostPrefix.size()) : "/";
  if (context_.vhost.empty() || !is_utf8(context_.vhost))
    return Status(Code::kNotFound, "no virtual host " + in_quotes(context_.vhost));
  rabbitmq::read_client_properties(to_field(properties).table_value().fields(), client_);
  if (properties.find("connection_name").is_null() && !container.empty())
    client_.name = printable(container.substr(0, rabbitmq::kMaxShortString));
  set_heartbeats(Duration(client_timeout) / 2, kIdleTimeout);
  step_ = Step::kVhost;
  open_session(/*only_authenticate=*/false);
  return {};
}

// SASL reports a wrong password before the client names its virtual host. So a first session only
// checks the credentials, and vouches for the second one.
void Connection::open_session(bool only_authenticate) {
  const Services& services = context_.services;
  const Session* const first = context_.link.session();
  client_.credentials.verified = first != nullptr && !first->user().empty();
  Session::Identity identity;
  identity.protocol = "amqp10";
  identity.client_name = client_.name;
  identity.vhost = context_.vhost;
  identity.management = only_authenticate;
  identity.dialect = {.reply_queue_per_consumer = true,
                      .repeats_headers = true,
                      .timeout_only_on_queues = true,
                      .replaces_tokens = true};
  // The properties are stored twice, and can grow in the conversion.
  identity.max_header_bytes =
      std::min<std::uint64_t>(8 * kMaxFrameBytes, services.config.limits.max_frame_bytes / 2);
  if (only_authenticate) return log_in(std::move(identity), client_.credentials);
  identity.client_properties = std::move(client_.properties);
  identity.mechanism = client_.mechanism;
  identity.producer_id = fmt::format("amqp10-{:x}-{:x}", services.incarnation, id_);
  log_in(std::move(identity), std::exchange(client_.credentials, {}));
}

void Connection::on_logged_in() {
  if (step_ == Step::kVhost) return write_open();
  context_.output.frame(0, Descriptor::kSaslOutcome,
                        [](Encoder& fields) { fields.ubyte(kSaslOk); });
  step_ = Step::kAmqpHeader;
}

void Connection::write_open() {
  step_ = Step::kFrames;
  const ClusterConfig& config = context_.services.config;
  context_.output.frame(0, Descriptor::kOpen, [&](Encoder& fields) {
    fields.string(node_name(config)).null().uint(kMaxFrameBytes).ushort(kMaxChannel);
    fields.uint(kIdleTimeout.count() / 2).null().null();
    fields.symbols({"LINK_PAIR_V1_0", "ANONYMOUS-RELAY"}).null().map([&] {
      fields.symbol("node").string(node_name(config));
      for (const auto& [name, value] : rabbitmq::server_properties(config))
        fields.symbol(name).field(value);
    });
  });
}

// ---- session events

void Connection::on_session_event(SessionLink::Event& event) {
  if (event.frame.has_confirm()) return on_confirm(*event.frame.mutable_confirm());
  const v1::ConsumerCancelled& cancelled = event.frame.consumer_cancelled();
  const auto found =
      context_.consumers.find(event.delivery ? event.delivery->consumer() : cancelled.consumer());
  if (found == context_.consumers.end()) return;
  if (!event.delivery) return found->second->on_cancelled(cancelled.reason());
  Result<DeliveredBatch> batch = DeliveredBatch::parse(*event.delivery, event.bodies);
  batch ? found->second->on_delivery(*std::move(batch)) : context_.fail(batch.status());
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

void Connection::stop_consuming() {
  for (auto& [channel, session] : sessions_) session.stop();
}

void Connection::write_close(const Status* error) {
  Status reason = error == nullptr ? Status() : *error;
  // Clients such as rhea reconnect after this error or a closed socket, but give up after any other
  // error, and after any failed SASL outcome.
  if (is_temporary(reason.code())) reason = Status(Code::kConnectionForced, error->message());
  const bool may_retry =
      reason.code() == Code::kConnectionForced || reason.code() == Code::kResourceError;
  if ((step_ == Step::kSaslInit || step_ == Step::kLogin) && !may_retry) {
    context_.output.frame(0, Descriptor::kSaslOutcome,
                          [](Encoder& fields) { fields.ubyte(kSaslRefused); });
  }
  if (step_ < Step::kOpen) return;
  if (step_ < Step::kFrames) write_open();  // which must precede a close frame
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
