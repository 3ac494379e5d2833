#pragma once

// RabbitMQ's addresses for AMQP 1.0, in version 2: https://www.rabbitmq.com/docs/amqp#addresses

#include <string>
#include <string_view>

#include "common/base/status.h"

namespace segue::router::rabbitmq {

/// Where a message is published. A queue's address has the default exchange, which is empty.
struct Address {
  std::string exchange;
  std::string routing_key;

  bool is_queue() const { return exchange.empty(); }
};

/// Parses `/queues/Q`, `/exchanges/X`, `/exchanges/X/KEY`, or a queue's bare name. Also accepts
/// `/queue/Q`, `/amq/queue/Q`, `/exchange/X/KEY` and `/topic/KEY` of version 1, but declares
/// nothing. Returns PRECONDITION_FAILED for anything else, with a text that names the right form.
Result<Address> parse_address(std::string_view address);
std::string queue_address(std::string_view queue);

}  // namespace segue::router::rabbitmq
