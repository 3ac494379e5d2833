#include "router/flow/overload_policy.h"

#include <algorithm>
#include <bit>
#include <functional>
#include <map>
#include <tuple>
#include <utility>

namespace segue::router {

namespace {

/// The sessions that are still open, and the closures so far.
class OverloadPlan {
 public:
  using Sessions = std::vector<const SessionLoad*>;
  using Weight = std::function<std::uint64_t(const SessionLoad&)>;

  explicit OverloadPlan(std::span<const SessionLoad> sessions)
      : sessions_(sessions), is_closed_(sessions.size()) {}

  /// Returns the sessions that are still open, and for which `selects` returns true.
  template <typename Selects>
  Sessions open_sessions(const Selects& selects) const {
    Sessions found;
    for (std::size_t i = 0; i < sessions_.size(); ++i) {
      if (!is_closed_[i] && selects(sessions_[i])) found.push_back(&sessions_[i]);
    }
    return found;
  }
  void close(const SessionLoad& session, Closure::Reason reason) {
    is_closed_[static_cast<std::size_t>(&session - sessions_.data())] = true;
    closures_.push_back({&session, reason});
  }
  /// Closes `candidates` until their weights add up to `excess`. Each time, it takes the last
  /// candidate of the virtual host whose candidates weigh the most.
  void close_until(std::uint64_t excess, const Sessions& candidates, const Weight& weight_of,
                   Closure::Reason reason);
  const std::vector<Closure>& closures() const { return closures_; }

