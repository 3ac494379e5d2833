#include "cli/shovel/amqp_link.h"

#include <fmt/format.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <openssl/ssl.h>
#include <sys/socket.h>

#include <algorithm>
#include <array>
#include <cstdlib>
#include <span>
#include <vector>

#include "cli/shovel/librabbitmq.h"
#include "common/base/check.h"
#include "common/base/utf8.h"
#include "common/certificates/system_authorities.h"
#include "common/names/rabbitmq_names.h"
#include "common/process/text_file.h"

namespace segue::cli {

namespace {

// RabbitMQ adds headers to a message without regard for the negotiated frame size. A much larger
// frame could hold tables that are nested deeply enough to overflow the library's stack.
constexpr int kMaxReceivedFrameBytes = 160 << 10;
constexpr int kHeartbeatSeconds = 30;
constexpr std::size_t kHeaderFrameOverhead = 20;
constexpr std::size_t kMaxRouteHeaderBytes = 1024;
constexpr timeval kBrokerTimeout{10, 0};

amqp_bytes_t amqp_bytes_of(std::string_view text) {
  return {text.size(), const_cast<char*>(text.data())};
}

std::string_view view_of(amqp_bytes_t bytes) {
  return {static_cast<const char*>(bytes.bytes), bytes.len};
}

amqp_field_value_t amqp_text(std::string_view text) {
  return {AMQP_FIELD_KIND_UTF8, {.bytes = amqp_bytes_of(text)}};
}

amqp_field_value_t amqp_boolean(bool value) {
  return {AMQP_FIELD_KIND_BOOLEAN, {.boolean = value ? 1 : 0}};
}

void trust_system_authorities(SSL_CTX* context) {
  SSL_CTX_set_default_verify_paths(context);
  // With this variable, the user has chosen another file, which OpenSSL has just loaded.
  if (std::getenv("SSL_CERT_FILE") != nullptr) return;
  if (const char* file = system_authorities_file()) SSL_CTX_load_verify_file(context, file);
}

/// Returns the error for PEM files that OpenSSL has refused, with the cause if one is not text.
Status pem_error(std::string message, std::initializer_list<std::string> paths) {
  constexpr std::size_t kMaxPemBytes = 4 << 20;
  for (const std::string& path : paths) {
    const Result<std::string> text = read_text_file(path, kMaxPemBytes);
    if (text) continue;
    message += fmt::format("; {}: {}", path, text.status().message());
    break;
  }
  return Status(Code::kAccessRefused, std::move(message));
}

Status configure_tls(amqp_socket_t* socket, const BrokerUrl& url) {
  auto* const context = static_cast<SSL_CTX*>(amqp_ssl_socket_get_context(socket));
  if (url.ca_file.empty()) {
    trust_system_authorities(context);
  } else if (amqp_ssl_socket_set_cacert(socket, url.ca_file.c_str()) != AMQP_STATUS_OK) {
    return pem_error("cannot load the PEM certificates in " + url.ca_file, {url.ca_file});
  }
  if (!url.certificate_file.empty() &&
      amqp_ssl_socket_set_key(socket, url.certificate_file.c_str(), url.key_file.c_str()) !=
          AMQP_STATUS_OK) {
    return pem_error(
        fmt::format("cannot load the certificate {} and its key", url.certificate_file),
        {url.certificate_file, url.key_file});
  }
  // OpenSSL verifies the host together with the chain. The library's own check knows no IP
  // addresses.
  X509_VERIFY_PARAM* const expected = SSL_CTX_get0_param(context);
  if (X509_VERIFY_PARAM_set1_ip_asc(expected, url.host.c_str()) != 1) {
    SEGUE_CHECK(X509_VERIFY_PARAM_set1_host(expected, url.host.c_str(), 0) == 1);
  }
  amqp_ssl_socket_set_verify_peer(socket, 1);
  amqp_ssl_socket_set_verify_hostname(socket, 0);
  return {};
}

/// Returns the reason in the fields of connection.close or channel.close.
template <typename Close>
std::string close_reason(const void* fields) {
  return printable(view_of(static_cast<const Close*>(fields)->reply_text));
}

/// Returns a message without content, from the fields of basic.deliver, basic.get-ok or
/// basic.return.
template <typename Method>
AmqpMessage routed_by(const Method& method) {
  AmqpMessage message;
  message.exchange = view_of(method.exchange);
  message.routing_key = view_of(method.routing_key);
  return message;
}

/// Owns the decoded form of a message's properties, which refers to their encoding.
class DecodedProperties {
 public:
  explicit DecodedProperties(const std::string& encoded) {
    init_amqp_pool(&pool_, 1024);
    if (amqp_decode_properties(AMQP_BASIC_CLASS, &pool_, amqp_bytes_of(encoded), &decoded_) < 0)
      decoded_ = nullptr;
  }
  ~DecodedProperties() { empty_amqp_pool(&pool_); }
  DecodedProperties(const DecodedProperties&) = delete;
  DecodedProperties& operator=(const DecodedProperties&) = delete;

