#pragma once

#include <functional>
#include <set>
#include <string>

#include "router/protocols/stomp/destinations.h"
#include "router/protocols/stomp/receipts.h"
#include "router/wire/session_connection.h"

namespace segue::router::stomp {

/// The state that a connection shares with its parts.
struct Context : WireContext {
  using OnSuccess = std::function<void(const v1::Reply&)>;

  Context(const WireServices& router, const tcp::SocketEvent& opened, SessionLink::Owner& owner)
      : WireContext(router, opened, output, owner), services(router) {}

  using WireContext::fail;
  /// Makes the connection close with an error of the session core, in RabbitMQ's words.
  void fail(const v1::Error& error);
  /// Sends a request, whose error closes the connection. No frame is read until it has ended.
  void request(v1::Request request, OnSuccess on_success);
  /// Declares the queue of a /queue destination, unless this connection has done so and the queue
  /// still exists. Returns kRetryLater if the frame must wait for that request.
  Result<Step> declare_queue(const Frame& frame, const Destination& destination);

  const WireServices& services;
  FrameWriter output;
  Receipts receipts{output};
  std::string session_name;
  std::set<std::string> declared_queues;
};

}  // namespace segue::router::stomp
