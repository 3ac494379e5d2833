#include "client/wire/frame_reader.h"

#include <google/protobuf/io/coded_stream.h>
#include <google/protobuf/wire_format_lite.h>

#include <limits>

namespace segue::client {

namespace {

using google::protobuf::internal::WireFormatLite;
using google::protobuf::io::CodedInputStream;

constexpr std::uint32_t bytes_tag(int field) {
  return WireFormatLite::MakeTag(field, WireFormatLite::WIRETYPE_LENGTH_DELIMITED);
}
constexpr std::uint32_t varint_tag(int field) {
  return WireFormatLite::MakeTag(field, WireFormatLite::WIRETYPE_VARINT);
}

/// Iterates over the fields of a serialized protobuf message without copying them.
class FieldReader {
 public:
  explicit FieldReader(const SharedBytes& bytes)
      : bytes_(bytes),
        input_(reinterpret_cast<const std::uint8_t*>(bytes.data()),
               static_cast<int>(bytes.size())) {}

  /// Returns the next field's tag, or 0 at the end or on malformed input.
  std::uint32_t next() { return input_.ReadTag(); }
  bool at_end() { return input_.ConsumedEntireMessage(); }
  bool read(std::uint64_t& value) { return input_.ReadVarint64(&value); }
  bool read(SharedBytes& value) {
    std::uint32_t size = 0;
    if (!input_.ReadVarint32(&size)) return false;
    const auto at = static_cast<std::size_t>(input_.CurrentPosition());
    if (size > bytes_.size() - at) return false;
    value = bytes_.slice(at, size);
    return input_.Skip(static_cast<int>(size));
  }
  bool skip(std::uint32_t tag) { return WireFormatLite::SkipField(&input_, tag); }

 private:
  const SharedBytes& bytes_;
  CodedInputStream input_;
};

template <typename Number>
bool read_numbers(const SharedBytes& packed, std::vector<Number>& numbers) {
  CodedInputStream input(reinterpret_cast<const std::uint8_t*>(packed.data()),
                         static_cast<int>(packed.size()));
  while (input.CurrentPosition() < static_cast<int>(packed.size())) {
    std::uint64_t number = 0;
    if (!input.ReadVarint64(&number)) return false;
    numbers.push_back(static_cast<Number>(number));
  }
  return true;
}

bool read_hashes(const SharedBytes& packed, std::vector<std::uint64_t>& hashes) {
  constexpr std::size_t kSize = sizeof(std::uint64_t);
  if (packed.size() % kSize != 0) return false;
  hashes.reserve(packed.size() / kSize);
  for (std::size_t at = 0; at < packed.size(); at += kSize)
    hashes.push_back(load_le<std::uint64_t>(packed.data() + at));
  return true;
}

bool read_batch(const SharedBytes& bytes, IncomingDeliver& deliver) {
  FieldReader reader(bytes);
  while (const std::uint32_t tag = reader.next()) {
    SharedBytes part;
    bool ok = true;
    if (tag == bytes_tag(v1::DeliveryBatch::kMessagesFieldNumber)) {
      ok = reader.read(deliver.messages);
    } else if (tag == bytes_tag(v1::DeliveryBatch::kRedeliveredFieldNumber)) {
      ok = reader.read(part) && read_numbers(part, deliver.redelivered);
    } else if (tag == bytes_tag(v1::DeliveryBatch::kDeliveryCountFieldNumber)) {
      ok = reader.read(part) && read_numbers(part, deliver.delivery_count);
    } else if (tag == bytes_tag(v1::DeliveryBatch::kOffsetsFieldNumber)) {
      ok = reader.read(part) && read_numbers(part, deliver.offsets);
    } else if (tag == bytes_tag(v1::DeliveryBatch::kKeysFieldNumber)) {
      ok = reader.read(part) && read_hashes(part, deliver.keys);
    } else if (tag == varint_tag(v1::DeliveryBatch::kClientKeepsOrderFieldNumber)) {
      std::uint64_t flag = 0;
      ok = reader.read(flag);
      deliver.client_keeps_order = flag != 0;
    } else {
      ok = reader.skip(tag);
    }
    if (!ok) return false;
  }
  return reader.at_end();
}

bool read_deliver(const SharedBytes& bytes, IncomingDeliver& deliver) {
  FieldReader reader(bytes);
  while (const std::uint32_t tag = reader.next()) {
    SharedBytes part;
    bool ok = true;
    if (tag == varint_tag(v1::Deliver::kConsumerFieldNumber)) {
      ok = reader.read(deliver.consumer);
    } else if (tag == varint_tag(v1::Deliver::kFirstTagFieldNumber)) {
      ok = reader.read(deliver.first_tag);
    } else if (tag == varint_tag(v1::Deliver::kSourceFieldNumber)) {
      ok = reader.read(deliver.source);
    } else if (tag == varint_tag(v1::Deliver::kFirstTicketFieldNumber)) {
      ok = reader.read(deliver.first_ticket);
    } else if (tag == bytes_tag(v1::Deliver::kBatchFieldNumber)) {
      ok = reader.read(part) && read_batch(part, deliver);
    } else {
      ok = reader.skip(tag);
    }
    if (!ok) return false;
  }
  return reader.at_end();
}

/// Extracts two fields of a RouterFrame without parsing them: `link` (the connection id and frame
/// number) and, if present, `deliver`. Returns false on malformed input.
bool split(const SharedBytes& header, SharedBytes& link, SharedBytes& deliver, bool& is_deliver) {
  FieldReader reader(header);
  while (const std::uint32_t tag = reader.next()) {
    bool ok = true;
    if (tag == bytes_tag(v1::RouterFrame::kLinkFieldNumber)) {
      ok = reader.read(link);
    } else if (tag == bytes_tag(v1::RouterFrame::kDeliverFieldNumber)) {
      is_deliver = true;
      ok = reader.read(deliver);
    } else {
      is_deliver = false;
      ok = reader.skip(tag);
    }
    if (!ok) return false;
  }
  return reader.at_end();
}

}  // namespace

bool read_frame(const SharedBytes& header, IncomingFrame& frame) {
  if (header.size() > std::numeric_limits<std::int32_t>::max()) return false;
  SharedBytes link;
  SharedBytes deliver;
  frame.is_deliver = false;
  if (!split(header, link, deliver, frame.is_deliver)) return false;
  if (frame.is_deliver) {
    if (!frame.link.ParseFromArray(link.data(), static_cast<int>(link.size()))) return false;
    frame.deliver = {};
    return read_deliver(deliver, frame.deliver);
  }
  if (!frame.frame.ParseFromArray(header.data(), static_cast<int>(header.size()))) return false;
  frame.link = frame.frame.link();
  return true;
}

}  // namespace segue::client
