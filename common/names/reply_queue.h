#pragma once

#include <string_view>

namespace segue {

/// Returns true if `name` is the direct reply-to pseudo-queue, in Segue's or RabbitMQ's spelling.
constexpr bool is_reply_queue(std::string_view name) {
  return name == "amq.reply-to" || name == "amq.rabbitmq.reply-to";
}

/// AMQP clients recognize a reply address by this prefix. The reply queue's name follows it.
inline constexpr std::string_view kReplyAddressPrefix = "amq.rabbitmq.reply-to.";

/// Returns the name of the queue to which the default exchange routes `routing_key`.
constexpr std::string_view addressed_queue(std::string_view routing_key) {
  if (!routing_key.starts_with(kReplyAddressPrefix)) return routing_key;
  const std::string_view queue = routing_key.substr(kReplyAddressPrefix.size());
  return queue.starts_with("amq.gen-") ? queue : routing_key;
}

}  // namespace segue
