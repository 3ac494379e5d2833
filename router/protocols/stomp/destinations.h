#pragma once

// Maps RabbitMQ's STOMP destinations to exchanges, routing keys and queues.

#include <string>
#include <string_view>

#include "router/protocols/stomp/frames.h"
#include "segue/v1/client.pb.h"

namespace segue::router::stomp {

inline constexpr std::string_view kTempQueuePrefix = "/temp-queue/";

struct Destination {
  enum class Kind {
    kQueue,          // /queue/Q, or a name without a slash
    kExistingQueue,  // /amq/queue/Q or /reply-queue/Q
    kTempQueue,      // /temp-queue/N
    kTopic,          // /topic/KEY
    kExchange,       // /exchange/X or /exchange/X/KEY
  };

  Kind kind;
  std::string exchange;
  std::string key;  // the routing key, the binding key or the queue's name
};

Result<Destination> parse_destination(std::string_view text);
/// Returns the destination of a SEND or a SUBSCRIBE, which is never a kTempQueue.
Result<Destination> destination_of(const Frame& frame);
/// Returns the `destination` header of a delivery.
std::string format_destination(std::string_view exchange, std::string_view routing_key);
/// Returns the `reply-to` header of a delivery.
std::string format_reply_to(const std::string& reply_to);

/// Returns true if a SUBSCRIBE or an UNSUBSCRIBE is for a durable subscription.
bool is_durable(const Frame& frame);
/// Returns the name of the queue for a subscription to a topic or an exchange. It is the same as in
/// RabbitMQ, so that a durable subscription finds its migrated backlog.
std::string subscription_queue(const Frame& frame, std::string_view key);
/// Returns the request that declares the queue of a kQueue, a kTopic or a kExchange.
Result<v1::Request> declare_request(const Frame& frame, const Destination& destination);

}  // namespace segue::router::stomp
