#pragma once

#include <functional>
#include <set>
#include <string>

#include "router/protocols/stomp/destinations.h"
#include "router/protocols/stomp/receipts.h"
#include "router/wire/session_connection.h"

namespace segue::router::stomp {

/// The state that a connection shares with its parts.
struct Context : SessionContext {
  using OnSuccess = std::function<void(const v1::Reply&)>;

  Context(const WireServices& router, const tcp::SocketEvent& opened, SessionLink::Owner& owner)
      : SessionContext(router, opened, output, owner), services(router) {}

  using SessionContext::fail;
  /// Makes the connection close with an error of the session core, in RabbitMQ's words.
  void fail(const v1::Error& error);
  /// Sends a request, whose error closes the connection. No frame is read until it has ended.
  void request(v1::Request request, OnSuccess on_success);
  /// Declares the queue of a /queue destination, unless this connection has done so and the queue
  /// still exists. Returns true if the frame must wait for that request.
  Result<bool> declare_queue(const Frame& frame, const Destination& destination);
  const v1::QueueDefinition* find_queue(std::string_view name) const {
    return services.catalog.state().find_queue(vhost, name);
  }

  const WireServices& services;
  FrameWriter output;
  Receipts receipts{output};
  std::string vhost;
  std::string user;
  std::string session_name;
  std::set<std::string> declared_queues;
};

}  // namespace segue::router::stomp
