#include "cli/admin/client_plan.h"

#include <algorithm>
#include <functional>
#include <limits>
#include <map>
#include <string>
#include <utility>

namespace segue::cli {

namespace {

// A client with fewer messages per second is idle.
constexpr double kBusyClientRate = 1;
// A router is overloaded above both this many messages per second and this multiple of the mean.
constexpr double kBusyRouterRate = 100;
constexpr double kOverloadFactor = 1.25;
// Reconnects must lower a router's messages by this share, and leave their target as far below it.
constexpr double kMinRelief = 0.1;

struct RouterLoad {
  std::uint32_t sessions = 0;
  std::uint32_t movable_sessions = 0;
  double rate = 0;
  double movable_rate = 0;
  /// The movable sessions that have not been chosen yet.
  std::vector<const v1::SessionDescription*> candidates;
};

class ClientPlanner {
 public:
  explicit ClientPlanner(const v1::ClusterStatusOk& cluster) {
    std::uint64_t sessions = 0;
    for (const v1::RouterDescription& router : cluster.routers()) {
      // The statistics of a router that has not answered have no process id.
      if (router.down() || router.pid() == 0) continue;
      RouterLoad& load = routers_[router.id()];
      load.sessions = router.sessions();
      // Leave out the session of this command.
      load.movable_sessions = router.movable_sessions();
      if (router.self() && load.movable_sessions > 0) --load.movable_sessions;
      load.rate = router.message_rate();
      load.movable_rate = router.movable_message_rate();
      sessions += load.sessions;
      mean_rate_ += load.rate;
    }
    const std::size_t count = std::max<std::size_t>(1, routers_.size());
    mean_sessions_ = static_cast<std::uint32_t>((sessions + count - 1) / count);
    mean_rate_ /= static_cast<double>(count);
    max_rate_ = std::max(kBusyRouterRate, kOverloadFactor * mean_rate_);
  }

  bool has_crowded_router() const {
    return std::ranges::any_of(routers_, [this](const auto& entry) {
      return has_too_many_messages(entry.second) || has_too_many_sessions(entry.second);
    });
  }

  std::vector<std::uint64_t> plan(const std::vector<v1::SessionDescription>& sessions) && {
    for (const v1::SessionDescription& session : sessions) {
      const auto router = routers_.find(session.router());
      if (session.movable() && router != routers_.end())
        router->second.candidates.push_back(&session);
    }
    for (auto& [id, router] : routers_) {
      if (has_too_many_messages(router)) spread_messages(router);
    }
    spread_sessions();
    return std::move(chosen_);
  }

 private:
  bool has_too_many_messages(const RouterLoad& router) const {
    return router.rate > max_rate_ && router.movable_rate >= kMinRelief * router.rate;
  }

  bool has_too_many_sessions(const RouterLoad& router) const {
    // Moving a few clients is not worth their reconnects.
    return router.movable_sessions > 0 &&
           router.sessions > mean_sessions_ + std::max(2U, mean_sessions_ / 8);
  }

  /// Chooses busy clients of `source`, assuming that each goes to the router with the fewest
  /// messages. Chooses none unless that relieves `source` noticeably.
  void spread_messages(RouterLoad& source) {
    const double before = source.rate;
    // Try the busiest first, so that few must reconnect. A client with most of the messages comes
    // last, because it would overload any other router that it happens to reach.
    std::ranges::stable_sort(source.candidates, std::greater(), [&](const auto* session) {
      return std::pair(session->message_rate() <= before / 2, session->message_rate());
    });
    std::map<RouterLoad*, double> rates;
    for (auto& [id, router] : routers_) rates[&router] = router.rate;
    std::vector<std::pair<const v1::SessionDescription*, RouterLoad*>> moves;
    std::vector<const v1::SessionDescription*> staying;
    for (const v1::SessionDescription* session : source.candidates) {
      auto& [target, target_rate] =
          *std::ranges::min_element(rates, {}, [](const auto& entry) { return entry.second; });
      const double rate = session->message_rate();
      if (rate < kBusyClientRate || rates[&source] <= mean_rate_ ||
          target_rate + rate > (1 - kMinRelief) * rates[&source]) {
        staying.push_back(session);
        continue;
      }
      target_rate += rate;
      rates[&source] -= rate;
      moves.emplace_back(session, target);
    }
    if (rates[&source] > (1 - kMinRelief) * before) return;
    source.candidates = std::move(staying);
    for (const auto& [session, target] : moves) {
      choose(*session, source);
      ++target->sessions;
      target->rate += session->message_rate();
    }
  }

  /// Chooses the least busy clients of the routers with too many sessions.
  void spread_sessions() {
    // Each client picks its next router. Move only as much traffic as the busiest possible target
    // can take, because all moved clients may pick that one.
    double room = std::numeric_limits<double>::max();
    for (const auto& [id, router] : routers_) {
      if (router.sessions < mean_sessions_)
        room = std::min(room, ((1 - kMinRelief) * max_rate_) - router.rate);
    }
    for (auto& [id, source] : routers_) {
      if (!has_too_many_sessions(source)) continue;
      std::ranges::stable_sort(source.candidates, {}, &v1::SessionDescription::message_rate);
      for (const v1::SessionDescription* session : source.candidates) {
        const double rate = session->message_rate();
        if (source.sessions <= mean_sessions_ || (rate >= kBusyClientRate && rate > room)) break;
        room -= rate;
        choose(*session, source);
      }
    }
  }

  void choose(const v1::SessionDescription& session, RouterLoad& source) {
    chosen_.push_back(session.id());
    // The sessions were listed after the statistics, so there may be more of them.
    if (source.sessions > 0) --source.sessions;
    source.rate -= session.message_rate();
  }

  std::map<std::string, RouterLoad> routers_;
  std::uint32_t mean_sessions_ = 0;
  double mean_rate_ = 0;
  double max_rate_ = 0;
  std::vector<std::uint64_t> chosen_;
};

}  // namespace

bool has_crowded_router(const v1::ClusterStatusOk& cluster) {
  return ClientPlanner(cluster).has_crowded_router();
}

std::vector<std::uint64_t> clients_to_move(const v1::ClusterStatusOk& cluster,
                                           const std::vector<v1::SessionDescription>& sessions) {
  return ClientPlanner(cluster).plan(sessions);
}

}  // namespace segue::cli
