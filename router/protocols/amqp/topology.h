#pragma once

#include <string>

#include "router/protocols/amqp/context.h"

namespace segue::router::amqp {

/// Translates one channel's exchange and queue methods into requests, and their replies into
/// methods. Not thread-safe.
class Topology {
 public:
  Topology(Context& context, ChannelNumber channel) : context_(context), channel_(channel) {}

  /// Returns the method's queue. An empty name stands for the channel's last declared queue.
  Result<std::string> queue_of(const Method& method) const;
  /// Answers a queue.declare for direct reply-to, which needs no request. Returns nullopt for any
  /// other method.
  std::optional<Status> declare_reply_address(const Method& method);
  /// Fills in the request, or returns the error that closes the channel or connection.
  Status make_request(const Method& method, v1::Request& request) const;
  /// Returns the error that RabbitMQ reports for a method whose request has failed with `error`.
  Status refine_error(const Method& method, Status error) const;
  /// Answers a method whose request has succeeded.
  void on_reply(const Method& method, const v1::Reply& reply);

 private:
  Status declare_exchange(const Method& method, v1::ExchangeDeclare& declare) const;
  Status declare_queue(const Method& method, v1::QueueDeclare& declare) const;
  template <typename Binding>
  Status read_binding(const Method& method, Binding& binding) const;

  Context& context_;
  const ChannelNumber channel_;
  std::string last_queue_;
};

}  // namespace segue::router::amqp
