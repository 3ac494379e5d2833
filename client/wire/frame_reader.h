#pragma once

#include <cstdint>
#include <vector>

#include "common/base/bytes.h"
#include "segue/v1/client.pb.h"

namespace segue::client {

/// A Deliver frame whose batch is still serialized, ready for MessageBatch::parse().
struct IncomingDeliver {
  std::uint64_t consumer = 0;
  std::uint64_t first_tag = 0;
  std::uint64_t source = 0;
  std::uint64_t first_ticket = 0;
  SharedBytes messages;  // a serialized segue.v1.MessageBatch
  /// Each vector is either empty or has one entry per message.
  std::vector<std::uint32_t> redelivered;
  std::vector<std::uint32_t> delivery_count;
  std::vector<std::uint64_t> offsets;
  std::vector<std::uint64_t> keys;
  bool client_keeps_order = false;
};

/// A frame from a router. Its content is in `deliver` if `is_deliver` is set, otherwise in `frame`.
struct IncomingFrame {
  v1::LinkHeader link;
  bool is_deliver = false;
  IncomingDeliver deliver;
  v1::RouterFrame frame;
};

/// Parses a RouterFrame, leaving the message headers of a Deliver unparsed. Returns false if the
/// frame is malformed.
bool read_frame(const SharedBytes& header, IncomingFrame& frame);

}  // namespace segue::client
