#include "tests/simulation/worker.h"

#include <fmt/format.h>

#include <array>
#include <utility>

#include "tests/simulation/worker_pool.h"

namespace segue::simulation {

constexpr std::array kWorkerNames = {"prompt-worker", "long-job-worker", "batch-worker"};

Worker::Worker(World& world, Network& network, Ledger& ledger, WorkerPool& pool, Habit habit)
    : Client(world, network, ledger, kWorkerNames.at(static_cast<std::size_t>(habit))),
      pool_(pool),
      habit_(habit) {
  const bool small = world_.one_in(2);
  // A prompt worker has room besides the poison message, even if a resend has duplicated that.
  if (habit == Habit::kPrompt) prefetch_ = small ? 4 : 100;
  if (habit == Habit::kLongJob) prefetch_ = small ? 1 : 2;
  if (habit == Habit::kBatches) prefetch_ = small ? batch_size_ : 2 * batch_size_;
}

void Worker::pause_deliveries() {
  paused_ = must_send_qos_ = true;
}

void Worker::resume_deliveries(std::uint32_t prefetch, Duration job_time) {
  prefetch_ = prefetch;
  job_time_ = job_time;
  paused_ = false;
  must_send_qos_ = true;
}

void Worker::on_open() {
  subscribed_ = has_long_job_ = false;
  held_.clear();
  positions_.clear();
  pool_.review_overlaps(*this);  // before the tags are reused
}

Duration Worker::act() {
  if (!subscribed_) subscribe();
  if (must_send_qos_ && !awaits_reply()) send_qos();
  const bool waits = (habit_ == Habit::kLongJob && has_long_job_) ||
                     (habit_ == Habit::kBatches && held_.size() < batch_size_);
  const bool is_disputed = pool_.review_overlaps(*this);
  if (!waits && !is_disputed && !held_.empty()) settle();
  return job_time_ > 0ns ? job_time_ : world_.up_to(400ms);
}

void Worker::subscribe() {
  subscribed_ = true;
  must_send_qos_ = paused_;
  v1::Request request;
  request.mutable_consume()->set_queue(pool_.queue().name);
  request.mutable_consume()->set_consumer(++subscription_);
  request.mutable_consume()->set_prefetch_count(prefetch_);
  request.mutable_consume()->set_reports_positions(true);
  call(std::move(request), [this](const v1::Reply& reply) {
    if (!reply.has_error()) return;
    subscribed_ = false;
    ledger_.on_disruption(id() + " cannot subscribe: " + reply.error().text());
  });
}

void Worker::send_qos() {
  must_send_qos_ = false;
  v1::Request request;
  request.mutable_qos()->set_consumer(subscription_);
  request.mutable_qos()->set_prefetch_count(prefetch_);
  request.mutable_qos()->set_paused(paused_);
  call(std::move(request), [this](const v1::Reply& reply) {
    if (!reply.has_error()) return;
    must_send_qos_ = true;
    ledger_.on_disruption(id() + " cannot change its prefetch: " + reply.error().text());
  });
}

void Worker::settle() {
  v1::ClientFrame frame;
  frame.mutable_settle()->set_consumer(subscription_);
  v1::SettledTags* range = nullptr;
  positions_.clear();
  for (const auto& [tag, message] : std::exchange(held_, {})) {
    const v1::Outcome outcome = pool_.fails(message) ? v1::OUTCOME_REQUEUE : v1::OUTCOME_ACK;
    if (range == nullptr || range->outcome() != outcome || range->tags().last() + 1 != tag) {
      range = frame.mutable_settle()->add_settled();
      range->mutable_tags()->set_first(tag);
      range->set_outcome(outcome);
    }
    range->mutable_tags()->set_last(tag);
    if (outcome == v1::OUTCOME_ACK) {
      pool_.on_acknowledged(message);
    } else {
      range->set_delay_ms(world_.one_in(2) ? 0 : 200);
      ledger_.on_requeued(message);
    }
    world_.trace(id(), fmt::format("{} #{}", v1::Outcome_Name(outcome), message));
  }
  send(std::move(frame));
}

void Worker::on_revoked(const v1::Range& tags) {
  v1::ClientFrame frame;
  frame.mutable_settle()->set_consumer(subscription_);
  for (const auto& [tag, message] : auto(held_)) {
    if (tag < tags.first() || tag > tags.last()) continue;
    ledger_.on_disruption(fmt::format("{} lost #{}", id(), message));
    held_.erase(tag);
    positions_.erase(tag);
    v1::SettledTags& settled = *frame.mutable_settle()->add_settled();
    settled.mutable_tags()->set_first(tag);
    settled.mutable_tags()->set_last(tag);
    settled.set_outcome(v1::OUTCOME_ACK);
    settled.set_was_revoked(true);
  }
  if (!frame.settle().settled().empty()) send(std::move(frame));
}

void Worker::check_revoked(Ledger::MessageId message, std::uint64_t position) {
  for (const auto& [tag, held_position] : positions_) {
    if (held_.at(tag) != message || held_position != position) continue;
    world_.fail(fmt::format("not revoked: {} received #{} again while it held it", id(), message));
  }
}

void Worker::on_frame(const v1::RouterFrame& frame, std::string_view bodies) {
  const v1::DeliveryBatch& batch = frame.deliver().batch();
  std::uint64_t tag = frame.deliver().first_tag();
  for (int i = 0; i < batch.messages().sizes_size(); ++i) {
    const std::string_view body = bodies.substr(0, batch.messages().sizes(i));
    bodies.remove_prefix(body.size());
    const bool redelivered = i < batch.redelivered_size() && batch.redelivered(i);
    const Ledger::MessageId message = ledger_.on_delivered(pool_.queue(), body, redelivered);
    check_revoked(message, batch.offsets(i));
    pool_.on_delivered(*this, tag, message);
    positions_[tag] = batch.offsets(i);
    held_[tag++] = message;
    has_long_job_ |= world_.one_in(4);
  }
  for (const v1::Range& tags : frame.revoked().tags()) on_revoked(tags);
  if (frame.settle_ok().has_error())
    ledger_.on_disruption(id() + " cannot settle: " + frame.settle_ok().error().text());
  if (frame.has_consumer_cancelled()) {
    ledger_.on_disruption(id() + " was cancelled: " + frame.consumer_cancelled().reason().text());
    on_open();
  }
}

}  // namespace segue::simulation
