#pragma once

#include <string>
#include <string_view>

namespace segue {

// Texts that explain unsupported RabbitMQ features. They appear in the warnings of a definitions
// import and in the errors of a declare.

/// Explains why a RabbitMQ queue argument is unsupported, as a sentence fragment ("is specific to
/// ..."). Returns an empty string for any other argument.
std::string_view why_unsupported(std::string_view queue_argument);

}  // namespace segue
