#include "router/protocols/amqp/open_channel.h"

#include <fmt/format.h>

#include <algorithm>

#include "common/rules/catalog_checks.h"
#include "router/protocols/amqp/errors.h"
#include "router/rabbitmq/wording.h"

namespace segue::router::amqp {

namespace {

v1::Outcome rejection_of(const Method& method) {
  return method.flag("requeue") ? v1::OUTCOME_REQUEUE : v1::OUTCOME_REJECT;
}

}  // namespace

bool OpenChannel::can_receive() const {
  return !context_.output.muted() && !context_.socket.replies_backed_up();
}

template <typename MakeRequest, typename Finish>
Result<Step> OpenChannel::call(const Method& method, const MakeRequest& make_request,
                               const Finish& finish) {
  if (const std::optional<Answer> answer = std::exchange(reply_, std::nullopt)) {
    if (!answer->reply.has_error()) return finish(*answer);
    if (!std::exchange(is_withdrawn_, false)) {
      const Status error = rabbitmq::translate_error(answer->reply.error(), context_.vhost);
      if (method.id() != MethodId::kBasicGet || error.code() != Code::kNotImplemented) return error;
      const std::string text =
          rabbitmq::unsupported_by_stream_text("basic.get", method.bytes("queue"), context_.vhost);
      return Status(error.code(), text + "; use a consumer");
    }
    // A withdrawal must not close the connection. The next run skips the method, or makes it wait.
    context_.runnable.insert(number_);
    return Step::kRetryLater;
  }
  // The request must see the channel's earlier publishes and settlements.
  v1::Request request;
  const Status made = make_request(request);
  if (!publisher_.idle() && context_.order.must_wait(number_, scope_of(request)))
    return Step::kRetryLater;
  SEGUE_RETURN_IF_ERROR(made);
  context_.batches.flush();  // for a get, those of the other channels count too
  context_.link.flush_settlements();
  awaits_reply_ = true;
  const auto on_reply = [this](v1::Reply& reply, const SharedBytes& body) {
    awaits_reply_ = false;
    reply_ = Answer{std::move(reply), body};
    context_.runnable.insert(number_);
  };
  const auto may_send = [this, is_get = method.id() == MethodId::kBasicGet](RequestQueue::Attempt) {
    is_withdrawn_ = has_failed_ || context_.failure || (is_get && !can_receive());
    return !is_withdrawn_;
  };
  context_.requests.send(std::move(request), on_reply, may_send);
  return Step::kRetryLater;
}

Step OpenChannel::answer(const Method& method, MethodId id,
                         std::initializer_list<Argument> arguments) {
  if (!method.no_wait()) context_.output.method(number_, id, arguments);
  return Step::kDone;
}

Result<Step> OpenChannel::execute(const Method& method, const Content& content) {
  using enum MethodId;
  if (awaits_reply_) return Step::kRetryLater;
  switch (method.id()) {
    case kBasicPublish:
      return publish(method, content);
    case kBasicAck:
      return settle(method, method.flag("multiple"), v1::OUTCOME_ACK);
    case kBasicNack:
      return settle(method, method.flag("multiple"), rejection_of(method));
    case kBasicReject:
      return settle(method, false, rejection_of(method));
    case kBasicRecover:
    case kBasicRecoverAsync:
      return recover(method);
    case kBasicQos:
      return qos(method);
    case kBasicConsume:
      return consume(method);
    case kBasicCancel:
      return cancel(method);
    case kBasicGet:
      return get(method);
    case kConfirmSelect:
      return select(method, Publisher::Mode::kConfirm, kConfirmSelectOk);
    case kTxSelect:
      return select(method, Publisher::Mode::kTransaction, kTxSelectOk);
    case kTxCommit:
      return commit(method);
    case kTxRollback:
      SEGUE_RETURN_IF_ERROR(check_transactional());
      publisher_.rollback();
      tags_.unmark();
      return answer(method, kTxRollbackOk);
    case kChannelFlow:
      if (!method.flag("active")) return Status(Code::kNotImplemented, "active=false");
      return answer(method, kChannelFlowOk, {true});
    case kAccessRequest:
      return answer(method, kAccessRequestOk, {1});
    case kBasicCancelOk:
      return Step::kDone;
    case kExchangeDeclare:
    case kExchangeDelete:
    case kExchangeBind:
    case kExchangeUnbind:
    case kQueueDeclare:
    case kQueueDelete:
    case kQueuePurge:
    case kQueueBind:
    case kQueueUnbind:
      return change_topology(method);
    default:
      return Status(kCommandInvalid, fmt::format("a client cannot send {}", method.name()));
  }
}

Result<Step> OpenChannel::change_topology(const Method& method) {
  if (const std::optional<Status> declared = topology_.declare_reply_address(method)) {
    SEGUE_RETURN_IF_ERROR(*declared);
    return Step::kDone;
  }
  const bool has_reply = reply_.has_value();
  const Result<Step> done = call(
      method, [&](v1::Request& request) { return topology_.make_request(method, request); },
      [&](const Answer& answered) {
        topology_.on_reply(method, answered.reply);
        return Step::kDone;
      });
  return done || !has_reply ? done : topology_.refine_error(method, done.status());
}

// ---- publishing

Result<Step> OpenChannel::publish(const Method& method, const Content& content) {
  if (content.body_size != content.body.size()) {
    return Status(
        Code::kPreconditionFailed,
        fmt::format("message size {} is larger than configured max size {}", content.body_size,
                    context_.services.config.limits.max_message_bytes));
  }
  SEGUE_RETURN_IF_ERROR(
      publisher_.publish(method, content.properties, content.body, consumers_.reply_address()));
  return Step::kDone;
}

Result<Step> OpenChannel::select(const Method& method, Publisher::Mode mode, MethodId answer_id) {
  if (!publisher_.idle()) return Step::kRetryLater;
  SEGUE_RETURN_IF_ERROR(publisher_.select(mode));
  return answer(method, answer_id);
}

// ---- consuming

Result<Step> OpenChannel::qos(const Method& method) {
  if (const std::uint64_t size = method.number("prefetch-size"); size != 0) {
    return Status(Code::kNotImplemented, fmt::format("prefetch_size!=0 ({})", size));
  }
  consumers_.set_prefetch(static_cast<std::uint32_t>(method.number("prefetch-count")),
                          method.flag("global"));
  return answer(method, MethodId::kBasicQosOk);
}

Result<Step> OpenChannel::consume(const Method& method) {
  SEGUE_ASSIGN_OR_RETURN(queue, topology_.queue_of(method));
  return call(
      method, [&](v1::Request& request) { return consumers_.make_request(method, queue, request); },
      [&](const Answer& answered) {
        return answer(method, MethodId::kBasicConsumeOk,
                      {consumers_.on_started(method, queue, answered.reply.consume_ok())});
      });
}

Step OpenChannel::cancel(const Method& method) {
  const std::string_view tag = method.bytes("consumer-tag");
  if (!publisher_.idle() && context_.order.must_wait(number_, consumers_.scope_of_cancel(tag)))
    return Step::kRetryLater;
  if (consumers_.cancel(tag) == Step::kRetryLater) return Step::kRetryLater;
  return answer(method, MethodId::kBasicCancelOk, {tag});
}

Result<Step> OpenChannel::get(const Method& method) {
  SEGUE_ASSIGN_OR_RETURN(queue, topology_.queue_of(method));
  if (!reply_ && !can_receive()) {
    // A closing client would never read the message, so it stays in the queue.
    if (!context_.delivering) return Step::kDone;
    context_.awaiting_output.insert(number_);
    return Step::kRetryLater;
  }
  const bool no_ack = method.flag("no-ack");
  const auto make_request = [&](v1::Request& request) {
    request.mutable_get()->set_queue(queue);
    request.mutable_get()->set_no_ack(no_ack);
    return Status();
  };
  return call(method, make_request, [&](const Answer& answered) {
    const v1::GetOk& got = answered.reply.get_ok();
    if (!got.found()) return answer(method, MethodId::kBasicGetEmpty, {""});
    const v1::DeliveryBatch& batch = got.batch();
    SEGUE_CHECK(batch.messages().headers_size() == 1);
    const std::uint32_t count = batch.delivery_count().empty() ? 0 : batch.delivery_count(0);
    const auto header = context_.services.deliveries.convert(
        batch.messages().headers(0).SerializeAsString(), context_.vhost,
        reports_delivery_count(context_, queue) ? std::optional(count) : std::nullopt);
    context_.output.method(
        number_, MethodId::kBasicGetOk,
        {tags_.add(0, {got.tag(), got.tag()}, !no_ack),
         header.counted || (!batch.redelivered().empty() && batch.redelivered(0)), header.exchange,
         header.routing_key, std::min<std::uint64_t>(got.remaining(), UINT32_MAX)});
    context_.write_content(number_, queue, header, answered.body);
    return Step::kDone;
  });
}

Result<Step> OpenChannel::settle(const Method& method, bool multiple, v1::Outcome outcome) {
  const std::uint64_t tag = method.number("delivery-tag");
  const bool is_nack = outcome == v1::OUTCOME_REQUEUE && method.id() == MethodId::kBasicNack;
  if (!tags_.mark(tag, multiple, outcome, is_nack)) {
    return Status(Code::kPreconditionFailed, fmt::format("unknown delivery tag {}", tag));
  }
  if (publisher_.mode() != Publisher::Mode::kTransaction) settle_marked();
  return Step::kDone;
}

void OpenChannel::settle_marked() {
  for (const DeliveryTags::Run& run : tags_.take_marked()) {
    context_.link.settle(run.consumer, run.tags, run.outcome, /*unseen=*/false, /*delay_ms=*/0,
                         /*reason=*/{}, run.is_nack);
  }
}

Result<Step> OpenChannel::recover(const Method& method) {
  if (!method.flag("requeue")) return Status(Code::kNotImplemented, "requeue=false");
  for (const DeliveryTags::Run& run : tags_.take_unmarked())
    context_.link.settle(run.consumer, run.tags, v1::OUTCOME_REQUEUE);
  if (method.id() == MethodId::kBasicRecoverAsync) return Step::kDone;
  return answer(method, MethodId::kBasicRecoverOk);
}

// ---- transactions

Status OpenChannel::check_transactional() const {
  if (publisher_.mode() == Publisher::Mode::kTransaction) return {};
  return Status(Code::kPreconditionFailed, "channel is not transactional");
}

Result<Step> OpenChannel::commit(const Method& method) {
  SEGUE_RETURN_IF_ERROR(check_transactional());
  if (std::exchange(reply_, std::nullopt)) return answer(method, MethodId::kTxCommitOk);
  publisher_.commit();
  if (!publisher_.idle()) return Step::kRetryLater;
  settle_marked();
  awaits_reply_ = true;
  context_.link.flush_settlements([this] {
    awaits_reply_ = false;
    reply_.emplace();
    context_.runnable.insert(number_);
  });
  return Step::kRetryLater;
}

// ---- closing

Step OpenChannel::tear_down(bool in_order) {
  publisher_.rollback();
  if (consumers_.cancel_all() == Step::kRetryLater) return Step::kRetryLater;
  tags_.unmark();
  context_.link.return_unsettled(tags_.take_unmarked(), in_order);
  return publisher_.idle() ? Step::kDone : Step::kRetryLater;
}

v1::ChannelDescription OpenChannel::describe() const {
  v1::ChannelDescription description;
  description.set_number(number_);
  description.set_confirm(publisher_.mode() == Publisher::Mode::kConfirm);
  description.set_transactional(publisher_.mode() == Publisher::Mode::kTransaction);
  description.set_unconfirmed(publisher_.unanswered_count());
  description.set_unacked(tags_.unacked());
  consumers_.describe(description);
  return description;
}

std::uint64_t OpenChannel::memory_bytes() const {
  return sizeof *this + publisher_.memory_bytes() + tags_.memory_bytes() +
         consumers_.memory_bytes();
}

}  // namespace segue::router::amqp
