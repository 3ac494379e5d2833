#include "segue/requester.h"

#include <string>
#include <utility>

#include "client/admin_calls.h"
#include "client/connection_core.h"

namespace segue::client {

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
  message.header.properties.correlation_id = request_properties.correlation_id;
  return connection.publisher().publish(std::move(message));
}

}  // namespace segue::client
