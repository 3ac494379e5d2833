#include "tests/simulation/long_job_worker.h"

#include <fmt/format.h>

#include <utility>

#include "tests/simulation/long_jobs.h"

namespace segue::simulation {

/// Two workers then share the keys, and both have room for a job that the other one loses.
constexpr std::uint32_t kLongJobPrefetch = LongJobs::kKeys - 1;
constexpr std::size_t kRememberedAcks = 8;

LongJobWorker::LongJobWorker(World& world, Network& network, Ledger& ledger, LongJobs& jobs,
                             std::string name, bool claims)
    : Client(world, network, ledger, std::move(name)), jobs_(jobs), claims_(claims) {
  accepts_reconnect_ = claims;
}

Duration LongJobWorker::act() {
  if (consumer_ == 0) subscribe();
  if (!is_subscribed()) return 50ms;
  for (const auto& [tag, run] : auto(held_)) {
    const bool is_revoked = run->state == JobRun::State::kRevoked;
    if (is_revoked ? world_.one_in(4) : jobs_.may_end(*run)) settle(tag, *run);
  }
  return world_.up_to(300ms);
}

Duration LongJobWorker::on_session_ended() {
  consumer_ = 0;
  confirming_.clear();
  if (!claims_) {
    for (const auto& [tag, run] : std::exchange(held_, {})) run->state = JobRun::State::kRevoked;
  }
  // Other faults and moves can then fall into the grace period.
  if (!jobs_.is_scripted() && world_.one_in(3)) return world_.up_to(6s);
  return std::exchange(absence_, {});
}

void LongJobWorker::subscribe() {
  consumer_ = ++attempts_;
  v1::Request request;
  v1::Consume& consume = *request.mutable_consume();
  consume.set_queue(jobs_.queue().name);
  consume.set_consumer(consumer_);
  consume.set_prefetch_count(kLongJobPrefetch);
  if (claims_) {
    v1::Claim& claim = *consume.mutable_claim();
    claim.set_secret("the secret of " + id());
    claim.set_attempt(attempts_);
    for (const auto& [tag, run] : std::exchange(held_, {})) {
      if (run->state == JobRun::State::kRevoked) continue;
      *claim.add_running() = run->ticket;
      held_.emplace(claim.running_size(), run);
      world_.trace(id(), fmt::format("claims #{}", run->message));
    }
    for (const JobRun* run : recent_acks_) *claim.add_acked() = run->ticket;
  }
  const auto claimed = static_cast<std::uint64_t>(held_.size());
  call(std::move(request), [this, claimed](const v1::Reply& reply) {
    if (reply.has_error()) {
      consumer_ = 0;
      return ledger_.on_disruption(id() + " cannot subscribe: " + reply.error().text());
    }
    world_.trace(id(), "has subscribed");
    if (claims_ && reply.consume_ok().claim_grace_ms() == 0) world_.fail("claim ignored: " + id());
    for (const auto& [tag, run] : held_) run->claims += tag <= claimed ? 1 : 0;
  });
}

void LongJobWorker::settle(std::uint64_t tag, JobRun& run) {
  const bool is_revoked = run.state == JobRun::State::kRevoked;
  const bool needs_proof = jobs_.is_scripted() || run.claims > 0 || jobs_.find_rival(run);
  const bool fails = !needs_proof && world_.one_in(8);
  v1::ClientFrame frame;
  frame.mutable_settle()->set_consumer(consumer_);
  v1::SettledTags& settled = *frame.mutable_settle()->add_settled();
  settled.mutable_tags()->set_first(tag);
  settled.mutable_tags()->set_last(tag);
  settled.set_outcome(fails ? v1::OUTCOME_REQUEUE : v1::OUTCOME_ACK);
  settled.set_was_revoked(is_revoked);
  world_.trace(id(), fmt::format("{} #{}{}", v1::Outcome_Name(settled.outcome()), run.message,
                                 is_revoked ? ", which was revoked" : ""));
  held_.erase(tag);
  if (!is_revoked) {
    run.state = JobRun::State::kSettled;
    run.ended = world_.now();
    run.is_acked = !fails;
    if (fails) ledger_.on_requeued(run.message);
  }
  if (run.is_acked) {
    recent_acks_.push_back(&run);
    if (recent_acks_.size() > kRememberedAcks) recent_acks_.pop_front();
    if (needs_proof || world_.one_in(2)) {
      frame.mutable_settle()->set_confirm_id(tag);
      confirming_[tag] = &run;
    }
  }
  send(std::move(frame));
}

void LongJobWorker::on_frame(const v1::RouterFrame& frame, std::string_view bodies) {
  if (frame.has_deliver()) on_deliver(frame.deliver(), bodies);
  if (frame.has_revoked()) on_revoked(frame.revoked());
  if (frame.has_settle_ok()) on_settled(frame.settle_ok());
  if (frame.has_consumer_cancelled())
    ledger_.on_disruption(id() + " was cancelled: " + frame.consumer_cancelled().reason().text());
  if (frame.has_reconnect() || frame.has_consumer_cancelled()) leave(/*will_claim=*/claims_);
}

void LongJobWorker::on_deliver(const v1::Deliver& deliver, std::string_view bodies) {
  const v1::DeliveryBatch& batch = deliver.batch();
  for (int i = 0; i < batch.messages().sizes_size(); ++i) {
    const std::string_view body = bodies.substr(0, batch.messages().sizes(i));
    bodies.remove_prefix(body.size());
    const bool redelivered = i < batch.redelivered_size() && batch.redelivered(i);
    JobRun& run = jobs_.start(*this, ledger_.on_delivered(jobs_.queue(), body, redelivered));
    const auto index = static_cast<std::uint64_t>(i);
    run.ticket.set_source(deliver.source());
    run.ticket.set_first(deliver.first_ticket() + index);
    run.ticket.set_count(1);
    if (!held_.emplace(deliver.first_tag() + index, &run).second)
      world_.fail(fmt::format("tag reused: for #{} at {}", run.message, id()));
  }
}

void LongJobWorker::on_revoked(const v1::Revoked& revoked) {
  if (revoked.consumer() != consumer_) return;
  for (const v1::Range& tags : revoked.tags()) {
    for (const auto* runs : {&held_, &confirming_}) {
      for (const auto& [tag, run] : *runs) {
        if (tag < tags.first() || tag > tags.last()) continue;
        run->state = JobRun::State::kRevoked;
        if (revoked.reason() == v1::REVOKE_REASON_CLAIM_FAILED) world_.record("claim_failed");
        ledger_.on_disruption(fmt::format("{} lost #{}: {}", id(), run->message,
                                          v1::RevokeReason_Name(revoked.reason())));
      }
    }
  }
}

void LongJobWorker::on_settled(const v1::SettleOk& result) {
  const auto acked = confirming_.extract(result.confirm_id());
  if (result.has_error())
    return ledger_.on_disruption(id() + " cannot settle: " + result.error().text());
  if (acked.empty() || acked.mapped()->state == JobRun::State::kRevoked) return;
  world_.trace(id(), fmt::format("ack confirmed #{}", acked.mapped()->message));
  jobs_.on_proven(*acked.mapped());
}

}  // namespace segue::simulation
