#include "router/protocols/zmq/frame_fields.h"

#include <google/protobuf/descriptor.h>

#include "common/messages/wire_scan.h"
#include "segue/v1/client.pb.h"

namespace segue::router {

namespace {

constexpr int kProtobufNestingLimit = 100;

// Returns the number of fields in `bytes`, or some number above `limit`.
std::uint64_t count_fields(std::string_view bytes, const google::protobuf::Descriptor& type,
                           std::uint64_t limit, int depth) {
  std::uint64_t count = 0;
  std::uint64_t nested_bytes = 0;
  const auto visit = [&](std::uint64_t number, std::string_view value) {
    nested_bytes += value.size();
    if (++count > limit) return;
    // Protobuf ignores the bits of a tag above the lowest 32.
    const auto* field = type.FindFieldByNumber(static_cast<int>(number & 0x1fffffff));
    if (field == nullptr) return;
    if (field->message_type() != nullptr && depth < kProtobufNestingLimit) {
      count += count_fields(value, *field->message_type(), limit - count, depth + 1);
    } else if (field->is_packable()) {
      count += value.size() / 8;
    }
  };
  if (!for_each_field(bytes, visit)) return bytes.size();
  // Numbers are much smaller than strings and messages once parsed, so eight bytes count as one.
  return count + (bytes.size() - nested_bytes) / 8;
}

}  // namespace

bool fields_within(std::string_view frame, std::uint64_t limit) {
  return frame.size() / 2 <= limit ||
         count_fields(frame, *v1::ClientFrame::descriptor(), limit, 0) <= limit;
}

}  // namespace segue::router
