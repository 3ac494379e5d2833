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
/// A reply is lost if the responder fails or this connection reconnects. A request that fails with
/// TIMEOUT may therefore have been processed.
class Requester {
 public:
  /// Starts consuming replies. `connection` must outlive all requests. Returns ACCESS_REFUSED if
  /// the connection already has a Requester.
  static Result<Requester> open(Connection& connection);

  Requester(Requester&&) noexcept;
  Requester& operator=(Requester&&) noexcept;
  ~Requester();

  /// Publishes `message` and waits for the reply. Overwrites its reply_to and correlation_id.
  /// Returns NO_ROUTE if it matches no queue, the publish error if it is rejected, or TIMEOUT.
  Result<Delivery> request(Message message, std::chrono::milliseconds timeout);
  /// Like request(), but returns a future that never times out. Destroying the Requester fails the
  /// future with CLOSED.
  std::future<Result<Delivery>> request_async(Message message);

 private:
  class State;
  Requester(Connection& connection, std::shared_ptr<State> state, Consumer consumer);

  Connection* connection_;
  std::shared_ptr<State> state_;
  Consumer consumer_;
};

/// Publishes `body` as the reply to `request` and returns its sequence number. Returns
/// INVALID_ARGUMENT if the request has no reply_to property.
Result<std::uint64_t> reply(Connection& connection, const Delivery& request, std::string_view body);

}  // namespace segue::client
