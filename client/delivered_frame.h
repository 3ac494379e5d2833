#pragma once

#include <atomic>
#include <cstdint>
#include <memory>
#include <optional>
#include <vector>

#include "client/jobs/claims.h"
#include "client/wire/frame_reader.h"
#include "common/messages/message_batch.h"
#include "segue/delivery.h"
#include "segue/message.h"

namespace segue::client {

class ConsumerCore;

/// Owns the messages of one Deliver frame, to which Delivery and Deliveries refer. Thread-safe, and
/// immutable except for its lazily parsed headers and the reasons of its revocations.
class DeliveredFrame : public std::enable_shared_from_this<DeliveredFrame> {
 public:
  /// Validates the frame's tags and counts. Its ids follow those that `consumer` has recorded.
  static segue::Result<std::shared_ptr<const DeliveredFrame>> make(
      std::shared_ptr<ConsumerCore> consumer, IncomingDeliver deliver, SharedBytes bodies);
  ~DeliveredFrame();

  std::uint32_t count() const { return batch_->count(); }
  std::uint64_t body_bytes() const { return batch_->bodies().size(); }
  /// Returns the ids, tags and tickets that the messages had on arrival.
  const Claims::Run& run() const { return run_; }
  /// See v1::DeliveryBatch.
  bool client_keeps_order() const { return client_keeps_order_; }
  ConsumerCore& consumer() const { return *consumer_; }

  std::string_view body(std::uint32_t message) const { return batch_->body(message); }
  std::uint64_t tag(std::uint32_t message) const { return run_.first_tag + message; }
  std::uint64_t id(std::uint32_t message) const { return run_.ids.first + message; }
  bool redelivered(std::uint32_t message) const {
    return !redelivered_.empty() && redelivered_[message] != 0;
  }
  std::uint32_t delivery_count(std::uint32_t message) const {
    return delivery_count_.empty() ? 0 : delivery_count_[message];
  }
  std::optional<std::uint64_t> offset(std::uint32_t message) const {
    return offsets_.empty() ? std::nullopt : std::optional(offsets_[message]);
  }
  /// Returns the hash of the message's key. It is 0 without a key, and outside serve().
  std::uint64_t key(std::uint32_t message) const { return keys_.empty() ? 0 : keys_[message]; }
  /// Returns the message's header, or an empty header if it cannot be parsed.
  const MessageHeader& header(std::uint32_t message) const;

  /// Returns a view of the messages [first, first + count).
  Deliveries view(std::uint32_t first, std::uint32_t count) const {
    return Deliveries(shared_from_this(), first, count);
  }

  // The consumer forgets a revocation when the delivery is settled, and the frame then keeps its
  // reason. These two functions require the consumer's lock.
  void keep_revocation(std::uint64_t id, RevokeReason reason) const;
  std::optional<RevokeReason> kept_revocation(std::uint64_t id) const {
    return revocations_.empty() ? std::nullopt : revocations_[id - run_.ids.first];
  }

 private:
  DeliveredFrame() = default;

  std::shared_ptr<ConsumerCore> consumer_;
  Claims::Run run_;
  bool client_keeps_order_ = false;
  MessageBatchPtr batch_;
  std::vector<std::uint32_t> redelivered_;
  std::vector<std::uint32_t> delivery_count_;
  std::vector<std::uint64_t> offsets_;
  std::vector<std::uint64_t> keys_;
  mutable std::vector<std::optional<RevokeReason>> revocations_;  // empty, or one for each message
  // Caches the parsed form of each distinct message header in the batch. An entry is null until
  // header() first needs it.
  mutable std::vector<std::atomic<const MessageHeader*>> headers_;
};

using DeliveredFramePtr = std::shared_ptr<const DeliveredFrame>;

}  // namespace segue::client
