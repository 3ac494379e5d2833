#include "tests/simulation/role_client.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

namespace segue::simulation {

Duration RoleClient::act() {
  for (ContestedQueue& queue : queues_) {
    const bool subscribed = std::ranges::any_of(
        subscriptions_, [&](const auto& subscription) { return subscription.second == &queue; });
    if (!subscribed && world_.one_in(2)) subscribe(queue);
    if (queue.single_active && !finishing_ && world_.one_in(3)) publish(queue);
  }
  return 50ms + world_.up_to(400ms);
}

void RoleClient::subscribe(ContestedQueue& queue) {
  v1::Request request;
  v1::Consume& consume = *request.mutable_consume();
  consume.set_queue(queue.name);
  consume.set_consumer(++last_number_);
  consume.set_no_ack(true);
  consume.set_exclusive(!queue.single_active);
  consume.set_priority(static_cast<std::int32_t>(world_.below(2)));
  subscriptions_[last_number_] = &queue;
  call(std::move(request), [this, &queue, number = last_number_](const v1::Reply& reply) {
    if (reply.has_error()) {
      subscriptions_.erase(number);
    } else if (!queue.single_active) {
      on_role(queue);
    }
  });
}

void RoleClient::publish(const ContestedQueue& queue) {
  v1::ClientFrame frame;
  frame.mutable_publish()->set_first_seq(++last_seq_);
  frame.mutable_publish()->set_settled_below(1);
  v1::MessageBatch& batch = *frame.mutable_publish()->mutable_batch();
  batch.add_headers()->set_routing_key(queue.name);
  batch.add_sizes(1);
  send(std::move(frame), "x");
}

void RoleClient::on_frame(const v1::RouterFrame& frame, std::string_view /*bodies*/) {
  if (frame.has_deliver()) on_role(*subscriptions_.at(frame.deliver().consumer()));
  if (!frame.has_consumer_cancelled()) return;
  fail(*subscriptions_.at(frame.consumer_cancelled().consumer()), "was cancelled on");
  subscriptions_.erase(frame.consumer_cancelled().consumer());
}

void RoleClient::on_role(ContestedQueue& queue) {
  const Client* previous = std::exchange(queue.holder, this);
  if (previous == this) return;
  world_.trace(id(), "has the role on " + queue.name);
  if (previous != nullptr) fail(queue, "took over");
}

void RoleClient::fail(const ContestedQueue& queue, std::string_view what) {
  if (world_.happened("router_disturbed")) return;
  world_.fail(fmt::format("role changed: {} {} {}", id(), what, queue.name));
}

}  // namespace segue::simulation
