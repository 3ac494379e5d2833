#include "client/delivered_frame.h"

#include <fmt/format.h>

#include <algorithm>
#include <limits>

#include "client/consumer_core.h"
#include "client/wire/convert.h"
#include "common/messages/failure_reason.h"
#include "common/text/number_format.h"

namespace segue::client {

namespace {

segue::Status malformed_delivery(std::string text) {
  return {Code::kFrameError, "delivery: " + std::move(text)};
}

}  // namespace

segue::Result<DeliveredFramePtr> DeliveredFrame::make(std::shared_ptr<ConsumerCore> consumer,

                                                      IncomingDeliver deliver, SharedBytes bodies) {
  segue::Result<MessageBatchPtr> batch =
      MessageBatch::parse(std::move(deliver.messages), std::move(bodies));
  if (!batch.is_ok()) return batch.status();
  const std::size_t count = (*batch)->count();
  if (deliver.first_tag == 0 ||
      deliver.first_tag > std::numeric_limits<std::uint64_t>::max() - count) {
    return malformed_delivery(fmt::format("first_tag {} is out of range", deliver.first_tag));
  }
  for (const std::size_t size : {deliver.redelivered.size(), deliver.delivery_count.size(),
                                 deliver.offsets.size(), deliver.keys.size()}) {
    if (size != 0 && size != count) {
      return malformed_delivery(
          fmt::format("got {} delivery counts or flags for {}", size, counted(count, "message")));
    }
  }
  auto frame = std::shared_ptr<DeliveredFrame>(new DeliveredFrame());
  const std::uint64_t last_id = consumer->last_id();
  frame->run_ = {
      {last_id + 1, last_id + count}, deliver.first_tag, deliver.source, deliver.first_ticket};
  frame->consumer_ = std::move(consumer);
  frame->client_keeps_order_ = deliver.client_keeps_order;
  frame->batch_ = *std::move(batch);
  frame->redelivered_ = std::move(deliver.redelivered);
  frame->delivery_count_ = std::move(deliver.delivery_count);
  frame->offsets_ = std::move(deliver.offsets);
  frame->keys_ = std::move(deliver.keys);
  frame->headers_ =
      std::vector<std::atomic<const MessageHeader*>>(frame->batch_->distinct_headers().size());
  return DeliveredFramePtr(std::move(frame));
}

DeliveredFrame::~DeliveredFrame() {
  for (auto& header : headers_) delete header.load();
}

const MessageHeader& DeliveredFrame::header(std::uint32_t message) const {
  std::atomic<const MessageHeader*>& slot = headers_[batch_->header_number(message)];
  if (const MessageHeader* parsed = slot.load(std::memory_order_acquire)) return *parsed;
  const std::string_view bytes = batch_->header(message);
  v1::MessageHeader wire;
  auto fresh = std::make_unique<MessageHeader>();
  if (wire.ParseFromArray(bytes.data(), static_cast<int>(bytes.size()))) *fresh = from_wire(wire);
  const MessageHeader* expected = nullptr;
  // If another thread parsed the header first, use its copy.
  if (slot.compare_exchange_strong(expected, fresh.get(), std::memory_order_acq_rel)) {
    return *fresh.release();
  }
  return *expected;
}

void DeliveredFrame::keep_revocation(std::uint64_t id, RevokeReason reason) const {
  revocations_.resize(count());
  revocations_[id - run_.ids.first] = reason;
}

// ---- the public views

std::string_view Delivery::body() const {
  return frame_->body(index_);
}
std::string_view Delivery::exchange() const {
  return frame_->header(index_).exchange;
}
std::string_view Delivery::routing_key() const {
  return frame_->header(index_).routing_key;
}
const Properties& Delivery::properties() const {
  return frame_->header(index_).properties;
}
std::uint64_t Delivery::tag() const {
  return frame_->tag(index_);
}
std::uint64_t Delivery::id() const {
  return frame_->id(index_);
}
bool Delivery::redelivered() const {
  return frame_->redelivered(index_);
}
std::uint32_t Delivery::delivery_count() const {
  return frame_->delivery_count(index_);
}
std::optional<std::uint64_t> Delivery::offset() const {
  return frame_->offset(index_);
}

bool Delivery::session_ended() const {
  return frame_->consumer().has_ended(id());
}

std::optional<RevokeReason> Delivery::revoked() const {
  return frame_->consumer().revoked(*frame_, id());
}
std::stop_token Delivery::stop_token() const {
  return frame_->consumer().stop_token(*frame_, id());
}

void Delivery::ack() const {
  frame_->consumer().settle(*frame_, {id(), id(), v1::OUTCOME_ACK});
}
void Delivery::reject(std::string_view reason) const {
  frame_->consumer().settle(*frame_,
                            {id(), id(), v1::OUTCOME_REJECT, 0, false, failure_reason(reason)});
}
void Delivery::requeue(std::string_view reason) const {
  requeue(std::chrono::milliseconds(0), reason);
}
void Delivery::requeue(std::chrono::milliseconds delay, std::string_view reason) const {
  const auto ms = static_cast<std::uint64_t>(std::max<std::int64_t>(delay.count(), 0));
  if (ms > 0 && offset()) frame_->consumer().warn_of_ignored_delay();
  frame_->consumer().settle(*frame_,
                            {id(), id(), v1::OUTCOME_REQUEUE, ms, false, failure_reason(reason)});
}
void Delivery::release() const {
  frame_->consumer().settle(*frame_, {id(), id(), v1::OUTCOME_RELEASE});
}
void Delivery::extend() const {
  frame_->consumer().settle(*frame_, {id(), id(), v1::OUTCOME_EXTEND});
}
std::future<Status> Delivery::ack_confirmed() const {
  return frame_->consumer().settle_confirmed(*frame_, {id(), id(), v1::OUTCOME_ACK});
}

Delivery Deliveries::operator[](std::size_t index) const {
  return Delivery(frame_, first_ + static_cast<std::uint32_t>(index));
}
std::string_view Deliveries::body(std::size_t index) const {
  return frame_->body(first_ + static_cast<std::uint32_t>(index));
}

void Deliveries::settle(Settle how) const {
  if (empty()) return;
  const v1::Outcome outcome = how == Settle::kAck       ? v1::OUTCOME_ACK
                              : how == Settle::kReject  ? v1::OUTCOME_REJECT
                              : how == Settle::kRequeue ? v1::OUTCOME_REQUEUE
                              : how == Settle::kRelease ? v1::OUTCOME_RELEASE
                                                        : v1::OUTCOME_EXTEND;
  const std::uint64_t first = frame_->id(first_);
  frame_->consumer().settle(*frame_, {first, first + count_ - 1, outcome});
}

std::future<Status> Deliveries::ack_confirmed() const {
  if (empty()) {
    std::promise<Status> nothing;
    nothing.set_value({});
    return nothing.get_future();
  }
  const std::uint64_t first = frame_->id(first_);
  return frame_->consumer().settle_confirmed(*frame_, {first, first + count_ - 1, v1::OUTCOME_ACK});
}

}  // namespace segue::client
