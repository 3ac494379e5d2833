#pragma once

#include <string>

#include "segue/message.h"
#include "segue/v1/types.pb.h"

namespace segue::client {

/// Returns `header` as a serialized segue.v1.MessageHeader. Returns INVALID_ARGUMENT if a name is
/// too long, text is not UTF-8, or the properties are too large or too deeply nested.
Result<std::string> serialize_header(const MessageHeader& header);

/// Returns `value` as a serialized segue.v1.FieldValue, without validating it.
std::string serialize_value(const Value& value);

/// Returns the queue that must exist for a message with this serialized header, or nullopt if the
/// message may be unroutable.
std::optional<std::string> required_queue(std::string_view header);

/// Converts a header that was received from the broker, without applying the limits for publishing.
/// Returns false if it is not a valid MessageHeader.
bool to_wire(const MessageHeader& header, v1::MessageHeader* wire);

}  // namespace segue::client
