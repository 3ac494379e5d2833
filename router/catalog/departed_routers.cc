#include "router/catalog/departed_routers.h"

#include <algorithm>
#include <chrono>
#include <utility>
#include <vector>

#include "common/catalog/membership.h"

namespace segue::router {

namespace {

constexpr Duration kMinDepartureGrace = std::chrono::seconds(5);
constexpr Duration kDepartureCheckInterval = std::chrono::milliseconds(250);

}  // namespace

DepartedRouters::DepartedRouters(std::string self, const TimeoutsConfig& timeouts,
                                 const CatalogView& catalog, NodeTable& nodes,
                                 CatalogRequests& leader, const LoopTime& time, Logger& log)
    : self_(std::move(self)),
      grace_(std::max<Duration>(kMinDepartureGrace,
                                timeouts.reconnect_max + 2 * timeouts.link_heartbeat)),
      catalog_(catalog),
      nodes_(nodes),
      leader_(leader),
      time_(time),
      log_(log) {}

void DepartedRouters::on_node_up(const Node& node) {
  node_up_at_ = time_.now;
  on_node_state(node);
}

void DepartedRouters::on_node_state(const Node& node) {
  state_at_[node.id] = time_.now;
  for (const std::string& router : node.state.routers()) seen_at_[router] = time_.now;
  linked_.insert(node.state.routers().begin(), node.state.routers().end());
  disappearances_ += std::erase_if(
      linked_, [this](const std::string& router) { return !nodes_.any_reaches_router(router); });
}

void DepartedRouters::on_tick() {
  if (time_.now < next_check_ || !catalog_.complete()) return;
  next_check_ = time_.now + kDepartureCheckInterval;
  const auto& known = catalog_.state().routers().endpoints();
  std::erase_if(seen_at_, [&](const auto& seen) { return !known.contains(seen.first); });
  for (const auto& [router, endpoint] : EndpointMap(known.begin(), known.end())) {
    const std::optional<v1::RouterGoneOp> gone = router != self_ ? judge(router) : std::nullopt;
    if (!gone || !needs_cleanup(*gone)) continue;
    v1::CatalogOperation operation;
    *operation.mutable_router_gone() = *gone;
    next_check_ = TimePoint::max();
    return leader_.send(std::move(operation), [this, gone](v1::CatalogOutcome& outcome) {
      next_check_ = time_.now + kDepartureCheckInterval;
      if (outcome.has_error()) return;
      log_.info(gone->has_incarnation() ? "router_died" : "router_left",
                {{"router", gone->router()}});
    });
  }
}

std::vector<std::string> DepartedRouters::out_of_reach() const {
  std::vector<std::string> routers;
  for (const auto& [router, endpoint] : catalog_.state().routers().endpoints()) {
    if (router != self_ && !nodes_.any_reaches_router(router) && !judge(router))
      routers.push_back(router);
  }
  return routers;
}

std::optional<v1::RouterGoneOp> DepartedRouters::judge(const std::string& router) const {
  if (nodes_.any_reaches_router(router)) return std::nullopt;
  std::vector<std::pair<TimePoint, const v1::LostRouter*>> reports;
  for (const auto& [id, node] : nodes_.all()) {
    const v1::LostRouter* lost = node->find_lost_router(router);
    if (lost == nullptr) continue;
    const TimePoint at = state_at_.at(id) - std::chrono::milliseconds(lost->ago_ms());
    // A link says nothing about the process if the router was seen long after the link had ended.
    const auto seen = seen_at_.find(router);
    if (seen == seen_at_.end() || at + grace_ > seen->second) reports.emplace_back(at, lost);
  }
  if (reports.empty()) return std::nullopt;
  const auto [ended_at, last] =
      *std::ranges::max_element(reports, {}, [](const auto& report) { return report.first; });
  const std::uint64_t incarnation = last->incarnation();
  const auto any_reports = [&](v1::LostRouter::Ending ending) {
    return std::ranges::any_of(reports, [&](const auto& report) {
      return report.second->incarnation() == incarnation && report.second->ending() == ending;
    });
  };

  v1::RouterGoneOp gone;
  gone.set_router(router);
  if (any_reports(v1::LostRouter::ENDING_LEFT)) return gone;
  // A node that has just started has no report, and the router may be about to connect to it.
  if (any_reports(v1::LostRouter::ENDING_INTERRUPTED) ||
      time_.now < std::max(ended_at, node_up_at_) + grace_) {
    return std::nullopt;
  }
  gone.set_incarnation(incarnation);
  return gone;
}

bool DepartedRouters::needs_cleanup(const v1::RouterGoneOp& gone) const {
  // A router that has left is removed from the catalog. A dead one loses only its exclusive queues.
  return !gone.has_incarnation() ||
         std::ranges::any_of(catalog_.state().queues_owned_by(gone.router()),
                             [&](const auto* queue) {
                               return queue->owner().router_incarnation() == gone.incarnation();
                             });
}

}  // namespace segue::router
