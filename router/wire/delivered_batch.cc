#include "router/wire/delivered_batch.h"

#include "common/messages/wire_write.h"

namespace segue::router {

Result<DeliveredBatch> DeliveredBatch::parse(v1::RawDeliver& raw, const SharedBytes& bodies) {
  DeliveredBatch result;
  result.consumer_ = raw.consumer();
  result.first_tag_ = raw.first_tag();
  // A first delivery has only the messages, which need not be copied by parsing.
  const SharedBytes batch = SharedBytes::from(std::move(*raw.mutable_batch()));
  std::string_view serialized;
  for_each_field(batch.view(), [&](std::uint64_t field, std::string_view bytes) {
    if (field == v1::RawDeliveryBatch::kMessagesFieldNumber) serialized = bytes;
  });
  if (batch.size() != wire::field_bytes(serialized.size())) {
    if (!result.flags_.ParseFromArray(batch.data(), static_cast<int>(batch.size())))
      serialized = {};
    std::string().swap(*result.flags_.mutable_messages());
  }
  auto messages = MessageBatch::parse(batch.slice(serialized), bodies);
  if (!messages) return Status(Code::kInternalError, messages.status().message());
  result.messages_ = *std::move(messages);
  return result;
}

}  // namespace segue::router
