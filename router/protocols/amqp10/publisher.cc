#include "router/protocols/amqp10/publisher.h"

#include <fmt/format.h>

#include <algorithm>

#include "common/names/reply_queue.h"
#include "common/rules/catalog_checks.h"
#include "router/base/errors.h"
#include "router/protocols/amqp10/errors.h"
#include "router/rabbitmq/rules.h"
#include "router/rabbitmq/wording.h"

namespace segue::router::amqp10 {

Status Publisher::start(const Attach& attach) {
  if (attach.node.descriptor() == Descriptor::kCoordinator)
    return Status(Code::kNotImplemented,
                  "Transactions not supported; wait for the outcome of each message");
  if (attach.is_dynamic) {
    declare_dynamic_queue([this](const std::string& queue) {
      target_ = {"", queue};
      accept(queue);
    });
    return {};
  }
  if (attach.address.empty()) {
    accept();
    return {};
  }
  SEGUE_ASSIGN_OR_RETURN(address, attach.parsed_address());
  target_ = std::move(address);
  return check_target();
}

Status Publisher::check_target() {
  const Session* const session = context_.link.session();
  if (session == nullptr) return {};  // the connection is about to close
  v1::MessageHeader header;
  header.set_exchange(target_->exchange);
  header.set_routing_key(target_->routing_key);
  if (const auto error = context_.services.core.check_publish(*session, header, context_.turn)) {
    if (error->cause().reason() != Cause::INTERNAL_EXCHANGE)
      return rabbitmq::translate_error(*error, context_.vhost);
    return internal_exchange_refusal(error->cause(), context_.vhost);
  }
  if (!target_is_deleted()) {
    accept();
    return {};
  }
  // The queue may have been declared a moment ago, through another router.
  v1::Request lookup;
  lookup.mutable_queue_declare()->set_name(std::string(addressed_queue(target_->routing_key)));
  lookup.mutable_queue_declare()->set_passive(true);
  request(std::move(lookup), [this](const v1::Reply& reply) {
    if (!target_is_deleted() || !fails_with(reply)) accept();
  });
  return {};
}

bool Publisher::target_is_deleted() const {
  return target_ && target_->is_queue() &&
         context_.find_queue(addressed_queue(target_->routing_key)) == nullptr;
}

void Publisher::on_first_part(std::string_view part, std::size_t bytes) {
  if (auto header = routing_header(target_ ? &*target_ : nullptr, part))
    context_.admission.announce(*std::move(header), bytes);
}

Status Publisher::on_message(Delivery delivery, BodyView message) {
  const Session* const session = context_.link.session();
  if (session == nullptr) return {};  // the connection is about to close
  const auto converted = context_.services.publishes.convert(
      *session, target_ ? &*target_ : nullptr, message.view(), context_.turn);
  if (!converted) {
    context_.spend(kWorkPerConvertedByte * message.size());
    const Status& error = converted.status();
    if (delivery.is_settled) return error;
    channel_.write_outcome(delivery.id, delivery.id, Descriptor::kRejected, error);
    // The link's next message may have a better address.
    const bool is_bad_address =
        error.code() == Code::kNotFound || error.code() == Code::kPreconditionFailed;
    return !target_ && is_bad_address ? Status() : error;
  }
  context_.spend(kWorkPerConvertedByte * converted->work_bytes);
  context_.batches.add(id(), first_number_ + pending_.size(), converted->header,
                       message.narrowed_to(converted->body),
                       /*needs_sync=*/converted->durable || !delivery.is_settled,
                       delivery.is_settled ? WhenStalled::kBlock : WhenStalled::kReject);
  pending_.push_back({delivery});
  last_message_bytes_ = kMessageCost + message.size();
  return {};
}

void Publisher::on_outcome(NumberRange numbers, const v1::Error* error) {
  const Status status =
      error == nullptr ? Status() : rabbitmq::translate_error(*error, context_.vhost);
  const std::string_view queue = error != nullptr && context_.find_queue(error->entity()) != nullptr
                                     ? error->entity()
                                     : std::string_view();
  for (std::uint64_t number = numbers.first; number <= numbers.last; ++number) {
    // Find the publishes that can share a disposition.
    const Pending first = pending(number);
    std::uint32_t last_id = first.delivery.id;
    for (pending(number).has_outcome = true; number < numbers.last; ++number, ++last_id) {
      Pending& next = pending(number + 1);
      if (next.delivery.id != last_id + 1 || next.is_unroutable != first.is_unroutable ||
          next.delivery.is_settled != first.delivery.is_settled)
        break;
      next.has_outcome = true;
    }
    if (!first.delivery.is_settled) {
      const Descriptor outcome = error != nullptr      ? Descriptor::kRejected
                                 : first.is_unroutable ? Descriptor::kReleased
                                                       : Descriptor::kAccepted;
      channel_.write_outcome(first.delivery.id, last_id, outcome, status, queue);
    } else if (error != nullptr && !rabbitmq::may_drop_silently(*error)) {
      // Only a detach can report this loss.
      fail(status);
    }
    if (first.is_unroutable && target_is_deleted())
      fail(Status(kResourceDeleted,
                  fmt::format("queue {} was deleted", in_quotes(target_->routing_key))));
  }
  for (; !pending_.empty() && pending_.front().has_outcome; ++first_number_) pending_.pop_front();
  wake();
}

// A link may fill half of the connection's publish window, so that a slow queue does not stall the
// other links.
void Publisher::advance() {
  constexpr std::uint64_t kFirstCredit = 256;  // before the size of the messages is known
  constexpr std::uint64_t kMaxCredit = 4096;
  const Session* const session = context_.link.session();
  if (session == nullptr) return;
  const PublishLedger::Options& limits = session->ledger()->options();
  const std::uint64_t fitting =
      last_message_bytes_ == 0 ? kFirstCredit : limits.window_bytes / 2 / last_message_bytes_;
  const std::uint64_t limit =
      std::min<std::uint64_t>({fitting, limits.max_unconfirmed / 2, kMaxCredit});
  grant_credit(static_cast<std::uint32_t>(std::max<std::uint64_t>(limit, 1)), pending_.size());
}

}  // namespace segue::router::amqp10
