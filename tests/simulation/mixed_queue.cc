#include "tests/simulation/mixed_queue.h"

#include <fmt/format.h>

#include <algorithm>

namespace segue::simulation {

MixedQueue::MixedQueue(Simulation& simulation, ShardId shard, bool is_durable)
    : simulation_(simulation), name_(simulation.name_on(shard)), is_durable_(is_durable) {
  v1::Request request;
  request.mutable_queue_declare()->set_name(name_);
  request.mutable_queue_declare()->set_durable(is_durable);
  simulation.ask(request);
  keep_clients();
}

void MixedQueue::keep_clients() {
  for (const Role role : {Role::kConsumer, Role::kUnconfirmed, Role::kConfirmed}) {
    const auto runs = [&](const Client& one) { return one.role() == role && !one.has_ended(); };
    if (std::ranges::none_of(clients_, runs)) clients_.emplace_back(*this, role);
  }
  world_.after(500ms, [this] { keep_clients(); });
}

void MixedQueue::on_leader_crash() {
  // A message is logged after 100 ms, and its commit takes a moment more.
  const TimePoint at_risk_from = world_.now() - 150ms;
  for (Message& message : messages_) {
    if (message.may_skip_log && !message.is_safe && message.delivered_at >= at_risk_from)
      message.is_excused = true;
  }
}

void MixedQueue::on_confirmed(std::size_t number) {
  messages_[number].is_safe = true;
  if (expects_any_fault_) return;
  for (Message& earlier : messages_)
    earlier.is_safe = earlier.is_safe || earlier.delivered_at < messages_[number].published_at;
}

void MixedQueue::on_delivered(std::size_t number, bool is_redelivered) {
  Message& message = messages_.at(number);
  const bool is_first = message.delivered_at == TimePoint::max();
  message.delivered_at = std::min(message.delivered_at, world_.now());
  if (!is_first && !is_redelivered) world_.fail(fmt::format("double enqueue: #m{}", number));
  // A consumer that was closed may have missed the first delivery.
  if (!is_first || (is_redelivered && expects_any_fault_)) return;
  std::size_t& newest = newest_delivered_[message.publisher];
  if (number < newest) world_.fail(fmt::format("wrong order: #m{} after #m{}", number, newest));
  newest = number;
}

void MixedQueue::check_complete() {
  for (std::size_t number = 0; number < messages_.size(); ++number) {
    const Message& message = messages_[number];
    const bool may_be_lost = expects_any_fault_ ? !message.is_safe : message.is_excused;
    if (message.is_acknowledged || may_be_lost) continue;
    world_.fail(fmt::format("{}: #m{}", message.may_skip_log ? "unlogged loss" : "loss", number));
  }
}

MixedQueue::Client::Client(MixedQueue& queue, Role role)
    : AmqpClient(queue.world_, queue.world_.pick(queue.simulation_.cluster().routers()),
                 fmt::format("mixed-{}", queue.clients_.size()), "/"),
      queue_(queue),
      role_(role),
      number_(queue.clients_.size()) {}

void MixedQueue::Client::on_open() {
  if (role_ == Role::kConfirmed) send(MethodId::kConfirmSelect, {false});
  if (role_ != Role::kConsumer) return;
  send(MethodId::kBasicQos, {0, world_.one_in(2) ? 0 : 30, false});
  send(MethodId::kBasicConsume, {0, queue_.name_, "tag", false, false, false, false, ""});
}

void MixedQueue::Client::on_method(const Method& method) {
  if (method.id() == MethodId::kBasicDeliver) {
    tag_ = method.number("delivery-tag");
    is_redelivered_ = method.flag("redelivered");
  } else if (method.id() == MethodId::kBasicAck || method.id() == MethodId::kBasicNack) {
    // One message at a time awaits its confirm.
    if (method.id() == MethodId::kBasicAck) queue_.on_confirmed(published_.at(answered_));
    ++answered_;
  }
}

void MixedQueue::Client::on_body(std::string_view body) {
  const std::size_t number = std::stoul(std::string(body));
  world_.trace(id(), fmt::format("received #m{} redelivered={}", number, is_redelivered_));
  queue_.on_delivered(number, is_redelivered_);
  const Duration job_time = (world_.one_in(3) ? world_.below(300) : 0) * 1ms;
  jobs_.insert({world_.now() + job_time, {tag_, number}});
}

void MixedQueue::Client::publish() {
  const bool is_persistent = world_.one_in(role_ == Role::kConfirmed ? 2 : 20);
  const bool is_expendable = !is_persistent || !queue_.is_durable_;
  published_.push_back(queue_.messages_.size());
  queue_.messages_.push_back({number_, role_ != Role::kConfirmed && is_expendable, world_.now()});
  world_.trace(id(), fmt::format("published #m{} persistent={}", published_.back(), is_persistent));
  send(MethodId::kBasicPublish, {0, "", queue_.name_, false, false});
  send_content(std::to_string(published_.back()), is_persistent);
}

Duration MixedQueue::Client::act() {
  for (; !jobs_.empty() && jobs_.begin()->first <= world_.now(); jobs_.erase(jobs_.begin())) {
    const Job job = jobs_.begin()->second;
    // Only a message that must come back can reveal a loss.
    if (queue_.is_publishing_ && world_.one_in(job.tag == tag_ ? 20 : 2)) {
      send(MethodId::kBasicReject, {job.tag, true});
    } else {
      send(MethodId::kBasicAck, {job.tag, false});
      queue_.messages_[job.message].is_acknowledged = true;
    }
  }
  if (role_ == Role::kConsumer) return jobs_.empty() ? 1h : jobs_.begin()->first - world_.now();
  if (!queue_.is_publishing_) return 1h;
  if (world_.now() >= next_publish_) {
    const bool is_confirmed = role_ == Role::kConfirmed;
    next_publish_ = world_.now() + world_.below(is_confirmed ? 600 : 60) * 1ms;
    const std::size_t burst = world_.one_in(5) ? 4 : 1;
    const std::size_t count = is_confirmed ? std::size_t{answered_ == published_.size()} : burst;
    for (std::size_t i = 0; i < count && !is_backed_up(); ++i) publish();
  }
  return next_publish_ - world_.now();
}

}  // namespace segue::simulation
