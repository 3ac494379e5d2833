#include "node/base/peer/link_credit.h"

#include <algorithm>
#include <utility>

#include "node/base/peer/credit_claim.h"

namespace segue::node {

namespace {

/// Limits the work for one session and size class in one loop iteration.
constexpr std::size_t kMaxWokenClaims = 256;
constexpr std::uint64_t kTicksPerReport = 5;
/// A claim keeps its grant this long, because its message may have to be read from the disk.
constexpr std::uint64_t kGrantTicks = 20;
constexpr std::uint64_t kTickMs = 100;
constexpr std::uint64_t kHalfLifeTicks = 5;

}  // namespace

LinkCredit::Host& LinkCredit::host_of(std::string_view name) {
  if (const auto found = hosts_.find(name); found != hosts_.end()) return found->second;
  Host& added = hosts_[std::string(name)];
  added.name = name;
  return added;
}

std::uint64_t LinkCredit::recently_read(const Session& session) const {
  const std::uint64_t halvings = ticks_ / kHalfLifeTicks - session.read_at_tick / kHalfLifeTicks;
  return halvings < 64 ? session.read_bytes >> halvings : 0;
}

void LinkCredit::note_change(Host& host) {
  if (!std::exchange(host.is_changed, true)) changed_hosts_.push_back(&host);
}

void LinkCredit::note_change(Session& session) {
  const auto is_empty = [](const WaitQueue& queue) { return queue.empty(); };
  if (session.is_changed ||
      (session.woken.empty() && std::ranges::all_of(session.wait_queues, is_empty)))
    return;
  session.is_changed = true;
  changed_sessions_.push_back(session.id);
}

// ---- grants

void LinkCredit::on_grant(const v1::CreditGrant& grant) {
  Host& host = host_of(grant.vhost());
  if (!grant.has_demand()) {
    host.standing = {grant.id(), host.standing.bytes + grant.bytes()};
    host.session_cap = grant.session_bytes();
    host.unearned_cap = grant.unearned_bytes();
    for (HostQueue& queue : host.wait_queues) distribute(queue, host.standing);
    return;
  }
  Credit credit{grant.id(), grant.bytes()};
  if (grant.demand().size_class() < host.wait_queues.size()) {
    HostQueue& queue = host.wait_queues[grant.demand().size_class()];
    // If the grant has crossed a newer demand, the router still has that one.
    if (queue.demand == grant.demand().number()) queue.demand = queue.demanded_bytes = 0;
    distribute(queue, credit);
    note_change(host);
  }
  give_back(credit);
}

void LinkCredit::distribute(HostQueue& queue, Credit& credit) {
  while (!queue.claims.empty()) {
    CreditClaim& claim = *queue.claims.begin()->second;
    if (claim.wanted_bytes_ > credit.bytes) return;
    credit.bytes -= claim.wanted_bytes_;
    claim.allow(credit.grant);
    claim.owner_.wake();
  }
}

void LinkCredit::on_recall(const v1::CreditRecall& recall) {
  Credit& standing = host_of(recall.vhost()).standing;
  const Credit returned{standing.grant, std::min(standing.bytes, recall.bytes())};
  standing.bytes -= returned.bytes;
  give_back(returned);
}

void LinkCredit::give_back(const Credit& credit) {
  if (credit.bytes == 0) return;
  v1::CreditReturn& returned = *events_.emplace_back().mutable_returned_credit();
  returned.set_grant(credit.grant);
  returned.set_bytes(credit.bytes);
}

// ---- the wait queues of the sessions

void LinkCredit::begin_deliveries() {
  for (const std::uint64_t id : std::exchange(changed_sessions_, {})) {
    const auto found = sessions_.find(id);
    if (found != sessions_.end()) wake_claims(found->second);
  }
}

void LinkCredit::wake_claims(Session& session) {
  // A claim that has not used its turn has nothing to send, and must not delay the others.
  while (!session.woken.empty()) session.woken.begin()->second->cancel();
  std::vector<CreditClaim*> woken;
  for (const WaitQueue& queue : session.wait_queues) {
    if (queue.empty() || !queue.begin()->second->may_continue()) continue;
    std::uint64_t room = queue.begin()->second->standing_room();
    std::size_t count = 0;
    for (const auto& [ticket, claim] : queue) {
      woken.push_back(claim);
      room -= std::min(room, claim->wanted_bytes_);
      if (room == 0 || ++count == kMaxWokenClaims) break;
    }
  }
  session.is_changed = false;
  if (!woken.empty()) note_change(session);
  for (CreditClaim* const claim : woken) claim->give_turn();
  for (CreditClaim* const claim : woken) claim->owner_.wake();
}

// ---- demands

std::vector<v1::ConsumerEvent> LinkCredit::take_events() {
  for (Host* const host : std::exchange(changed_hosts_, {})) {
    host->is_changed = false;
    for (const SizeClass size_class : kSizeClasses) update_demand(*host, size_class);
  }
  return std::exchange(events_, {});
}

void LinkCredit::update_demand(Host& host, SizeClass size_class) {
  HostQueue& queue = host.wait_queues[size_class];
  if (queue.claims.empty()) queue.ticks = 0;
  const std::uint64_t bytes =
      queue.claims.empty() ? 0 : queue.claims.begin()->second->wanted_bytes_;
  if (std::exchange(queue.demanded_bytes, bytes) == bytes) return;
  v1::CreditDemand& demand = *events_.emplace_back().mutable_demand();
  demand.set_number(++last_demand_);
  demand.set_vhost(host.name);
  demand.set_size_class(size_class);
  demand.set_bytes(bytes);
  demand.set_total_bytes(queue.bytes);
  if (bytes > 0)
    demand.set_waited_ms(kTickMs * (ticks_ - queue.claims.begin()->second->waiting_since_tick_));
  queue.demand = bytes == 0 ? 0 : last_demand_;
}

void LinkCredit::on_tick() {
  ++ticks_;
  if (ticks_ % kTicksPerReport == 0) report_waits();
  std::vector<CreditClaim*> ended;
  for (const auto& [ticket, claim] : allowed_) {
    if (ticks_ > claim->allowed_at_tick_ + kGrantTicks || claim->head_has_changed())
      ended.push_back(claim);
  }
  std::erase_if(hosts_, [](const auto& entry) {
    const Host& host = entry.second;
    return host.claims == 0 && host.standing.bytes == 0 && !host.is_changed;
  });
  for (auto& [name, host] : hosts_) {
    for (HostQueue& queue : host.wait_queues) {
      if (!queue.claims.empty() && !queue.is_slow()) ++queue.ticks;
      for (const auto& [ticket, claim] : queue.claims) {
        if (claim->head_has_changed()) ended.push_back(claim);
      }
    }
  }
  // A claim that still has to wait returns to its position, because it keeps its ticket.
  for (CreditClaim* const claim : ended) {
    const bool is_waiting = claim->is_in_host_queue();
    claim->cancel();
    if (is_waiting) claim->owner_.wake();
  }
}

void LinkCredit::report_waits() {
  v1::ConsumerEvent event;
  for (const auto& [name, host] : hosts_) {
    for (const HostQueue& queue : host.wait_queues) {
      if (!queue.is_slow()) continue;
      for (const auto& [ticket, claim] : queue.claims) {
        if (ticket > last_reported_ticket_) break;
        if (claim->owner_.consumer != 0)
          event.mutable_credit_waits()->add_consumers(claim->owner_.consumer);
      }
    }
  }
  last_reported_ticket_ = last_ticket_;
  if (event.has_credit_waits()) events_.push_back(std::move(event));
}

}  // namespace segue::node
