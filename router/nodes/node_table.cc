#include "router/nodes/node_table.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstdlib>

namespace segue::router {

namespace {

constexpr std::int64_t kToleratedSkewMs = 2000;
// Warn of skew only after this many reports in a row. A single one may just be old, because the
// link or this process has stalled.
constexpr std::uint64_t kReportsToProveSkew = 8;

/// Discards the frames for a removed node, to which routes and requests may still point.
class ClosedChannel final : public NodeChannel {
 public:
  void send(v1::PeerFrame /*frame*/, const std::vector<SharedBytes>& /*bodies*/) override {}
  void reset(const Status& /*reason*/) override {}
};

}  // namespace

bool Node::measure_clock_skew(std::int64_t wall_ms) {
  if (state.wall_ms() <= 0 || channel->congested()) return false;
  const std::int64_t skew = state.wall_ms() - wall_ms;
  skewed_reports = std::abs(skew) > kToleratedSkewMs ? skewed_reports + 1 : 0;
  clock_skew_ms = skewed_reports >= kReportsToProveSkew ? skew : 0;
  return skewed_reports == kReportsToProveSkew;
}

std::string Node::unreachable() const {
  return fmt::format("node {} is not reachable: {}", id, down_reason);
}

const v1::LostRouter* Node::find_lost_router(const std::string& router) const {
  for (const v1::LostRouter& lost : state.lost_routers()) {
    if (up && lost.id() == router) return &lost;
  }
  return nullptr;
}

Node& NodeTable::add(std::string id, std::string endpoint, NodeChannel& channel) {
  auto earlier = removed_.extract(id);
  auto node = earlier ? std::move(earlier.mapped()) : std::make_unique<Node>();
  node->down_reason = "not connected yet";
  node->id = id;
  node->endpoint = std::move(endpoint);
  node->channel = &channel;
  return *(nodes_[std::move(id)] = std::move(node));
}

void NodeTable::remove(const std::string& id) {
  static ClosedChannel closed;
  nodes_.at(id)->channel = &closed;
  removed_.insert(nodes_.extract(id));
}

Node* NodeTable::find(std::string_view id) {
  const auto found = nodes_.find(id);
  return found == nodes_.end() ? nullptr : found->second.get();
}

bool NodeTable::any_reaches_router(const std::string& router) const {
  return std::ranges::any_of(nodes_, [&](const auto& node) {
    return node.second->up && std::ranges::count(node.second->state.routers(), router) > 0;
  });
}

bool NodeTable::any_congested() const {
  return std::any_of(nodes_.begin(), nodes_.end(),
                     [](const auto& node) { return node.second->channel->congested(); });
}

void NodeTable::flush(const CatalogState& catalog, TimePoint now) {
  for (const auto& [id, node] : nodes_) {
    if (node->up && node->outbox.release_due(now)) node->outbox.flush(*node->channel, catalog);
  }
}

TimePoint NodeTable::next_timer() const {
  TimePoint next = TimePoint::max();
  for (const auto& [id, node] : nodes_) {
    if (node->up) next = std::min(next, node->outbox.next_timer());
  }
  return next;
}

}  // namespace segue::router
