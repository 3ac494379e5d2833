#pragma once

#include <string_view>

#include "demo/checker.h"
#include "segue/client.h"

namespace segue::demo {

/// Builds a demo message's header. Four 1-based headers identify the message: "producer", "seq",
/// "pass" (which repetition of the input file) and "record" (the position in that file).
client::MessageHeader message_header(const RecordFile& file, const PublishPlan& plan,
                                     std::size_t producer, std::uint64_t seq);

/// Extracts the fields that the checker verifies from a delivery. Missing headers yield values that
/// match no published message. The result's `routing_key` points into `delivery`.
Arrival read_arrival(const client::Delivery& delivery);

/// Like read_arrival(), but fills in only the fields that come from headers.
Arrival read_headers(const client::Table& headers);

}  // namespace segue::demo
