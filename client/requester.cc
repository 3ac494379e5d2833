#include "segue/requester.h"

#include <string>
#include <utility>

#include <array>
#include <utility>

#include "client/admin_calls.h"
#include "client/connection_core.h"

namespace segue::client {

namespace {

/// Returns an AMQP 0-9-1 property list that has only the correlation id of `list`, or else "".
std::string only_correlation_id(std::string_view list) {
  // The flag of each property up to the correlation id, and the size of its length field.
  constexpr std::array<std::pair<unsigned, std::size_t>, 6> kProperties = {
      {{0x80, 1}, {0x40, 1}, {0x20, 4}, {0x10, 0}, {0x08, 0}, {0x04, 1}}};
  if (list.size() < 2 || (list[0] & 0x04) == 0) return {};
  std::size_t start = 2;
  std::size_t end = 2;
  for (const auto& [flag, width] : kProperties) {
    if ((static_cast<unsigned char>(list[0]) & flag) == 0) continue;
    std::size_t size = width == 0 ? 1 : 0;
    for (const char byte : list.substr(end, width))
      size = size << 8U | static_cast<unsigned char>(byte);
    start = std::exchange(end, end + width + size);
    if (end > list.size()) return {};
  }
  return std::string("\x04\x00", 2).append(list.substr(start, end - start));
}

/// An id that is not text is in `amqp_encoding` if it comes from AMQP 0-9-1, and otherwise in a
/// header.
void copy_correlation_id(const Properties& request, Properties& reply) {
  reply.correlation_id = request.correlation_id;
  if (!request.correlation_id.empty()) return;
  reply.amqp_encoding = only_correlation_id(request.amqp_encoding);
  if (const auto id = request.headers.find("x-correlation-id"); id != request.headers.end())
    reply.headers.insert(*id);
}

}  // namespace

Result<Requester> Requester::open(Connection& connection) {
  ConsumerOptions options;
  options.no_ack = true;
  auto replies = connection.subscribe(kReplyQueue, options);
  if (!replies) return replies.error();
  connection.core_->open_calls(*replies);
  return Requester(connection.core_, *std::move(replies));
}

Requester::Requester(Requester&&) noexcept = default;

Requester& Requester::operator=(Requester&& other) noexcept {
  if (this != &other) {
    close();
    connection_ = std::move(other.connection_);
    replies_ = std::move(other.replies_);
  }
  return *this;
}

Requester::~Requester() {
  close();
}

void Requester::close() {
  if (const auto connection = connection_.lock()) connection->close_calls();
}

std::future<Result<Delivery>> Requester::request_async(Message message,
                                                       std::chrono::milliseconds timeout) {
  const auto connection = connection_.lock();
  if (!connection) return failed_future<Delivery>(connection_closed());
  return connection->call(std::move(message), timeout);
}

Result<Delivery> Requester::request(Message message, std::chrono::milliseconds timeout) {
  return wait<Delivery>([&] { return request_async(std::move(message), timeout); });
}

Result<std::uint64_t> reply(Connection& connection, const Delivery& request,
                            std::string_view body) {
  const Properties& request_properties = request.properties();
  if (request_properties.reply_to.empty()) {
    return Error{ErrorCode::kInvalidArgument, {}, "the request has no reply_to property"};
  }
  Message message = Message::to_queue(request_properties.reply_to, std::string(body));
  message.header.may_be_unroutable = true;  // the requester may have left
  copy_correlation_id(request_properties, message.header.properties);
  return connection.publisher().publish(std::move(message));
}

}  // namespace segue::client
