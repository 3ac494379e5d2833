#include "router/protocols/amqp10/incoming_link.h"

#include <fmt/format.h>

#include "router/protocols/amqp10/errors.h"

namespace segue::router::amqp10 {

void IncomingLink::on_flow(const LinkFlow& flow) {
  if (flow.echo && is_attached()) channel_.write_flow({{handle_, delivery_count_, credit_}});
}

void IncomingLink::grant_credit(std::uint32_t limit, std::size_t unfinished) {
  if (credit_ + unfinished > limit / 2) return;
  credit_ = limit - static_cast<std::uint32_t>(unfinished);
  channel_.write_flow({{handle_, delivery_count_, credit_}});
}

Status IncomingLink::begin_delivery(Composite& fields) {
  if (credit_ == 0)
    return Status(kTransferLimitExceeded, "the link has no credit; wait for a flow frame");
  if (fields.number(3).value_or(0) != 0)
    return unsupported("other message formats", "send each message on its own, in format 0");
  if (fields[7].descriptor() == Descriptor::kTransactionalState)
    return unsupported("transactions", "wait for the outcome of each message");
  --credit_;
  ++delivery_count_;
  current_ = {fields.required_number(1), /*is_settled=*/false};
  frames_ = 0;
  wake();
  return {};
}

void IncomingLink::on_transfer_start(Composite& fields, std::string_view start,
                                     std::size_t frame_bytes) {
  if (is_closing() || current_ || !fields.flag(4)) return;
  on_first_part(start, fields.flag(5) ? 0 : frame_bytes);
}

Status IncomingLink::on_transfer(Composite& fields, std::string_view payload) {
  // Allows the smallest frames that the specification permits.
  constexpr std::uint64_t kMinMeanFrameBytes = 256;
  constexpr std::uint64_t kSpareFrames = 10'000;
  if (is_closing()) return {};  // the client has not seen the detach frame yet
  if (!current_) SEGUE_RETURN_IF_ERROR(begin_delivery(fields));
  current_->is_settled |= fields.flag(4);
  const bool has_more = fields.flag(5);
  const bool is_aborted = fields.flag(9);
  if (fields.number(1).value_or(current_->id) != current_->id)
    return Status(kInvalidField, "a delivery has begun before the previous one has ended");
  if (!fields.ok()) return malformed("transfer frame");
  const std::uint64_t max_bytes = context_.services.config.limits.max_message_bytes;
  if (partial_.size() + payload.size() > max_bytes) {
    return Status(
        Code::kContentTooLarge,
        fmt::format("the message exceeds the limit of {} bytes; send smaller messages, or "
                    "raise limits.max_message_bytes",
                    max_bytes));
  }
  if (++frames_ > kSpareFrames + partial_.size() / kMinMeanFrameBytes)
    return Status(Code::kResourceError, "the message has too many frames; send larger ones");
  if (has_more || !partial_.empty()) partial_.append(payload, expected_bytes_);
  if (has_more && !is_aborted) {
    if (frames_ == 1 && current_->is_settled && context_.admission.is_idle())
      on_first_part(payload, /*bytes=*/0);
    return {};
  }
  const Delivery delivery = *std::exchange(current_, std::nullopt);
  std::string assembled = partial_.take();
  if (is_aborted) return {};
  if (assembled.empty()) return on_message(delivery, payload);
  // No frame announces the size. Leave a little room, because the next message may be larger.
  expected_bytes_ = assembled.size() + assembled.size() / 32;
  return on_message(delivery, SharedBytes::from(std::move(assembled)));
}

}  // namespace segue::router::amqp10
