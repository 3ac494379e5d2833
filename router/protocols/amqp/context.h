#pragma once

#include <cstdint>
#include <map>
#include <set>
#include <string>

#include "router/protocols/amqp/frames.h"
#include "router/protocols/amqp/message_headers.h"
#include "router/rabbitmq/client_info.h"
#include "router/wire/session_connection.h"

namespace segue::router::amqp {

class Consumers;

/// The objects that all connections of a router share.
struct Services : WireServices {
  explicit Services(const WireServices& router) : WireServices(router) {}

  PublishConverter publishes{core};
  DeliveryConverter deliveries{catalog};
  /// The channels that can take direct replies without a node, by their reply address.
  std::map<std::string, Consumers*, std::less<>> requesters = {};
};

/// The state that a connection shares with its channels.
struct Context : WireContext {
  Context(Services& shared, const tcp::SocketEvent& opened, SessionLink::Owner& owner)
      : WireContext(shared, opened, output, owner), services(shared) {}

  /// Makes the connection close with `error`, unless it has already failed.
  void fail(Status error, MethodId cause = MethodId::kNone) {
    if (!failure) failed_method = cause;
    WireContext::fail(std::move(error));
  }

  /// Writes the content of a message from `queue`, which is empty for a return or a direct reply.
  /// As in RabbitMQ, the properties are sent whole even if they exceed the client's frame_max.
  void write_content(ChannelNumber channel, std::string_view queue,
                     const DeliveryConverter::Converted& header, BodyView body) {
    const std::size_t needed = kHeaderFrameBytes + header.properties.size();
    if (needed > output.frame_max()) {
      services.core.oversized_headers().add(
          {vhost, queue, header.routing_key, header.message_id, needed, output.frame_max()});
    }
    output.content(channel, header.properties, body);
  }

  Services& services;
  rabbitmq::ClientInfo client;
  FrameWriter output;
  MethodId failed_method = MethodId::kNone;  // the cause of `failure`

  std::map<std::uint64_t, ChannelNumber> consumer_channels;  // by consumer number
  std::set<std::uint64_t> auto_delete_consumers;             // the consumers of auto-delete queues
  /// The channels to run in this turn, and those to run once the client has read its replies.
  std::set<ChannelNumber> runnable;
  std::set<ChannelNumber> awaiting_output;
  /// The size of the methods that wait for an earlier method of their channel.
  std::uint64_t queued_bytes = 0;
};

}  // namespace segue::router::amqp
