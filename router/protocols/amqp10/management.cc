#include "router/protocols/amqp10/management.h"

#include "router/protocols/amqp10/errors.h"
#include "router/rabbitmq/wording.h"

namespace segue::router::amqp10 {

namespace {

constexpr std::uint32_t kRequestCredit = 8;
constexpr std::size_t kMaxRequestBytes = 128 << 10;

/// Makes `link` one end of its pair.
Status join_pair(const Attach& attach, LinkId link, std::optional<LinkId>& end) {
  if (attach.is_dynamic || end)
    return Status(kInvalidField, "a management link needs an unused name, and a fixed address");
  end = link;
  return {};
}

}  // namespace

Status RequestLink::start(const Attach& attach) {
  SEGUE_RETURN_IF_ERROR(join_pair(attach, id(), pair_->request_link));
  accept();
  return {};
}

std::uint64_t RequestLink::memory_bytes() const {
  std::uint64_t bytes = IncomingLink::memory_bytes();
  for (const ManagementCall& call : pair_->calls) bytes += call.memory_bytes();
  return bytes;
}

Status RequestLink::on_message(Delivery delivery, BodyView message) {
  if (message.size() > kMaxRequestBytes)
    return Status(Code::kContentTooLarge, "a management request may have at most 128 KiB");
  if (!pair_->response_link)
    return Status(kIllegalState,
                  "attach a receiver with the same link name for the responses first");
  context_.spend(kWorkPerConvertedByte * message.size());
  SEGUE_ASSIGN_OR_RETURN(call, ManagementCall::parse(message.view(), context_));
  pair_->calls.push_back(std::move(call));
  if (!delivery.is_settled) channel_.write_outcome(delivery.id, delivery.id, Descriptor::kAccepted);
  wake();
  return {};
}

void RequestLink::advance() {
  grant_credit(kRequestCredit, pair_->calls.size());
  if (pair_->calls.empty() || is_running_) return;
  if (pair_->calls.front().response().empty()) return run_call(pair_->calls.front());
  if (pair_->response_link) context_.runnable.push(*pair_->response_link);
}

void RequestLink::run_call(ManagementCall& call) {
  // The request must see the client's earlier publishes and settlements.
  context_.batches.flush();
  context_.link.flush_settlements();
  if (context_.link.session() == nullptr) return;  // the connection is about to close
  if (call.token() && context_.replacing_token) return context_.sleeping.push(id());
  is_running_ = true;
  if (!call.token())
    return request(call.request(), [this](const v1::Reply& reply) { on_reply(reply); });
  context_.replacing_token = true;
  begin_operation();
  context_.link.replace_token(*call.token(), [this](const v1::Reply& reply, const SharedBytes&) {
    context_.replacing_token = false;
    end_operation();
    if (!reply.has_error()) return on_reply(reply);
    context_.fail(
        Status(Code::kAccessRefused, "the new token was refused: " + reply.error().text()));
  });
}

void RequestLink::on_reply(const v1::Reply& reply) {
  is_running_ = false;
  const Status error = rabbitmq::translate_error(reply.error(), context_.vhost);
  // As in RabbitMQ, a missing permission ends the session, but a forbidden name gets a response.
  if (error.code() == Code::kAccessRefused && !is_forbidden_name(reply.error().cause()))
    return fail(error);
  pair_->calls.front().on_reply(reply, context_);
}

Step RequestLink::wind_down() {
  if (pair_->request_link != id()) return Step::kDone;
  pair_->request_link.reset();
  pair_->calls.clear();
  return Step::kDone;
}

Status ResponseLink::start(const Attach& attach) {
  SEGUE_RETURN_IF_ERROR(join_pair(attach, id(), pair_->response_link));
  accept();
  return {};
}

void ResponseLink::advance() {
  std::list<ManagementCall>& calls = pair_->calls;
  const auto has_response = [&] { return !calls.empty() && !calls.front().response().empty(); };
  for (; has_response() && can_write(); calls.pop_front()) {
    write_message(channel_.tags.add(0, {1, 1}, /*needs_ack=*/false), /*settled=*/true,
                  {calls.front().response()});
    context_.runnable_last.push(*pair_->request_link);
  }
  report_flow(/*is_exhausted=*/!has_response());
}

Step ResponseLink::wind_down() {
  if (pair_->response_link == id()) pair_->response_link.reset();
  return Step::kDone;
}

}  // namespace segue::router::amqp10
