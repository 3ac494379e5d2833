#pragma once

#include <string>
#include <string_view>

namespace segue {

// Explanations of RabbitMQ-specific features, shared by import notes and declare errors.

/// Explains why a RabbitMQ queue argument is unsupported, as a sentence fragment ("is specific to
/// ..."). Returns an empty string for any other argument.
std::string_view why_unsupported(std::string_view queue_argument);

/// The exchange type of RabbitMQ's delayed-message plugin, and a hint about Segue's equivalent.
inline constexpr std::string_view kDelayedExchangeType = "x-delayed-message";
inline constexpr std::string_view kDelayedMessageHint =
    "every exchange supports delayed messages; set the property `delay` instead of the header "
    "x-delay";

}  // namespace segue
