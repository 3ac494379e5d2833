#pragma once

#include <chrono>
#include <future>
#include <memory>
#include <string_view>

#include "segue/connection.h"
#include "segue/delivery.h"
#include "segue/message.h"
#include "segue/result.h"

namespace segue::client {

/// Sends RPC requests and receives their replies through the pseudo-queue amq.reply-to, so that no
/// reply queue has to be declared. Each connection supports one Requester. Thread-safe.
///
/// A request that is made during an outage is sent after the reconnect, unless it has timed out by
/// then. A request that was already sent fails with DISCONNECTED when the session ends, because its
/// reply is lost. After that error or TIMEOUT, the request may still be processed.
class Requester {
 public:
  /// Starts consuming replies. Returns ACCESS_REFUSED if the connection already has a Requester.
  static Result<Requester> open(Connection& connection);

  Requester(Requester&&) noexcept;
  Requester& operator=(Requester&&) noexcept;
  /// Fails the unanswered requests with CLOSED. Those that are not sent yet are never sent.
  ~Requester();

  /// Publishes `message` and waits for the reply. Overwrites its reply_to and correlation_id.
  /// Returns NO_ROUTE if it matches no queue, the publish error if it is rejected, DISCONNECTED or
  /// TIMEOUT.
  Result<Delivery> request(Message message, std::chrono::milliseconds timeout);
  /// Like request(), but returns a future. Dropping the future does not end the request, so pass a
  /// timeout if a responder may never answer.
  std::future<Result<Delivery>> request_async(
      Message message, std::chrono::milliseconds timeout = std::chrono::milliseconds::max());

 private:
  Requester(std::weak_ptr<ConnectionCore> connection, Consumer replies)
      : connection_(std::move(connection)), replies_(std::move(replies)) {}
  void close();

  std::weak_ptr<ConnectionCore> connection_;
  Consumer replies_;
};

/// Publishes `body` as the reply to `request` and returns its sequence number. Returns
/// INVALID_ARGUMENT if the request has no reply_to property.
Result<std::uint64_t> reply(Connection& connection, const Delivery& request, std::string_view body);

}  // namespace segue::client
