#include "router/protocols/mqtt/delivery/backlog.h"

namespace segue::router::mqtt {

namespace {

constexpr Duration kBacklogPollInterval = std::chrono::milliseconds(500);

}  // namespace

void Backlog::measure(std::function<void()> done) {
  ++context_.pending_requests;
  ask([this, next = std::move(done)] {
    --context_.pending_requests;
    end_ = std::max(end_, received_);
    if (!context_.failure) next();
  });
}

void Backlog::ask(std::function<void()> done) {
  v1::Request request;
  request.mutable_queue_status()->set_name(queue_.name());
  // The reply follows the deliveries that the node has sent before it.
  const auto on_reply = [this, next = std::move(done)](const v1::Reply& reply, const SharedBytes&) {
    const v1::QueueDescription& queue = reply.queue_status_ok().queue();
    if (queue.available()) end_ = received_ + queue.ready();
    next();
  };
  context_.requests.send_once(std::move(request), on_reply);
}

void Backlog::on_received(const DeliveredBatch& batch) {
  for (std::uint32_t i = 0; i < batch.count() && received_ + i < end_; ++i) {
    const std::uint64_t position = batch.offset(i).value_or(0);
    if (std::exchange(last_position_, position) != position - 1) has_gap_ = true;
  }
  received_ += batch.count();
  last_position_ = batch.offset(batch.count() - 1);
}

void Backlog::await() {
  if (!is_polling_)
    measure_at_ = std::min(measure_at_, context_.services.time.now + kBacklogPollInterval);
}

void Backlog::poll() {
  if (context_.services.time.now < measure_at_) return;
  measure_at_ = TimePoint::max();
  is_polling_ = true;
  ask([this] { is_polling_ = false; });
}

}  // namespace segue::router::mqtt