 private:
  const std::span<const SessionLoad> sessions_;
  std::vector<bool> is_closed_;
  std::vector<Closure> closures_;
};

void OverloadPlan::close_until(std::uint64_t excess, const Sessions& candidates,
                               const Weight& weight_of, Closure::Reason reason) {
  struct Host {
    std::uint64_t weight = 0;
    Sessions sessions;
  };
  if (excess == 0) return;
  std::map<std::string_view, Host> hosts;
  for (const SessionLoad* const session : candidates) {
    hosts[session->vhost].weight += weight_of(*session);
    hosts[session->vhost].sessions.push_back(session);
  }
  while (excess > 0 && !hosts.empty()) {
    const auto largest =
        std::ranges::max_element(hosts, {}, [](const auto& entry) { return entry.second.weight; });
    Host& host = largest->second;
    const std::uint64_t weight = weight_of(*host.sessions.back());
    close(*host.sessions.back(), reason);
    excess -= std::min(excess, weight);
    host.weight -= weight;
    host.sessions.pop_back();
    if (host.sessions.empty()) hosts.erase(largest);
  }
}

std::uint64_t one_session(const SessionLoad&) {
  return 1;
}

std::uint64_t all_bytes_of(const SessionLoad& session) {
  return session.own_bytes + session.shared_bytes;
}

bool is_blocked_session(const SessionLoad& session) {
  return session.blocked_since.has_value();
}

/// Closes the blocked connections that keep messages from other consumers, which could free the
/// space, and those whose client has gone unless they are held.
void close_stuck_publishers(OverloadPlan& plan, const OverloadLimits& limits) {
  const TimePoint too_early = limits.now - limits.block_timeout;
  for (const SessionLoad* const session : plan.open_sessions(is_blocked_session)) {
    if (*session->blocked_since > too_early) continue;
    const Blockage& blockage = session->blockage;
    const bool is_stuck = blockage.stuck_since <= too_early;
    if (is_stuck && !blockage.has_failed) {
      plan.close(*session, Closure::Reason::kCannotSettle);
    } else if (is_stuck ||
               (blockage.is_abandoned && session->client != SessionLoad::Client::kLeftAndHeld)) {
      plan.close(*session, Closure::Reason::kAbandoned);
    }
  }
}

void close_stalled_sessions(OverloadPlan& plan) {
  const auto holders = plan.open_sessions([](const auto& one) { return one.awaited_bytes > 0; });
  std::uint64_t total = 0;
  for (const SessionLoad* const session : holders) total += session->awaited_bytes;
  for (const SessionLoad* const session : holders) {
    // Closing a session with far less than the average would not end anyone's wait.
    if (session->has_stopped_reading && session->awaited_bytes >= total / holders.size() / 2)
      plan.close(*session, Closure::Reason::kStoppedReading);
  }
  for (const SessionLoad* const session :
       plan.open_sessions(std::mem_fn(&SessionLoad::has_stalled_upload)))
    plan.close(*session, Closure::Reason::kStalledUpload);
}

/// Closes the newest of `sessions` until their weights add up to at most `limit`. Those whose
/// client has left are first.
void limit_waiting_sessions(OverloadPlan& plan, OverloadPlan::Sessions sessions,
                            std::uint64_t limit, const OverloadPlan::Weight& weight_of,
                            Closure::Reason reason) {
  std::uint64_t total = 0;
  for (const SessionLoad* const session : sessions) total += weight_of(*session);
  if (total <= limit) return;
  // Spare the sessions whose messages are still in their sockets, because they hold little.
  const std::uint64_t least = total / sessions.size() / 2;
  std::erase_if(sessions, [&](const SessionLoad* one) { return weight_of(*one) < least; });
  std::ranges::sort(sessions, {}, [](const SessionLoad* one) {
    return std::tuple(one->client, one->blocked_since.value_or(TimePoint::max()), one->id);
  });
  plan.close_until(total - limit, sessions, weight_of, reason);
}

void limit_blocked_sessions(OverloadPlan& plan, const OverloadLimits& limits) {
  using enum SessionLoad::Client;
  const auto is_in_budget = [](const SessionLoad& one) {
    return is_blocked_session(one) && one.client != kLeftAndHeld;
  };
  const auto is_connected = [](const SessionLoad& one) {
    return is_blocked_session(one) && one.client == kConnected;
  };
  const auto has_left = [](const SessionLoad& one) { return one.client == kLeft; };
  limit_waiting_sessions(plan, plan.open_sessions(is_in_budget), limits.blocked_bytes,
                         &SessionLoad::own_bytes, Closure::Reason::kTooManyBlocked);
  limit_waiting_sessions(plan, plan.open_sessions(is_connected), limits.blocked_sessions,
                         one_session, Closure::Reason::kTooManyBlocked);
  limit_waiting_sessions(plan, plan.open_sessions(has_left), limits.blocked_sessions, one_session,
                         Closure::Reason::kAbandoned);
}

void close_newest_lightweight(OverloadPlan& plan, std::uint64_t count) {
  if (count == 0) return;
  OverloadPlan::Sessions devices = plan.open_sessions(std::mem_fn(&SessionLoad::is_lightweight));
  std::ranges::sort(devices, {}, &SessionLoad::id);
  plan.close_until(count, devices, one_session, Closure::Reason::kTooManySessions);
}

/// If other sessions share the bodies of those that it closes, the next review finds the excess
/// again.
void close_largest_sessions(OverloadPlan& plan, std::uint64_t excess) {
  for (const Closure& closure : plan.closures())
    excess -= std::min(excess, all_bytes_of(*closure.session));
  if (excess == 0) return;
  OverloadPlan::Sessions holders =
      plan.open_sessions([](const auto& one) { return all_bytes_of(one) > 0; });
  // Among sessions whose sizes are within about 3 %, close the newest. Clients that reconnect then
  // cannot displace the transfers that are about to finish.
  std::ranges::sort(holders, {}, [](const SessionLoad* one) {
    const std::uint64_t bytes = all_bytes_of(*one);
    const std::uint64_t step = std::max<std::uint64_t>(1, std::bit_floor(bytes) / 32);
    return std::pair(bytes - bytes % step, one->id);
  });
  plan.close_until(excess, holders, all_bytes_of, Closure::Reason::kUsesTheMost);
}

}  // namespace

std::vector<Closure> choose_sessions_to_close(std::span<const SessionLoad> sessions,
                                              const OverloadLimits& limits) {
  OverloadPlan plan(sessions);
  close_stuck_publishers(plan, limits);
  close_stalled_sessions(plan);
  limit_blocked_sessions(plan, limits);
  close_newest_lightweight(plan, limits.excess_sessions);
  close_largest_sessions(plan, limits.excess_bytes);
  return plan.closures();
}

}  // namespace segue::router