  /// Returns null if the properties are malformed.
  amqp_basic_properties_t* get() const { return static_cast<amqp_basic_properties_t*>(decoded_); }
  std::span<const amqp_table_entry_t> headers() const {
    if (decoded_ == nullptr || (get()->_flags & AMQP_BASIC_HEADERS_FLAG) == 0) return {};
    return {get()->headers.entries, static_cast<std::size_t>(get()->headers.num_entries)};
  }

 private:
  amqp_pool_t pool_{};
  void* decoded_ = nullptr;
};

template <typename Method>
AmqpLink::Event delivery_event(AmqpLink::Channel channel, const void* fields) {
  const auto& method = *static_cast<const Method*>(fields);
  AmqpLink::Event event{AmqpLink::Event::Type::kDelivered, channel, method.delivery_tag, false,
                        routed_by(method)};
  event.message.redelivered = method.redelivered != 0;
  return event;
}

template <typename Method>
AmqpLink::Event confirm_event(AmqpLink::Event::Type type, AmqpLink::Channel channel,
                              const void* fields) {
  const auto& method = *static_cast<const Method*>(fields);
  return {type, channel, method.delivery_tag, method.multiple != 0};
}

}  // namespace

AmqpLink::AmqpLink() : connection_(amqp_new_connection()) {
  SEGUE_CHECK(connection_ != nullptr);
}

AmqpLink::~AmqpLink() {
  amqp_destroy_connection(connection_);
}

Result<std::unique_ptr<AmqpLink>> AmqpLink::open(const BrokerUrl& url, const std::string& name,
                                                 bool publishes) {
  std::unique_ptr<AmqpLink> link(new AmqpLink());
  SEGUE_RETURN_IF_ERROR(link->connect(url));
  SEGUE_RETURN_IF_ERROR(link->log_in(url, name, /*heartbeats=*/publishes));
  if (publishes) return link;
  link->check(amqp_tune_connection(link->connection_, amqp_get_channel_max(link->connection_),
                                   kMaxReceivedFrameBytes, 0));
  // Ends the connection when the peer's host has been silent for a minute.
  for (const auto& [option, value] : {std::pair(TCP_KEEPIDLE, 20), std::pair(TCP_KEEPINTVL, 10),
                                      std::pair(TCP_USER_TIMEOUT, 60'000)}) {
    ::setsockopt(link->descriptor(), IPPROTO_TCP, option, &value, sizeof(value));
  }
  return link;
}

Status AmqpLink::connect(const BrokerUrl& url) {
  amqp_socket_t* const socket =
      url.tls ? amqp_ssl_socket_new(connection_) : amqp_tcp_socket_new(connection_);
  SEGUE_CHECK(socket != nullptr);
  if (url.tls) SEGUE_RETURN_IF_ERROR(configure_tls(socket, url));
  const int result = amqp_socket_open_noblock(socket, url.host.c_str(), url.port, &kBrokerTimeout);
  if (result == AMQP_STATUS_SSL_PEER_VERIFY_FAILED) {
    return Status(
        Code::kAccessRefused,
        "its certificate is not valid for this host; use a host name from the certificate, and "
        "name its authority by adding ?cacertfile=FILE to the URL");
  }
  if (result == AMQP_STATUS_SOCKET_ERROR) return Status(Code::kIoError, "cannot connect");
  check(result);
  return status_;
}

Status AmqpLink::log_in(const BrokerUrl& url, const std::string& name, bool heartbeats) {
  amqp_table_entry_t capability{amqp_bytes_of("consumer_cancel_notify"), amqp_boolean(true)};
  std::array<amqp_table_entry_t, 2> entries = {
      {{amqp_bytes_of("connection_name"), amqp_text(name)},
       {amqp_bytes_of("capabilities"), {AMQP_FIELD_KIND_TABLE, {.table = {1, &capability}}}}}};
  const amqp_table_t properties{entries.size(), entries.data()};
  amqp_set_rpc_timeout(connection_, &kBrokerTimeout);
  const amqp_rpc_reply_t reply = amqp_login_with_properties(
      connection_, url.path.c_str(), AMQP_DEFAULT_MAX_CHANNELS, AMQP_DEFAULT_FRAME_SIZE,
      heartbeats ? kHeartbeatSeconds : 0, &properties, AMQP_SASL_METHOD_PLAIN, url.user.c_str(),
      url.password.c_str());
  if (reply.reply_type == AMQP_RESPONSE_NORMAL) return {};
  if (reply.reply_type != AMQP_RESPONSE_SERVER_EXCEPTION ||
      reply.reply.id != AMQP_CONNECTION_CLOSE_METHOD) {
    return Status(Code::kIoError, fmt::format("the AMQP handshake failed: {}",
                                              amqp_error_string2(reply.library_error)));
  }
  const int code = static_cast<const amqp_connection_close_t*>(reply.reply.decoded)->reply_code;
  return Status(code == AMQP_ACCESS_REFUSED || code == AMQP_NOT_ALLOWED ? Code::kAccessRefused
                                                                        : Code::kIoError,
                fmt::format("user {}: {}", in_quotes(url.user),
                            close_reason<amqp_connection_close_t>(reply.reply.decoded)));
}

int AmqpLink::descriptor() const {
  return amqp_get_sockfd(connection_);
}

void AmqpLink::check(int result) {
  if (result != AMQP_STATUS_OK && status_)
    status_ = Status(Code::kIoError, amqp_error_string2(result));
}

void AmqpLink::close() {
  if (status_) amqp_connection_close(connection_, AMQP_REPLY_SUCCESS);
  check(AMQP_STATUS_CONNECTION_CLOSED);
}

// ---- receiving

std::optional<std::int64_t> AmqpMessage::number(std::string_view header) const {
  const DecodedProperties decoded(properties);
  for (const amqp_table_entry_t& entry : decoded.headers()) {
    if (view_of(entry.key) != header) continue;
    if (entry.value.kind == AMQP_FIELD_KIND_I64) return entry.value.value.i64;
    if (entry.value.kind == AMQP_FIELD_KIND_I32) return entry.value.value.i32;
  }
  return std::nullopt;
}

bool AmqpMessage::has_header(std::string_view header) const {
  const DecodedProperties decoded(properties);
  return std::ranges::any_of(decoded.headers(), [&](const amqp_table_entry_t& entry) {
    return view_of(entry.key) == header;
  });
}

std::string AmqpMessage::origin() const {
  const DecodedProperties decoded(properties);
  for (const amqp_table_entry_t& entry : decoded.headers()) {
    if (view_of(entry.key) == kOriginHeader && entry.value.kind == AMQP_FIELD_KIND_UTF8)
      return std::string(view_of(entry.value.value.bytes));
  }
  return "";
}

std::optional<AmqpLink::Event> AmqpLink::next_event() {
  while (status_) {
    amqp_frame_t frame;
    const timeval no_wait{0, 0};
    const int result = amqp_simple_wait_frame_noblock(connection_, &frame, &no_wait);
    if (result != AMQP_STATUS_TIMEOUT) check(result);
    if (result == AMQP_STATUS_BAD_AMQP_DATA && partial_.contains(last_channel_))
      return Event{Event::Type::kUnreadable, last_channel_};
    if (result != AMQP_STATUS_OK) break;
    last_channel_ = frame.channel;
    std::optional<Event> event;
    if (frame.frame_type == AMQP_FRAME_METHOD) {
      event = on_method(frame.channel, frame.payload.method.id, frame.payload.method.decoded);
    } else if (const auto partial = partial_.find(frame.channel); partial != partial_.end()) {
      AmqpMessage& message = partial->second.event.message;
      if (frame.frame_type == AMQP_FRAME_HEADER) {
        message.lacks_body = !on_header(partial->second, view_of(frame.payload.properties.raw),
                                        frame.payload.properties.body_size);
      } else {
        message.body += view_of(frame.payload.body_fragment);
      }
      if (message.body.size() >= partial->second.body_size)
        event = std::move(partial_.extract(partial).mapped().event);
    }
    amqp_maybe_release_buffers_on_channel(connection_, frame.channel);
    if (event) return event;
  }
  return std::nullopt;
}

bool AmqpLink::on_header(Partial& partial, std::string_view properties, std::uint64_t body_size) {
  // A broker may interleave the messages of different channels, so they share the limit.
  partial.body_size = 0;
  std::uint64_t room = kMaxBodyBytes;
  for (const auto& [channel, other] : partial_) room -= other.body_size;
  partial.event.message.properties = properties;
  if (body_size > room) return false;
  partial.body_size = body_size;
  partial.event.message.body.reserve(body_size);
  return true;
}

std::optional<AmqpLink::Event> AmqpLink::on_method(Channel channel, std::uint32_t method,
                                                   const void* fields) {
  using enum Event::Type;
  switch (method) {
    case AMQP_CHANNEL_OPEN_OK_METHOD:
      return Event{kOpened, channel};
    case AMQP_CONFIRM_SELECT_OK_METHOD:
      return Event{kConfirming, channel};
    case AMQP_QUEUE_DECLARE_OK_METHOD: {
      const auto& counts = *static_cast<const amqp_queue_declare_ok_t*>(fields);
      return Event{kCounted, channel, counts.message_count, false, {}, {}, counts.consumer_count};
    }
    case AMQP_QUEUE_BIND_OK_METHOD:
      return Event{kBound, channel};
    case AMQP_BASIC_GET_EMPTY_METHOD:
      return Event{kEmpty, channel};
    case AMQP_BASIC_CANCEL_METHOD:
    case AMQP_BASIC_CANCEL_OK_METHOD:
      return Event{kCancelled, channel};
    case AMQP_BASIC_ACK_METHOD:
      return confirm_event<amqp_basic_ack_t>(kConfirmed, channel, fields);
    case AMQP_BASIC_NACK_METHOD:
      return confirm_event<amqp_basic_nack_t>(kRejected, channel, fields);
    case AMQP_BASIC_DELIVER_METHOD:
      partial_.insert_or_assign(channel,
                                Partial{delivery_event<amqp_basic_deliver_t>(channel, fields)});
      break;
    case AMQP_BASIC_GET_OK_METHOD:
      partial_.insert_or_assign(channel,
                                Partial{delivery_event<amqp_basic_get_ok_t>(channel, fields)});
      break;
    case AMQP_BASIC_RETURN_METHOD:
      partial_.insert_or_assign(
          channel, Partial{{kReturned, channel, 0, false,
                            routed_by(*static_cast<const amqp_basic_return_t*>(fields))}});
      break;
    case AMQP_CHANNEL_CLOSE_METHOD: {
      Event closed{kClosed, channel, static_cast<const amqp_channel_close_t*>(fields)->reply_code};
      closed.reason = close_reason<amqp_channel_close_t>(fields);
      amqp_channel_close_ok_t reply{};
      send(channel, AMQP_CHANNEL_CLOSE_OK_METHOD, &reply);
      return closed;
    }
    case AMQP_CONNECTION_CLOSE_METHOD: {
      const auto& close = *static_cast<const amqp_connection_close_t*>(fields);
      const bool is_crash = close.reply_code == AMQP_INTERNAL_ERROR && close.class_id == 0;
      status_ = Status(is_crash ? Code::kInternalError : Code::kIoError,
                       close_reason<amqp_connection_close_t>(fields));
      break;
    }
    default:
      break;
  }
  return std::nullopt;
}

// ---- sending

std::string_view AmqpTarget::exchange_for(const AmqpMessage& message) const {
  if (keeps == Keeps::kRoute) return kEnqueueExchange;
  return exchange ? *exchange : message.exchange;
}

std::string_view AmqpTarget::key_for(const AmqpMessage& message) const {
  return routing_key ? *routing_key : message.routing_key;
}

void AmqpLink::send(Channel channel, std::uint32_t method, void* fields) {
  if (status_) check(amqp_send_method(connection_, channel, method, fields));
}

void AmqpLink::open_channel(Channel channel) {
  amqp_channel_open_t fields{};
  send(channel, AMQP_CHANNEL_OPEN_METHOD, &fields);
}

void AmqpLink::select_confirms(Channel channel) {
  amqp_confirm_select_t fields{};
  send(channel, AMQP_CONFIRM_SELECT_METHOD, &fields);
}

void AmqpLink::count(Channel channel, const std::string& queue) {
  amqp_queue_declare_t fields{};
  fields.queue = amqp_bytes_of(queue);
  fields.passive = 1;
  send(channel, AMQP_QUEUE_DECLARE_METHOD, &fields);
}

void AmqpLink::probe(Channel channel, const std::string& queue) {
  amqp_table_entry_t expires{amqp_bytes_of("x-expires"), {AMQP_FIELD_KIND_I32, {.i32 = 1}}};
  amqp_queue_declare_t fields{};
  fields.queue = amqp_bytes_of(queue);
  fields.durable = 1;
  fields.arguments = {1, &expires};
  send(channel, AMQP_QUEUE_DECLARE_METHOD, &fields);
}

void AmqpLink::bind_fanout(Channel channel, const std::string& exchange, const std::string& queue) {
  amqp_exchange_declare_t declare{};
  declare.exchange = amqp_bytes_of(exchange);
  declare.type = amqp_bytes_of("fanout");
  declare.durable = 1;
  // This overrides a policy, whose alternate exchange would take the messages once the queue's
  // binding is gone. The broker returns them instead.
  amqp_table_entry_t alternate{amqp_bytes_of("alternate-exchange"),
                               {AMQP_FIELD_KIND_UTF8, {.bytes = declare.exchange}}};
  declare.arguments = {1, &alternate};
  send(channel, AMQP_EXCHANGE_DECLARE_METHOD, &declare);
  // Test the permission to publish to the exchange. This unbind needs the same permission, and
  // changes nothing, because the binding does not exist.
  amqp_exchange_unbind_t unbind{};
  unbind.source = unbind.destination = declare.exchange;
  send(channel, AMQP_EXCHANGE_UNBIND_METHOD, &unbind);
  amqp_queue_bind_t bind{};
  bind.queue = amqp_bytes_of(queue);
  bind.exchange = declare.exchange;
  send(channel, AMQP_QUEUE_BIND_METHOD, &bind);
}

void AmqpLink::consume(Channel channel, const std::string& queue, const std::string& tag,
                       std::uint16_t prefetch, std::optional<std::int64_t> offset,
                       bool stores_position) {
  amqp_basic_qos_t qos{0, prefetch, 0};
  send(channel, AMQP_BASIC_QOS_METHOD, &qos);
  amqp_basic_consume_t fields{};
  fields.queue = amqp_bytes_of(queue);
  fields.consumer_tag = amqp_bytes_of(tag);
  std::array<amqp_table_entry_t, 2> start = {
      {{amqp_bytes_of(kStreamOffset), {AMQP_FIELD_KIND_I64, {.i64 = offset.value_or(0)}}},
       {amqp_bytes_of("x-stream-automatic-offset-tracking"), amqp_boolean(true)}}};
  if (offset) fields.arguments = {stores_position ? 2 : 1, start.data()};
  send(channel, AMQP_BASIC_CONSUME_METHOD, &fields);
}

void AmqpLink::cancel(Channel channel, const std::string& tag) {
  amqp_basic_cancel_t fields{amqp_bytes_of(tag), 0};
  send(channel, AMQP_BASIC_CANCEL_METHOD, &fields);
}

void AmqpLink::get(Channel channel, const std::string& queue) {
  amqp_basic_get_t fields{0, amqp_bytes_of(queue), 0};
  send(channel, AMQP_BASIC_GET_METHOD, &fields);
}

void AmqpLink::ack(Channel channel, std::uint64_t tag, bool multiple) {
  amqp_basic_ack_t fields{tag, multiple ? 1 : 0};
  send(channel, AMQP_BASIC_ACK_METHOD, &fields);
}

void AmqpLink::requeue_all(Channel channel) {
  amqp_basic_nack_t fields{0, /*multiple=*/1, /*requeue=*/1};
  send(channel, AMQP_BASIC_NACK_METHOD, &fields);
}

bool AmqpLink::publish(Channel channel, const AmqpMessage& message, const AmqpTarget& target) {
  if (!status_) return true;
  const std::string_view exchange = target.exchange_for(message);
  const bool keeps_route = target.keeps == AmqpTarget::Keeps::kRoute;
  const DecodedProperties decoded(message.properties);
  if (decoded.get() == nullptr) return false;
  amqp_basic_properties_t& properties = *decoded.get();
  std::vector<amqp_table_entry_t> headers(decoded.headers().begin(), decoded.headers().end());
  const std::size_t count = headers.size();
  std::erase_if(headers, [&](const amqp_table_entry_t& header) {
    const std::string_view name = view_of(header.key);
    return (name == kDeliveryCountHeader && message.redelivered) ||
           (name == kOriginHeader && !target.origin.empty()) ||
           (name == kStreamOffset && !target.origin.empty() && !keeps_route) ||
           (name == "CC" && exchange.empty()) || (name == kOriginalRouteHeader && keeps_route);
  });
  if (count > 0 && headers.empty()) properties._flags &= ~AMQP_BASIC_HEADERS_FLAG;
  if (!target.origin.empty()) {
    headers.push_back({amqp_bytes_of(kOriginHeader), amqp_text(target.origin)});
    properties._flags |= AMQP_BASIC_HEADERS_FLAG;
  }
  std::array route = {amqp_text(message.exchange), amqp_text(message.routing_key),
                      amqp_boolean((properties._flags & AMQP_BASIC_HEADERS_FLAG) != 0)};
  if (keeps_route) {
    headers.push_back({amqp_bytes_of(kOriginalRouteHeader),
                       {AMQP_FIELD_KIND_ARRAY, {.array = {route.size(), route.data()}}}});
    properties._flags |= AMQP_BASIC_HEADERS_FLAG;
  }
  properties.headers = {static_cast<int>(headers.size()), headers.data()};
  // The library would notice an overflow only after it has sent the method.
  const std::size_t room = amqp_get_frame_max(connection_) - kHeaderFrameOverhead;
  if (message.properties.size() + kMaxRouteHeaderBytes > room) {
    std::string trial(room, '\0');
    if (amqp_encode_properties(AMQP_BASIC_CLASS, &properties, amqp_bytes_of(trial)) < 0)
      return false;
  }
  check(amqp_basic_publish(connection_, channel, amqp_bytes_of(exchange),
                           amqp_bytes_of(target.key_for(message)), target.mandatory ? 1 : 0,
                           /*immediate=*/0, &properties, amqp_bytes_of(message.body)));
  return true;
}

}  // namespace segue::cli
