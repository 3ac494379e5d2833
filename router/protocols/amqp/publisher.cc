#include "router/protocols/amqp/publisher.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "common/names/rabbitmq_names.h"
#include "common/names/reply_queue.h"
#include "router/protocols/amqp/consumers.h"
#include "router/protocols/amqp/errors.h"
#include "router/rabbitmq/rules.h"
#include "router/rabbitmq/wording.h"

namespace segue::router::amqp {

Status Publisher::select(Mode mode) {
  SEGUE_CHECK(idle());
  if (mode_ == mode) return {};
  if (mode_ != Mode::kPlain) {
    return Status(Code::kPreconditionFailed, mode == Mode::kConfirm
                                                 ? "cannot switch from tx to confirm mode"
                                                 : "cannot switch from confirm to tx mode");
  }
  mode_ = mode;
  last_number_ = 0;
  return {};
}

Status Publisher::publish(const Method& method, std::string_view properties, BodyView body,
                          std::string_view reply_address) {
  if (method.flag("immediate")) return Status(Code::kNotImplemented, "immediate=true");
  const Session* const session = context_.link.session();
  if (session == nullptr) return {};  // the connection is about to close
  SEGUE_ASSIGN_OR_RETURN(header, context_.services.publishes.convert(
                                     {*session, reply_address, context_.turn}, method, properties));
  if (mode_ != Mode::kTransaction) {
    const bool persistent = context_.services.publishes.header().properties().delivery_mode() == 2;
    if (!reply_locally(header, body.view()))
      send(header, body, persistent || mode_ == Mode::kConfirm);
    return {};
  }
  buffered_bytes_ += sizeof(Buffered) + header.size() + body.size();
  buffered_.push_back({std::string(header), body.keep()});
  const Services& services = context_.services;
  const std::uint64_t limit =
      std::min(services.config.amqp.max_transaction_bytes, services.shares.transaction_bytes());
  if (buffered_bytes_ <= limit) return {};
  return Status(Code::kPreconditionFailed,
                fmt::format("the transaction exceeds {} bytes; commit more often, or raise "
                            "amqp.max_transaction_bytes and the router's memory_limit",
                            limit));
}

bool Publisher::reply_locally(std::string_view serialized_header, std::string_view body) {
  const Services& services = context_.services;
  const v1::MessageHeader& header = services.publishes.header();
  if (!header.exchange().empty() || !header.routing_key().starts_with(kReplyAddressPrefix) ||
      !header.direct_queue().empty())
    return false;
  const auto found = services.requesters.find(header.routing_key());
  if (found == services.requesters.end() ||
      !found->second->take_reply(context_.vhost, serialized_header, header, body,
                                 /*follows_publishes=*/!idle())) {
    return false;
  }
  ++last_number_;
  if (mode_ != Mode::kConfirm) return true;
  confirmed_.add({last_number_, last_number_});
  context_.runnable.insert(channel_);
  return true;
}

void Publisher::send(std::string_view header, BodyView body, bool needs_sync) {
  ++last_number_;
  unanswered_.add({last_number_, last_number_});
  context_.batches.add(channel_, last_number_, header, body, needs_sync,
                       mode_ == Mode::kPlain ? WhenStalled::kBlock : WhenStalled::kReject);
}

void Publisher::commit() {
  // Free each body once it is copied, so that a large transaction does not take twice its size.
  for (auto& [header, body] : buffered_) send(header, std::exchange(body, {}), /*needs_sync=*/true);
  rollback();
}

void Publisher::rollback() {
  buffered_ = std::vector<Buffered>();
  buffered_bytes_ = 0;
}

Status Publisher::on_outcome(NumberRange numbers, const v1::Error* error) {
  const std::uint64_t removed = unanswered_.remove(numbers);
  SEGUE_CHECK(removed == numbers.count());
  if (error == nullptr) {
    if (mode_ == Mode::kConfirm) confirmed_.add(numbers);
    return {};
  }
  Status status = rabbitmq::translate_error(*error, context_.vhost);
  if (mode_ == Mode::kConfirm) {
    // Even before closing the channel, or a later ack with `multiple` would cover these numbers.
    for (std::uint64_t number = numbers.first; number <= numbers.last; ++number) {
      context_.output.method(channel_, MethodId::kBasicNack, {number, false, false});
    }
  }
  if (is_channel_error(status.code())) return status;
  if (mode_ == Mode::kTransaction) {
    return Status(Code::kPreconditionFailed, "partial tx completion: " + status.message());
  }
  return mode_ == Mode::kConfirm || rabbitmq::may_drop_silently(*error) ? Status() : status;
}

void Publisher::on_return(const v1::Return& returned, BodyView body) {
  flush_confirms();
  const auto header =
      context_.services.deliveries.convert(returned.header().SerializeAsString(), {}, std::nullopt);
  const std::string_view queue = returned.header().direct_queue();
  context_.output.method(channel_, MethodId::kBasicReturn,
                         {static_cast<int>(Code::kNoRoute), "NO_ROUTE",
                          queue.empty() ? std::string_view(header.exchange) : kEnqueueExchange,
                          queue.empty() ? std::string_view(header.routing_key) : queue});
  context_.write_content(channel_, "", header, body);
}

void Publisher::flush_confirms() {
  if (confirmed_.empty()) return;
  const std::uint64_t lowest_open = idle() ? last_number_ + 1 : unanswered_.front().first;
  NumberRange leading{confirmed_.front().first, 0};
  for (const auto& [first, last] : confirmed_.ranges()) {
    if (last < lowest_open) leading.last = last;
  }
  if (leading.last != 0) {
    context_.output.method(channel_, MethodId::kBasicAck, {leading.last, leading.count() > 1});
    confirmed_.remove(leading);
  }
  for (const auto& [first, last] : confirmed_.ranges()) {
    for (std::uint64_t number = first; number <= last; ++number) {
      context_.output.method(channel_, MethodId::kBasicAck, {number, false});
    }
  }
  confirmed_.clear();
}

}  // namespace segue::router::amqp
