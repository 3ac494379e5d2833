#include "router/protocols/stomp/connection.h"

#include <algorithm>

#include "common/rules/catalog_checks.h"
#include "router/base/errors.h"
#include "router/base/url.h"
#include "router/rabbitmq/wording.h"

namespace segue::router::stomp {

namespace {

// Fits a CONNECT with the largest token. Its body has no meaning.
constexpr FrameReader::Limits kLimitsBeforeLogin{16 << 10, 1 << 10};
constexpr std::size_t kMaxHeadBytes = 128 << 10;

constexpr ProtocolProfile kProfile{
    .name = "stomp",
    .dialect = {.reply_queue_per_consumer = true,
                .repeats_headers = true,
                .reports_timeouts = true,
                .strict_user_id = true,
                // A MESSAGE has the subscription's id up to three times, and escapes can double it.
                .tag_weight = 6},
    .max_header_bytes = 2 * kMaxHeadBytes};

/// Rounds a heartbeat interval to whole seconds, as RabbitMQ does.
std::chrono::milliseconds granted_interval(std::uint32_t requested_ms) {
  return std::chrono::seconds(requested_ms == 0 ? 0 : std::max(requested_ms / 1000, 1u));
}

Status login_refused(std::string_view user) {
  return Status(kBadConnect, user.empty() ? "Access refused; check the login and passcode headers"
                                          : "Access refused for user " + in_quotes(user));
}

Status vhost_refused(std::string_view vhost) {
  return Status(kBadConnect, fmt::format("Virtual host {} access denied", in_quotes(vhost)));
}

/// Converts the result of a frame that is never repeated.
Result<Step> finished(const Status& status) {
  SEGUE_RETURN_IF_ERROR(status);
  return Step::kDone;
}

}  // namespace

Connection::Connection(const WireServices& services, const tcp::SocketEvent& opened,
                       std::function<void()> on_work)
    : SessionConnection(kProfile, services, context_, context_.output, opened, std::move(on_work)),
      context_(services, opened, *this) {}

// ---- frames

bool Connection::is_input_paused() const {
  return !context_.requests.empty() || context_.receipts.backed_up() ||
         transactions_.is_settling() || awaits_order_ ||
         (awaits_confirms_ && !context_.batches.empty());
}

Step Connection::read_frame() {
  InputBuffer& input = context_.socket.input();
  const FrameReader::Limits limits{kMaxHeadBytes,
                                   context_.services.config.limits.max_message_bytes};
  const Result<const Frame*> frame =
      reader_.peek(input, context_.output.version(), has_opened() ? limits : kLimitsBeforeLogin);
  if (!frame) context_.fail(frame.status());
  if (!frame || *frame == nullptr) {
    if (frame && input.awaited_bytes() > BodyAdmission::kMinBytes && context_.admission.is_idle() &&
        reader_.head() != nullptr)
      publisher_.announce(*reader_.head(), reader_.content_length().value_or(0));
    return Step::kRetryLater;
  }
  context_.admission.finish();
  context_.spend(reader_.memory_bytes());  // grows with the number and the size of the headers
  awaits_confirms_ = false;
  const Result<Step> step = execute(**frame);
  // The frame stays in the input. It is executed again as soon as is_input_paused() allows.
  if (step && *step == Step::kRetryLater) return Step::kDone;
  if (!step) transactions_.on_refused(**frame);
  reader_.consume(input);
  if (step) return Step::kDone;
  if (closes_connection(step.status())) {
    context_.fail(step.status());
  } else {
    context_.receipts.add_error(step.status());
  }
  return Step::kDone;
}

Result<Step> Connection::execute(const Frame& frame) {
  const std::string_view command = frame.command;
  if (command == "CONNECT" || command == "STOMP") return finished(connect(frame));
  if (!has_opened()) return Status(kIllegalCommand, "You must log in using CONNECT first");
  if (command == "SEND") return transactions_.send(frame);
  if (command == "ACK" || command == "NACK") return finished(transactions_.acknowledge(frame));
  if (command == "BEGIN") return finished(transactions_.begin(frame));
  if (command == "ABORT") return finished(transactions_.abort(frame));
  if (command == "COMMIT") {
    Result<Step> committed = transactions_.commit(frame);
    awaits_confirms_ = committed && *committed == Step::kRetryLater;
    return committed;
  }
  if (command == "SUBSCRIBE" || command == "UNSUBSCRIBE") {
    awaits_order_ = !context_.batches.empty() && subscriptions_.must_wait(frame);
    if (awaits_order_) return Step::kRetryLater;
    publisher_.forget();
    return command == "SUBSCRIBE" ? subscriptions_.subscribe(frame)
                                  : finished(subscriptions_.unsubscribe(frame));
  }
  if (command != "DISCONNECT") {
    return Status(kBadCommand,
                  fmt::format("Could not interpret command \"{}\"\n", printable(command)));
  }
  if (const std::string* const receipt = frame.find("receipt")) last_receipt_ = *receipt;
  close_gracefully();
  return Step::kDone;
}

void Connection::advance() {
  if (context_.order.take_due()) awaits_order_ = false;
  publisher_.forget();
  if (transactions_.empty()) subscriptions_.release_ended();
  // The frames of a client that has left may still wait, and must not cost it further messages.
  if (!context_.delivering) subscriptions_.stop();
  // The session stays for as long as its publishes wait, and must not keep deliveries from others.
  if (is_closing() && context_.has_waiting_publishes()) subscriptions_.release_all();
}

void Connection::on_session_frame(v1::RouterFrame& frame, const SharedBytes& /*bodies*/) {
  if (frame.has_confirm()) {
    publisher_.on_confirm(frame.confirm());
    awaits_order_ = false;
  }
  if (frame.has_consumer_cancelled()) subscriptions_.on_cancelled(frame.consumer_cancelled());
}

void Connection::write_heartbeat() {
  context_.output.heartbeat();
  // Older browser clients recognize a heartbeat only in a WebSocket message of its own.
  context_.socket.flush();
}

// ---- logging in

Status Connection::negotiate_version(const Frame& frame) {
  std::vector<std::string_view> offers = split(frame.text("accept-version", "1.0"), ',');
  for (const Version version : {Version::k12, Version::k11, Version::k10}) {
    if (std::ranges::count(offers, kVersionNames[static_cast<int>(version)], trimmed) == 0)
      continue;
    context_.output.set_version(version);
    return {};
  }
  return Status(kVersionMismatch, fmt::format("Supported versions are {}\n", kAllVersions));
}

Status Connection::negotiate_heartbeats(const Frame& frame) {
  const std::vector<std::string_view> parts = split(frame.text("heart-beat", "0,0"), ',');
  const auto part = [&](std::size_t index) {
    return parts.size() == 2 ? parse_integer<std::uint32_t>(trimmed(parts[index])) : std::nullopt;
  };
  const std::optional<std::uint32_t> sends_ms = part(0), expects_ms = part(1);
  if (!sends_ms || !expects_ms)
    return Status(kBadConnect, "the header 'heart-beat' must be two numbers, such as 10000,10000");
  output_interval_ = granted_interval(*expects_ms);
  input_interval_ = granted_interval(*sends_ms);
  return {};
}

Status Connection::connect(const Frame& frame) {
  if (has_opened()) return Status(kBadConnect, "the client has already logged in");
  SEGUE_RETURN_IF_ERROR(negotiate_version(frame));
  SEGUE_RETURN_IF_ERROR(negotiate_heartbeats(frame));
  const StompConfig& config = context_.services.config.stomp;
  const std::string_view vhost = frame.text("host", config.vhost);
  if (vhost.empty() || vhost.size() > kMaxNameBytes || !is_utf8(vhost)) return vhost_refused(vhost);
  Login login{
      .credentials = credentials_or_default(frame.text("login"), frame.text("passcode"),
                                            config.anonymous_user),
      .vhost = std::string(vhost),
      .heartbeat = 3 * input_interval_ / 2,
      .protocol_version = std::string(kVersionNames[static_cast<int>(context_.output.version())])};
  const Status started = log_in(std::move(login));
  return started.code() == Code::kAccessRefused ? login_refused(frame.text("login")) : started;
}

void Connection::on_logged_in() {
  // RabbitMQ also disconnects a silent client within three intervals.
  set_heartbeats(output_interval_ / 2, 3 * input_interval_);
  const std::string heartbeats =
      fmt::format("{},{}", output_interval_.count(), input_interval_.count());
  const Session& session = *context_.link.session();
  context_.session_name = fmt::format("session-{:016x}", session.id().value);
  const AmqpConfig& product = context_.services.config.amqp;
  context_.output.frame("CONNECTED", {{"server", product.product + "/" + product.version},
                                      {"session", context_.session_name},
                                      {"heart-beat", heartbeats},
                                      {"version", session.identity().protocol_version}});
}

// ---- closing

void Connection::on_session_closed(const v1::Close& close) {
  const Code code = code_from_number(close.code());
  const Cause::Reason reason = close.cause().reason();
  if (is_retryable(code, close.cause())) {
    context_.fail(Status(code, close.text(), std::make_shared<Cause>(close.cause())));
  } else if (has_opened()) {
    context_.fail(Status(code, rabbitmq::error_text(close.cause(), close.text(), context_.vhost)));
  } else if (reason == Cause::NO_VHOST_ACCESS || reason == Cause::NO_SUCH_VHOST) {
    context_.fail(vhost_refused(context_.vhost));
  } else {
    context_.fail(code == Code::kAccessRefused ? login_refused(context_.user)
                                               : Status(kBadConnect, close.text()));
  }
}

void Connection::write_close(const Status* error) {
  if (error != nullptr) {
    if (!is_retryable(*error)) context_.output.error(*error);
  } else if (last_receipt_) {
    context_.output.receipt(*last_receipt_);
  }
  // After a DISCONNECT, some clients wait for the end of their input.
  context_.socket.close(/*end_output=*/true);
}

void Connection::clear() {
  reader_ = {};
  subscriptions_.clear();
  transactions_.clear();
  context_.receipts.clear();
  context_.declared_queues.clear();
}

// ---- monitoring

std::uint64_t Connection::memory_bytes() const {
  constexpr std::uint64_t kDeclaredQueueBytes = 128;
  return SessionConnection::memory_bytes() + reader_.memory_bytes() +
         subscriptions_.memory_bytes() + transactions_.memory_bytes() +
         context_.receipts.memory_bytes() + context_.declared_queues.size() * kDeclaredQueueBytes;
}

void Connection::describe_channels(v1::SessionDescription& session) const {
  v1::ChannelDescription& channel = *session.add_channel_details();
  channel.set_number(1);
  channel.set_transactional(!transactions_.empty());
  subscriptions_.describe(channel);
}

}  // namespace segue::router::stomp
