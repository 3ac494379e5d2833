#include "tests/simulation/consumer.h"

#include <fmt/format.h>

#include <utility>

namespace segue::simulation {

void Consumer::on_open() {
  subscribed_ = false;
  held_.clear();
  acks_.clear();
}

Duration Consumer::act() {
  if (holding_ && !finishing_) return 200ms;
  if (finishing_ || !queue_.backlog) {
    if (queue_.polled && !awaits_reply()) get();
    if (!queue_.polled && !subscribed_) subscribe();
  }
  settle();
  return world_.up_to(finishing_ ? 100ms : 600ms);
}

void Consumer::subscribe() {
  subscribed_ = true;
  v1::Request request;
  v1::Consume& consume = *request.mutable_consume();
  consume.set_queue(queue_.consumed_name());
  consume.set_consumer(++subscription_);
  consume.set_prefetch_count(world_.one_in(2)                                      ? 8
                             : queue_.kind == QueuePlan::kFair && world_.one_in(2) ? 3
                                                                                   : 100);
  consume.set_exclusive(queue_.kind != QueuePlan::kFair && world_.one_in(4));
  if (queue_.kind == QueuePlan::kStream)
    (*consume.mutable_arguments())["x-stream-offset"].set_int_value(
        static_cast<std::int64_t>(next_offset_));
  call(std::move(request), [this](const v1::Reply& reply) {
    if (!reply.has_error()) return;
    subscribed_ = false;
    ledger_.on_disruption(id() + " cannot subscribe: " + reply.error().text());
  });
}

void Consumer::get() {
  v1::Request request;
  request.mutable_get()->set_queue(queue_.consumed_name());
  call(std::move(request), [this](const v1::Reply& reply) {
    if (reply.has_error()) ledger_.on_disruption(id() + " cannot get: " + reply.error().text());
    if (reply.get_ok().remaining() > 0) get();
  });
}

void Consumer::settle() {
  v1::ClientFrame frame;
  v1::Settle& request = *frame.mutable_settle();
  std::vector<Ledger::MessageId> acked;
  for (const auto& [tag, message] : held_) {
    if (!finishing_ && world_.one_in(3)) continue;
    v1::SettledTags& settled = *request.add_settled();
    settled.mutable_tags()->set_first(tag);
    settled.mutable_tags()->set_last(tag);
    if (!finishing_ && world_.one_in(10)) {
      settled.set_outcome(v1::OUTCOME_REQUEUE);
      settled.set_delay_ms(world_.one_in(2) || queue_.kind == QueuePlan::kStream ? 0 : 200);
      ledger_.on_requeued(message);
    } else {
      settled.set_outcome(v1::OUTCOME_ACK);
      acked.push_back(message);
    }
    ledger_.on_settled(message);
    world_.trace(id(), fmt::format("{} #{}", v1::Outcome_Name(settled.outcome()), message));
  }
  if (request.settled().empty()) return;
  for (const v1::SettledTags& settled : request.settled()) held_.erase(settled.tags().first());
  request.set_consumer(subscription_);
  if (world_.one_in(2)) {
    request.set_confirm_id(++last_confirm_id_);
    acks_[last_confirm_id_] = std::move(acked);
  }
  send(std::move(frame));
}

void Consumer::on_frame(const v1::RouterFrame& frame, std::string_view bodies) {
  if (frame.has_deliver()) on_deliver(frame.deliver().batch(), frame.deliver().first_tag(), bodies);
  if (const v1::GetOk& got = frame.reply().get_ok(); got.found())
    on_deliver(got.batch(), got.tag(), bodies);
  if (frame.has_settle_ok()) on_settled(frame.settle_ok());
  if (frame.has_consumer_cancelled()) {
    ledger_.on_disruption(id() + " was cancelled: " + frame.consumer_cancelled().reason().text());
    on_open();
  }
}

void Consumer::on_deliver(const v1::DeliveryBatch& batch, std::uint64_t tag,
                          std::string_view bodies) {
  for (int i = 0; i < batch.messages().sizes_size(); ++i) {
    const std::string_view body = bodies.substr(0, batch.messages().sizes(i));
    bodies.remove_prefix(body.size());
    if (queue_.kind == QueuePlan::kStream && batch.offsets(i) != next_offset_++)
      world_.fail(fmt::format("wrong offset: {} in stream {}", batch.offsets(i), queue_.name));
    held_[tag++] =
        ledger_.on_delivered(queue_, body, i < batch.redelivered_size() && batch.redelivered(i));
    if (queue_.kind == QueuePlan::kFair && !world_.happened("fault"))
      ledger_.on_held(held_[tag - 1], id());
  }
}

void Consumer::on_settled(const v1::SettleOk& result) {
  const auto acked = acks_.extract(result.confirm_id());
  if (result.has_error())
    return ledger_.on_disruption(id() + " cannot settle: " + result.error().text());
  if (acked.empty()) return;
  for (const Ledger::MessageId message : acked.mapped()) {
    world_.trace(id(), fmt::format("ack confirmed #{}", message));
    ledger_.on_ack_confirmed(message);
  }
}

}  // namespace segue::simulation
