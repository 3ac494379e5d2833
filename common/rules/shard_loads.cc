#include "common/rules/shard_loads.h"

#include <algorithm>
#include <cmath>
#include <ranges>

#include "common/base/work_units.h"

namespace segue {
namespace {

// This is about 50 single messages per second in the whole cluster.
constexpr double kMinPlannedWork = 1000;
// Below this load, a node's wake-ups and syncs cost more than its messages.
constexpr double kMinTrustedLoad = 0.25;
// The part of its load that the node with the smallest batches is assumed to spend on wake-ups. The
// lower limit reveals a slow node that never sleeps, although its cost equals that of the others.
constexpr double kMinWakeupShare = 0.3;
constexpr double kMaxWakeupShare = 0.9;
constexpr int kWakeupSteps = 30;
// A higher cost may only mean that the target has other kinds of messages.
constexpr double kMaxAssumedSlowdown = 2;

}  // namespace

ShardLoads::ShardLoads(const v1::ChangeClusterOp& operation, const std::vector<std::string>& nodes,
                       std::size_t shard_count, Span span)
    : nodes_(nodes.size()), shards_(shard_count) {
  double busy_cores = 0;
  double work = 0;
  double shard_work = 0;
  for (std::size_t number = 0; number < nodes.size(); ++number) {
    const auto found = operation.reports().find(nodes[number]);
    if (found == operation.reports().end()) continue;
    read(number, found->second.load(), span);
    const Node& node = nodes_[number];
    is_busy_ |= node.measured >= kMinTrustedLoad;
    measured_mean_ += node.measured / static_cast<double>(operation.reports().size());
    busy_cores += node.measured * node.cores;
    work += node.work;
    shard_work += node.work - kIdleWork;
  }
  has_work_ = shard_work >= kMinPlannedWork;
  // A quiet node has no measured cost to speak of, so use the cluster's average instead.
  for (Node& node : nodes_) {
    if (work > 0 && (!is_busy_ || node.cost == 0)) node.cost = busy_cores / work / node.cores;
  }
  if (is_busy_) discount_wakeups();
}

double ShardLoads::Node::net_load(double seconds) const {
  return std::max(measured - seconds * wakeups / cores, (1 - kMaxWakeupShare) * measured);
}

double ShardLoads::wakeup_seconds() const {
  const auto is_trusted = [](const Node& node) { return node.measured >= kMinTrustedLoad; };
  const auto busy = nodes_ | std::views::filter(is_trusted) | std::ranges::to<std::vector>();
  // The node with the smallest batches shows how much a wake-up can cost at most.
  const auto per_busy_second = [](const Node& node) {
    return node.wakeups / (node.measured * node.cores);
  };
  const double most = std::ranges::max(busy | std::views::transform(per_busy_second));
  if (most == 0) return 0;
  // Choose the time that best explains why the nodes' costs differ.
  const auto variance = [&](double seconds) {
    double mean = 0;
    double mean_square = 0;
    for (const Node& node : busy) {
      const double log_cost = std::log(node.net_load(seconds) * node.cores / node.work);
      mean += log_cost / static_cast<double>(busy.size());
      mean_square += log_cost * log_cost / static_cast<double>(busy.size());
    }
    return mean_square - mean * mean;
  };
  const auto choice = [&](int step) {
    return std::lerp(kMinWakeupShare, kMaxWakeupShare, static_cast<double>(step) / kWakeupSteps) /
           most;
  };
  return std::ranges::min(std::views::iota(0, kWakeupSteps + 1) | std::views::transform(choice), {},
                          variance);
}

void ShardLoads::discount_wakeups() {
  const double seconds = wakeup_seconds();
  const Node& fullest = *std::ranges::max_element(
      nodes_, {}, [&](const Node& node) { return node.net_load(seconds); });
  // Keep the load of the node that is closest to its limit, so that the thresholds still apply.
  const double scale = fullest.measured / fullest.net_load(seconds);
  for (Node& node : nodes_) {
    if (node.measured > 0) node.cost = scale * node.net_load(seconds) / node.work;
  }
}

void ShardLoads::read(std::size_t number, const v1::NodeLoad& report, Span span) {
  const bool is_steady = span == Span::kSteady;
  Node& node = nodes_[number];
  node.cost = is_steady ? report.steady_cost() : report.recent_cost();
  node.wakeups = is_steady ? report.steady_wakeups() : report.recent_wakeups();
  if (report.cpu_quota() > 0) node.cores = std::min<double>(report.cpu_quota(), 1);
  node.work = kIdleWork;
  for (const v1::NodeLoad::Shard& reported : report.shards()) {
    if (reported.shard() >= shards_.size()) continue;
    const double work = is_steady ? reported.steady_work() : reported.recent_work();
    node.work += work;
    Shard& shard = shards_[reported.shard()];
    if (reported.leads()) {
      shard.leader = number;
      shard.leader_work = work;
      shard.is_measured = !is_steady || reported.is_steady();
    } else {
      shard.follower_work = std::max(shard.follower_work, work);
    }
  }
  node.measured = node.cost * node.work;
}

bool ShardLoads::is_complete() const {
  return std::ranges::all_of(shards_, &Shard::is_measured);
}

double ShardLoads::predicted(std::size_t node, double now, double planned) const {
  constexpr double kRoundingError = 1e-9;
  const double before = std::min(measured(node), 1.0);
  if (std::abs(planned - now) < kRoundingError) return before;
  // In a quiet cluster, the measured load is mostly overhead, which no move takes along.
  if (!is_busy_ || planned >= 1) return std::clamp(planned, 0.0, 1.0);
  // More work first displaces the wake-ups, so the measured load grows more slowly.
  return planned < now ? before * planned / now
                       : std::lerp(before, 1.0, (planned - now) / (1 - now));
}

double ShardLoads::idle(std::size_t node) const {
  return kIdleWork * nodes_[node].cost;
}

double ShardLoads::cost_after_move(const Shard& shard, const Node& target) const {
  // Never assume that a shard gets cheaper, except by a quota. An expensive queue makes its node
  // look slow, and would otherwise be passed from node to node for ever.
  const Node& source = nodes_[shard.leader];
  const double cost = source.cost * source.cores / target.cores;
  if (!is_busy_ || source.measured == 0) return cost;
  // An idler node has smaller batches, which explains a part of its higher cost.
  const double own = target.cost * std::sqrt(std::min(1.0, target.measured / source.measured));
  return std::clamp(own, cost, kMaxAssumedSlowdown * cost);
}

double ShardLoads::as_leader(std::size_t shard, std::size_t node) const {
  return shards_[shard].leader_work * cost_after_move(shards_[shard], nodes_[node]);
}

double ShardLoads::as_follower(std::size_t shard, std::size_t node, bool has_copy) const {
  const Shard& measured = shards_[shard];
  return measured.follower_work *
         (has_copy ? nodes_[node].cost : cost_after_move(measured, nodes_[node]));
}

}  // namespace segue
