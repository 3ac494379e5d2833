#pragma once

#include <cstdint>
#include <optional>

#include "common/base/range_set.h"
#include "common/messages/message_batch.h"
#include "segue/v1/raw.pb.h"

namespace segue::router {

/// Consecutive deliveries to one consumer. The accessors take a message's index in the batch.
class DeliveredBatch {
 public:
  /// Takes the content of `raw`. Returns INTERNAL_ERROR if a node has sent a malformed batch.
  static Result<DeliveredBatch> parse(v1::RawDeliver& raw, const SharedBytes& bodies);

  std::uint64_t consumer() const { return consumer_; }
  const MessageBatch& messages() const { return *messages_; }
  std::uint32_t count() const { return messages_->count(); }
  /// Returns the consumer's tag of a message.
  std::uint64_t tag(std::uint32_t message) const { return first_tag_ + message; }
  /// Returns the tags of the messages from `message` on. Requires that there is such a message.
  NumberRange tags_from(std::uint32_t message) const { return {tag(message), tag(count() - 1)}; }

  /// See v1::DeliveryBatch.
  bool redelivered(std::uint32_t message) const {
    const auto index = static_cast<int>(message);
    return index < flags_.redelivered_size() && flags_.redelivered(index);
  }
  std::uint32_t delivery_count(std::uint32_t message) const {
    const auto index = static_cast<int>(message);
    return index < flags_.delivery_count_size() ? flags_.delivery_count(index) : 0;
  }
  std::uint32_t retry_count(std::uint32_t message) const {
    const auto index = static_cast<int>(message);
    return index < flags_.retry_count_size() ? flags_.retry_count(index) : 0;
  }
  std::optional<std::uint64_t> offset(std::uint32_t message) const {
    const auto index = static_cast<int>(message);
    return index < flags_.offsets_size() ? std::optional(flags_.offsets(index)) : std::nullopt;
  }

  std::size_t memory_bytes() const { return sizeof *this + messages_->memory_bytes(); }

 private:
  std::uint64_t consumer_ = 0;
  std::uint64_t first_tag_ = 0;
  MessageBatchPtr messages_;
  v1::RawDeliveryBatch flags_;  // without the messages
};

}  // namespace segue::router
