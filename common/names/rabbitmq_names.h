#pragma once

#include <string>
#include <string_view>

namespace segue {

/// An AMQP publish to this exchange sets MessageHeader.direct_queue to its routing key. The header
/// kOriginalRouteHeader is an array of the exchange and the routing key that consumers will see,
/// and of a boolean that is true if the message has a table of headers even without that header.
inline constexpr std::string_view kEnqueueExchange = "amq.segue.enqueue";
inline constexpr std::string_view kOriginalRouteHeader = "x-segue-route";

/// The consumer argument that selects the start in a stream, and the header with a delivery's
/// offset.
inline constexpr std::string_view kStreamOffset = "x-stream-offset";
/// The header with the number of a message's failed deliveries.
inline constexpr char kDeliveryCountHeader[] = "x-delivery-count";
/// The annotation in which AMQP 1.0 receivers get the entries of the header x-death.
inline constexpr char kDeathsAnnotation[] = "x-opt-deaths";

/// Returns true for a header in which the broker reports a message's history or position.
inline bool is_broker_header(std::string_view name) {
  return name == "x-death" || name.starts_with("x-first-death-") ||
         name.starts_with("x-last-death-") || name == kDeathsAnnotation ||
         name == kDeliveryCountHeader || name == kStreamOffset;
}

// Texts that explain unsupported RabbitMQ features. They appear in the warnings of a definitions
// import and in the errors of a declare.

/// Explains why a RabbitMQ queue argument is unsupported, as a sentence fragment ("is specific to
/// ..."). Returns an empty string for any other argument.
std::string_view why_unsupported(std::string_view queue_argument);

/// Starts the name that the router generates for the queue of a STOMP subscription.
inline constexpr std::string_view kStompQueuePrefix = "stomp-subscription-";

}  // namespace segue
