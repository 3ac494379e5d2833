#include "router/protocols/amqp/open_channel.h"

#include <fmt/core.h>

#include <algorithm>

#include "router/base/errors.h"
#include "router/protocols/amqp/errors.h"
#include "router/rabbitmq/wording.h"

namespace segue::router::amqp {

namespace {

v1::Outcome rejection_of(const Method& method) {
  return method.flag("requeue") ? v1::OUTCOME_REQUEUE : v1::OUTCOME_REJECT;
}

}  // namespace

// AMQP has no way to report a temporary failure, so the request is repeated until its node is back.
template <typename MakeRequest, typename Finish>
Result<bool> OpenChannel::call(const MakeRequest& make_request, const Finish& finish) {
  const TimePoint now = context_.services.time.now;
  if (const std::optional<Answer> answer = std::exchange(reply_, std::nullopt)) {
    const Status error =
        answer->reply.has_error()
            ? rabbitmq::translate_error(answer->reply.error(), context_.client.vhost)
            : Status();
    const TimePoint since = std::exchange(first_failure_, std::nullopt).value_or(now);
    if (error.is_ok()) return finish(*answer);
    if (!is_temporary(error.code()) ||
        now - since >= context_.services.config.timeouts.shard_unavailable_timeout) {
      return error;
    }
    first_failure_ = since;
    retry_at_ = now + kRequestRetryBackoff;
  }
  // The request must see the channel's earlier publishes.
  if (!publisher_.idle()) return false;
  if (now < retry_at_ || !context_.link.can_request()) {
    context_.sleeping.insert(number_);
    return false;
  }
  v1::Request request;
  SEGUE_RETURN_IF_ERROR(make_request(request));
  context_.link.flush_settlements();
  if (!context_.link.can_request()) return false;  // the session has ended
  awaits_reply_ = true;
  context_.link.request(request, [this](v1::Reply& reply, const SharedBytes& body) {
    awaits_reply_ = false;
    reply_ = Answer{std::move(reply), body};
    context_.runnable.insert(number_);
  });
  return false;
}

bool OpenChannel::answer(const Method& method, MethodId id,
                         std::initializer_list<Argument> arguments) {
  if (!method.no_wait()) context_.output.method(number_, id, arguments);
  return true;
}

Result<bool> OpenChannel::execute(const Method& method, const Content& content) {
  using enum MethodId;
  if (awaits_reply_) return false;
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
      return publisher_.idle() && consumers_.cancel(method.bytes("consumer-tag")) &&
             answer(method, kBasicCancelOk, {method.bytes("consumer-tag")});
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
      return true;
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

Result<bool> OpenChannel::change_topology(const Method& method) {
  if (const std::optional<Status> declared = topology_.declare_reply_address(method)) {
    return declared->is_ok() ? Result<bool>(true) : *declared;
  }
  const bool has_reply = reply_.has_value();
  const Result<bool> done =
      call([&](v1::Request& request) { return topology_.make_request(method, request); },
           [&](const Answer& answered) {
             topology_.on_reply(method, answered.reply);
             return true;
           });
  return done || !has_reply ? done : topology_.refine_error(method, done.status());
}

// ---- publishing

Result<bool> OpenChannel::publish(const Method& method, const Content& content) {
  if (content.body_size != content.body.size()) {
    return Status(
        Code::kPreconditionFailed,
        fmt::format("message size {} is larger than configured max size {}", content.body_size,
                    context_.services.config.limits.max_message_bytes));
  }
  SEGUE_RETURN_IF_ERROR(
      publisher_.publish(method, content.properties, content.body, consumers_.reply_address()));
  return true;
}

Result<bool> OpenChannel::select(const Method& method, Publisher::Mode mode, MethodId answer_id) {
  if (!publisher_.idle()) return false;
  SEGUE_RETURN_IF_ERROR(publisher_.select(mode));
  return answer(method, answer_id);
}

// ---- consuming

Result<bool> OpenChannel::qos(const Method& method) {
  if (const std::uint64_t size = method.number("prefetch-size"); size != 0) {
    return Status(Code::kNotImplemented, fmt::format("prefetch_size!=0 ({})", size));
  }
  consumers_.set_prefetch(static_cast<std::uint32_t>(method.number("prefetch-count")),
                          method.flag("global"));
  return answer(method, MethodId::kBasicQosOk);
}

Result<bool> OpenChannel::consume(const Method& method) {
  SEGUE_ASSIGN_OR_RETURN(queue, topology_.queue_of(method));
  return call([&](v1::Request& request) { return consumers_.make_request(method, queue, request); },
              [&](const Answer& answered) {
                return answer(method, MethodId::kBasicConsumeOk,
                              {consumers_.on_started(method, queue, answered.reply.consume_ok())});
              });
}

Result<bool> OpenChannel::get(const Method& method) {
  SEGUE_ASSIGN_OR_RETURN(queue, topology_.queue_of(method));
  if (!reply_ && (context_.output.muted() || context_.socket.replies_backed_up())) {
    // A closing client would never read the message, so it stays in the queue.
    if (!context_.delivering) return true;
    context_.sleeping.insert(number_);
    return false;
  }
  const bool no_ack = method.flag("no-ack");
  const auto make_request = [&](v1::Request& request) {
    request.mutable_get()->set_queue(queue);
    request.mutable_get()->set_no_ack(no_ack);
    return Status();
  };
  return call(make_request, [&](const Answer& answered) {
    const v1::GetOk& got = answered.reply.get_ok();
    if (!got.found()) return answer(method, MethodId::kBasicGetEmpty, {""});
    const v1::DeliveryBatch& batch = got.batch();
    SEGUE_CHECK(batch.messages().headers_size() == 1);
    const std::uint32_t count = batch.delivery_count().empty() ? 0 : batch.delivery_count(0);
    const auto header = context_.services.deliveries.convert(
        batch.messages().headers(0).SerializeAsString(), context_.client.vhost,
        reports_delivery_count(context_, queue) ? std::optional(count) : std::nullopt,
        context_.output.max_property_bytes());
    answer(
        method, MethodId::kBasicGetOk,
        {tags_.add(0, {got.tag(), got.tag()}, !no_ack),
         header.counted || (!batch.redelivered().empty() && batch.redelivered(0)), header.exchange,
         header.routing_key, std::min<std::uint64_t>(got.remaining(), UINT32_MAX)});
    context_.output.content(number_, header.properties, answered.body.view());
    return true;
  });
}

Result<bool> OpenChannel::settle(const Method& method, bool multiple, v1::Outcome outcome) {
  const std::uint64_t tag = method.number("delivery-tag");
  if (!tags_.mark(tag, multiple, outcome)) {
    return Status(Code::kPreconditionFailed, fmt::format("unknown delivery tag {}", tag));
  }
  if (publisher_.mode() != Publisher::Mode::kTransaction) settle_marked();
  return true;
}

void OpenChannel::settle_marked() {
  for (const DeliveryTags::Run& run : tags_.take_marked()) {
    context_.link.settle(run.consumer, run.tags, run.outcome);
  }
}

void OpenChannel::requeue_unmarked(bool closing) {
  for (const DeliveryTags::Run& run : tags_.take_unmarked()) {
    context_.link.settle(run.consumer, run.tags, v1::OUTCOME_REQUEUE, /*unseen=*/closing);
  }
}

Result<bool> OpenChannel::recover(const Method& method) {
  if (!method.flag("requeue")) return Status(Code::kNotImplemented, "requeue=false");
  requeue_unmarked(/*closing=*/false);
  return method.id() == MethodId::kBasicRecoverAsync || answer(method, MethodId::kBasicRecoverOk);
}

// ---- transactions

Status OpenChannel::check_transactional() const {
  if (publisher_.mode() == Publisher::Mode::kTransaction) return {};
  return Status(Code::kPreconditionFailed, "channel is not transactional");
}

Result<bool> OpenChannel::commit(const Method& method) {
  SEGUE_RETURN_IF_ERROR(check_transactional());
  if (std::exchange(reply_, std::nullopt)) return answer(method, MethodId::kTxCommitOk);
  publisher_.commit();
  if (!publisher_.idle()) return false;
  settle_marked();
  awaits_reply_ = true;
  context_.link.flush_settlements([this] {
    awaits_reply_ = false;
    reply_.emplace();
    context_.runnable.insert(number_);
  });
  return false;
}

// ---- closing

bool OpenChannel::tear_down() {
  publisher_.rollback();
  if (!consumers_.cancel_all()) return false;
  tags_.unmark();
  requeue_unmarked(/*closing=*/true);
  return publisher_.idle();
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
