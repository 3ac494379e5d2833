#pragma once

#include <cstddef>
#include <cstdint>
#include <string_view>

#include "router/api/call.h"
#include "router/api/message_json.h"

namespace segue::router::api {

inline constexpr std::uint64_t kMaxMessagesPerCall = 10'000;

/// Writes messages into a response, within the limits on its size and memory.
class MessageWriter {
 public:
  MessageWriter(Call& call, PayloadFormat format) : call_(call), format_(format) {}

  /// Begins an object and writes the message's members. The caller ends the object, after adding
  /// at most `more_bytes` of text.
  Status begin_message(const v1::MessageHeader& header, std::string_view body,
                       std::size_t more_bytes = 0) {
    const std::size_t bytes =
        message_json_bytes(header, body, format_) + kLongestEscape * more_bytes;
    bytes_ += bytes;
    // The payload is encoded, quoted and appended to a string that grows by doubling.
    SEGUE_RETURN_IF_ERROR(call_.memory.add(4 * bytes, "read fewer messages, or use truncate"));
    write_message(json.begin_object(), header, body, format_);
    return {};
  }
  /// Returns true once the response is so large that the call should end early.
  bool full() const { return bytes_ >= 4 << 20; }

  JsonWriter json;

 private:
  Call& call_;
  const PayloadFormat format_;
  std::size_t bytes_ = 0;
};

}  // namespace segue::router::api
