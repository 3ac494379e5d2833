#include "router/delivery/reclaims.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "common/base/ranges_within.h"

namespace segue::router {

namespace {

std::size_t records_of(const v1::ConsumerCommand& command) {
  return 1 + static_cast<std::size_t>(command.subscribe().reclaim().runs_size());
}

}  // namespace

Status check_claim(const v1::Claim& claim) {
  constexpr std::size_t kMinSecretBytes = 16;
  constexpr std::size_t kMaxSecretBytes = 64;
  constexpr int kMaxAckedRanges = 4096;
  const auto invalid = [](const std::string& text) {
    return Status(Code::kPreconditionFailed, "invalid claim: " + text);
  };
  if (claim.secret().size() < kMinSecretBytes || claim.secret().size() > kMaxSecretBytes) {
    return invalid(fmt::format("the secret has {} bytes instead of {} to {}", claim.secret().size(),
                               kMinSecretBytes, kMaxSecretBytes));
  }
  if (claim.acked_size() > kMaxAckedRanges)
    return invalid(fmt::format("`acked` has more than {} ranges", kMaxAckedRanges));
  const auto is_malformed = [](const v1::Tickets& tickets) {
    return tickets.count() == 0 || tickets.first() > UINT64_MAX - tickets.count();
  };
  if (std::ranges::any_of(claim.running(), is_malformed) ||
      std::ranges::any_of(claim.acked(), is_malformed))
    return invalid("a range of tickets is empty or overflows");
  std::uint64_t running = 0;
  for (const v1::Tickets& tickets : claim.running()) running += tickets.count();
  if (running <= HeldDeliveries::kMaxRuns) return {};
  return invalid(fmt::format("`running` names {} deliveries; the limit is {}", running,
                             HeldDeliveries::kMaxRuns));
}

void Reclaims::on_lost(Subscription& subscription) {
  if (subscription.written() < subscription.delivered)
    subscription.held.forget({subscription.written() + 1, subscription.delivered});
  subscription.held.on_link_ended(subscription.delivered);
  subscription.unsent.clear();
  subscription.expects_trial = false;
  subscription.revoked.clear();
  drop_unknown(subscription, /*was_claim=*/false);
  const bool is_cancelled = subscription.consumer != nullptr && subscription.consumer->is_cancelled;
  subscription.state =
      is_cancelled ? Subscription::State::kCancelled : Subscription::State::kWaiting;
  // A node starts a session's gets by itself, unless their numbers must continue.
  if (subscription.consumer == nullptr && subscription.delivered == 0)
    subscription.state = Subscription::State::kSubscribed;
  if (subscription.hold != Subscription::Hold::kConfirmed || !subscription.held.numbers().empty())
    subscription.hold = Subscription::Hold::kLost;
}

void Reclaims::on_reclaimed(Subscription& subscription, const v1::Reclaimed& answer) {
  const bool was_claim = subscription.held.awaits_positions();
  subscription.hold = Subscription::Hold::kConfirmed;
  subscription.acked_tickets = {};
  subscription.held.restore(answer, time_.now);
  drop_unknown(subscription, was_claim);
  settles_.forward_postponed(subscription);
}

void Reclaims::drop_unknown(Subscription& subscription, bool was_claim) {
  const RangeSet known = subscription.held.numbers();
  RangeSet lost;
  for (const NumberRange& open :
       ranges_outside(subscription.settled, {1, subscription.delivered})) {
    for (const NumberRange& part : ranges_outside(known, open)) lost.add(part);
  }
  revocations_.report(subscription, lost,
                      was_claim ? v1::REVOKE_REASON_CLAIM_FAILED : v1::REVOKE_REASON_REQUEUED);
  for (const auto& [first, last] : lost.ranges()) {
    subscription.add_settled({first, last});
    subscription.lost_through = std::max(subscription.lost_through, last);
  }
  if (subscription.consumer != nullptr) flow_.on_lost(subscription, lost);
}

void Reclaims::give_up(const Subscription& subscription) {
  // Beyond this many records, messages are redelivered, and the grace period ends a claim's wait.
  constexpr std::size_t kMaxGivenUp = 20'000;
  RangeSet acked = subscription.settled;
  for (const Subscription::Postponed& postponed : subscription.postponed) {
    for (const v1::SettledTags& part : postponed.settle.settled()) {
      if (part.outcome() == v1::OUTCOME_ACK) acked.add({part.tags().first(), part.tags().last()});
    }
  }
  // A cancelled consumer that reclaims only acknowledgements replaces the absent one, and then
  // ends.
  v1::ConsumerCommand command;
  command.set_consumer(subscription.id.value);
  v1::Subscribe& terms = *command.mutable_subscribe();
  terms.set_queue_id(subscription.queue.value);
  terms.set_receiver(v1::Subscribe::RECEIVER_CANCELLED);
  terms.set_delivered(subscription.delivered);
  auto& runs = *(*terms.mutable_reclaim() = subscription.held.report(acked)).mutable_runs();
  const auto is_open = [](const v1::HeldRun& run) {
    return run.state() != v1::HeldRun::STATE_ACKED;
  };
  runs.erase(std::remove_if(runs.begin(), runs.end(), is_open), runs.end());
  const bool awaits_claim = subscription.terms.has_holder() &&
                            (subscription.terms.subscribed_ms() > 0 || subscription.delivered > 0);
  if ((runs.empty() && !awaits_claim) || given_up_records_ + records_of(command) > kMaxGivenUp)
    return;
  if (runs.empty()) terms.clear_reclaim();
  if (subscription.terms.has_holder()) {
    terms.mutable_holder()->set_id(subscription.terms.holder().id());
    terms.mutable_holder()->set_attempt(subscription.terms.holder().attempt());
  }
  given_up_records_ += records_of(command);
  // The copy frees the memory of the erased runs.
  given_up_.push_back({subscription.route, command});
}

void Reclaims::send_given_up(const Node& node) {
  std::erase_if(given_up_, [&](const GivenUp& one) {
    if (one.route->node != &node || !one.route->usable()) return false;
    given_up_records_ -= records_of(one.command);
    routes_.send(*one.route, one.command);
    return true;
  });
}

}  // namespace segue::router
