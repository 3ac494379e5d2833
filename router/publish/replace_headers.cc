#include "router/publish/replace_headers.h"

#include "segue/v1/types.pb.h"

namespace segue::router {

Result<MessageBatchPtr> replace_headers(const MessageBatch& batch,
                                        const std::map<std::size_t, std::string>& headers) {
  v1::RawMessageBatch raw;
  const SharedBytes& serialized = batch.serialized();
  if (!raw.ParseFromArray(serialized.data(), static_cast<int>(serialized.size()))) {
    return Status(Code::kInternalError, "cannot parse a batch that was already validated");
  }
  for (const auto& [index, bytes] : headers) raw.set_headers(static_cast<int>(index), bytes);
  return MessageBatch::parse(SharedBytes::from(raw.SerializeAsString()), batch.bodies());
}

}  // namespace segue::router
