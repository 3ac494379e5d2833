#include "tests/simulation/amqp_reader.h"

#include <algorithm>

namespace segue::simulation {

void AmqpReader::stall(Duration duration) {
  if (!is_open()) return;
  if (world_.now() >= busy_until_) busy_since_ = world_.now();
  busy_until_ = std::max(busy_until_, world_.now() + duration);
}

bool AmqpReader::may_be_closed() const {
  // The limit is 30 s, but the router's clock may run 2 % fast.
  return world_.now() < busy_until_ && world_.now() >= busy_since_ + 29s;
}

void AmqpReader::on_open() {
  if (plan_.stalls) stall(1h);
  if (plan_.gets) return;
  if (plan_.prefetch > 0) send(MethodId::kBasicQos, {0, plan_.prefetch, false});
  for (const AmqpQueue& queue : plan_.queues)
    send(MethodId::kBasicConsume, {0, queue.name, queue.name, false, false, false, false, ""});
}

void AmqpReader::on_method(const Method& method) {
  if (method.id() == MethodId::kBasicGetEmpty) next_get_ = world_.now() + 100ms;
  if (method.id() != MethodId::kBasicDeliver && method.id() != MethodId::kBasicGetOk) return;
  tag_ = method.number("delivery-tag");
  is_redelivered_ = method.flag("redelivered");
}

void AmqpReader::on_body(std::string_view body) {
  job_ = ledger_.on_delivered(id(), body, is_redelivered_);
  if (plan_.job_time > 0ns) stall(plan_.job_time);
  if (job_ && world_.now() >= busy_until_) acknowledge();
}

void AmqpReader::acknowledge() {
  send(MethodId::kBasicAck, {tag_, false});
  ledger_.on_acknowledged(*std::exchange(job_, std::nullopt));
  next_get_ = world_.now();
}

Duration AmqpReader::act() {
  const bool ends_job = job_ && world_.now() >= busy_until_;
  if (ends_job) acknowledge();
  if (plan_.gets && world_.now() >= next_get_) {
    next_get_ = TimePoint::max();
    send(MethodId::kBasicGet, {0, plan_.queues.front().name, false});
  }
  if (ends_job) return 0ns;  // input may have arrived during the job
  if (world_.now() < busy_until_) return busy_until_ - world_.now();
  return plan_.gets ? next_get_ - world_.now() : 1h;
}

void AmqpReader::on_ended() {
  for (const AmqpQueue& queue : plan_.queues) ledger_.on_reader_ended(queue.name);
}

}  // namespace segue::simulation
