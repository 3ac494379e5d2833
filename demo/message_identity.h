#pragma once

#include <string_view>

#include "demo/checker.h"
#include "segue/client.h"

namespace segue::demo {

/// Builds a demo message's header. The headers "producer", "seq", "pass" and "record" identify the
/// message and are all 1-based.
client::MessageHeader message_header(const RecordFile& file, const PublishPlan& plan,
                                     std::size_t producer, std::uint64_t seq);

/// Extracts a delivery's identity. Missing headers yield values that match no planned message. The
/// result's `routing_key` points into `delivery`.
Arrival read_arrival(const client::Delivery& delivery);

/// Like read_arrival(), but fills in only the fields that come from headers.
Arrival read_headers(const client::Table& headers);

}  // namespace segue::demo
