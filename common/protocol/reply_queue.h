#pragma once

#include <string_view>

namespace segue {

/// Whether `name` is that of the pseudo queue for replies: "amq.reply-to", or as RabbitMQ calls it
/// "amq.rabbitmq.reply-to".
constexpr bool is_reply_queue(std::string_view name) {
  return name == "amq.reply-to" || name == "amq.rabbitmq.reply-to";
}

}  // namespace segue
