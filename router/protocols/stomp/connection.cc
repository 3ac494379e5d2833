#include "router/protocols/stomp/connection.h"

#include <algorithm>

#include "common/crypto/password.h"
#include "common/rules/catalog_checks.h"
#include "router/base/errors.h"
#include "router/base/url.h"
#include "router/rabbitmq/wording.h"

namespace segue::router::stomp {

namespace {

// Fits a CONNECT with the largest token. Its body has no meaning.
constexpr FrameReader::Limits kLimitsBeforeLogin{16 << 10, 1 << 10};
constexpr std::size_t kMaxHeadBytes = 128 << 10;

/// Rounds a heartbeat interval to whole seconds, as RabbitMQ does.
std::chrono::milliseconds granted_interval(std::uint32_t requested_ms) {
  return std::chrono::seconds(requested_ms == 0 ? 0 : std::max(requested_ms / 1000, 1u));
}

Credentials read_credentials(const Frame& connect, const Context& context) {
  Credentials login{std::string(connect.text("login")), std::string(connect.text("passcode")), {}};
  if (!login.user.empty() || !login.password.empty()) return login;
  const std::string& certified = context.socket.certificate_name();
  login.has_certificate = !certified.empty();
  login.user = login.has_certificate ? certified : context.services.config.stomp.anonymous_user;
  login.is_default_user = !login.has_certificate && !login.user.empty();
  return login;
}

Status login_refused(std::string_view user) {
  return Status(kBadConnect, user.empty() ? "Access refused; check the login and passcode headers"
                                          : "Access refused for user " + in_quotes(user));
}

Status vhost_refused(std::string_view vhost) {
  return Status(kBadConnect, fmt::format("Virtual host {} access denied", in_quotes(vhost)));
}

/// Converts the result of a frame that is never repeated.
Result<bool> finished(const Status& status) {
  return status.is_ok() ? Result<bool>(true) : status;
}

}  // namespace

// ---- frames

bool Connection::holds_input() const {
  return !context_.requests.empty() || context_.receipts.backed_up() ||
         transactions_.is_settling() || (awaits_confirms_ && !context_.batches.empty());
}

bool Connection::read_frame() {
  InputBuffer& input = context_.socket.input();
  const FrameReader::Limits limits{kMaxHeadBytes,
                                   context_.services.config.limits.max_message_bytes};
  const Result<const Frame*> frame =
      reader_.peek(input, context_.output.version(), has_opened() ? limits : kLimitsBeforeLogin);
  if (!frame) context_.fail(frame.status());
  if (!frame || *frame == nullptr) return false;
  context_.spend(reader_.memory_bytes());  // grows with the number and the size of the headers
  awaits_confirms_ = false;
  const Result<bool> done = execute(**frame);
  if (done && !*done) return true;
  if (!done) transactions_.on_refused(**frame);
  reader_.consume(input);
  if (done) return true;
  closes_connection(done.status()) ? context_.fail(done.status())
                                   : context_.receipts.add_error(done.status());
  return true;
}

Result<bool> Connection::execute(const Frame& frame) {
  const std::string_view command = frame.command;
  if (command == "CONNECT" || command == "STOMP") return finished(connect(frame));
  if (!has_opened()) return Status(kIllegalCommand, "You must log in using CONNECT first");
  if (command == "SEND") return transactions_.send(frame);
  if (command == "ACK" || command == "NACK") return finished(transactions_.acknowledge(frame));
  if (command == "BEGIN") return finished(transactions_.begin(frame));
  if (command == "ABORT") return finished(transactions_.abort(frame));
  if (command == "COMMIT") {
    Result<bool> committed = transactions_.commit(frame);
    awaits_confirms_ = committed && !*committed;
    return committed;
  }
  if (command == "SUBSCRIBE" || command == "UNSUBSCRIBE") {
    // A change of bindings must not overtake the earlier publishes.
    awaits_confirms_ = !context_.batches.empty();
    if (awaits_confirms_) return false;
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
  return true;
}

void Connection::advance() {
  publisher_.forget();
  if (transactions_.empty()) subscriptions_.release_ended();
  // The frames of a client that has left may still wait, and must not cost it further messages.
  if (!context_.delivering) subscriptions_.stop();
}

void Connection::on_session_event(SessionLink::Event& event) {
  if (event.delivery) {
    const Result<DeliveredBatch> delivery = DeliveredBatch::parse(*event.delivery, event.bodies);
    delivery ? subscriptions_.on_delivery(*delivery) : context_.fail(delivery.status());
  } else if (event.frame.has_confirm()) {
    publisher_.on_confirm(event.frame.confirm());
  } else if (event.frame.has_consumer_cancelled()) {
    subscriptions_.on_cancelled(event.frame.consumer_cancelled());
  }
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
  const std::chrono::milliseconds output = granted_interval(*expects_ms);
  const std::chrono::milliseconds input = granted_interval(*sends_ms);
  heartbeats_ = fmt::format("{},{}", output.count(), input.count());
  // RabbitMQ also disconnects a silent client within three intervals.
  set_heartbeats(output / 2, 3 * input);
  return {};
}

Status Connection::connect(const Frame& frame) {
  if (has_opened()) return Status(kBadConnect, "the client has already logged in");
  SEGUE_RETURN_IF_ERROR(negotiate_version(frame));
  SEGUE_RETURN_IF_ERROR(negotiate_heartbeats(frame));
  const WireServices& services = context_.services;
  Credentials login = read_credentials(frame, context_);
  if (login.user.size() > kMaxPasswordBytes || !is_utf8(login.user) ||
      is_oversized_secret(login.password)) {
    return login_refused(login.user);
  }
  const std::string_view vhost = frame.text("host", services.config.stomp.vhost);
  if (vhost.empty() || vhost.size() > kMaxNameBytes || !is_utf8(vhost)) return vhost_refused(vhost);
  context_.vhost = vhost;
  context_.user = login.user;

  Session::Identity identity;
  identity.protocol = "stomp";
  identity.protocol_version = kVersionNames[static_cast<int>(context_.output.version())];
  identity.vhost = vhost;
  identity.producer_id = fmt::format("stomp-{:x}-{:x}", services.incarnation, number_);
  identity.mechanism = login.has_certificate ? "EXTERNAL" : "PLAIN";
  identity.dialect = {
      .reply_queue_per_consumer = true,
      .repeats_headers = true,
      .reports_timeouts = true,
      // A MESSAGE has the subscription's id up to three times, and escapes can double it.
      .tag_weight = 6};
  identity.max_header_bytes =
      std::min<std::uint64_t>(2 * kMaxHeadBytes, services.config.limits.max_frame_bytes / 2);
  log_in(std::move(identity), std::move(login));
  return {};
}

void Connection::on_logged_in() {
  const Session& session = *context_.link.session();
  if (session.principal().token != nullptr) context_.user = session.user();
  context_.session_name = fmt::format("session-{:016x}", session.id().value);
  const AmqpConfig& product = context_.services.config.amqp;
  context_.output.frame("CONNECTED", {{"server", product.product + "/" + product.version},
                                      {"session", context_.session_name},
                                      {"heart-beat", heartbeats_},
                                      {"version", session.identity().protocol_version}});
}

// ---- closing

void Connection::on_session_closed(const v1::Close& close) {
  const Code code = code_from_number(close.code());
  const Cause::Reason reason = close.cause().reason();
  if (has_opened()) {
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
    context_.output.error(*error);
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
