#pragma once

// Converts between the headers of STOMP frames and Properties, as RabbitMQ does.

#include <string>

#include "router/protocols/stomp/frames.h"
#include "segue/v1/types.pb.h"

namespace segue::router::stomp {

/// Reads the headers of a SEND into `properties`, which must be empty. Fails with kBadValue.
Status read_properties(const Frame& send, v1::Properties& properties);

/// Appends the lines for a MESSAGE's properties and application headers. Leaves out the headers
/// that are neither text nor integers, and those that only the broker may set.
void append_properties(std::string& to, const v1::Properties& properties,
                       const FrameWriter& output);

}  // namespace segue::router::stomp
