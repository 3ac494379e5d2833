#pragma once

#include <string_view>

namespace segue {

/// Returns true if `name` is the direct reply-to pseudo-queue, in Segue's or RabbitMQ's spelling.
constexpr bool is_reply_queue(std::string_view name) {
  return name == "amq.reply-to" || name == "amq.rabbitmq.reply-to";
}

}  // namespace segue
