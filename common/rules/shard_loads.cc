#include "common/rules/shard_loads.h"

#include <algorithm>
#include <cmath>

#include "common/base/work_units.h"

namespace segue {
namespace {

// This is about 50 single messages per second in the whole cluster.
constexpr double kMinPlannedWork = 1000;
// Below this load, a node's wake-ups and syncs cost more than its messages.
constexpr double kMinTrustedLoad = 0.25;
constexpr double kSaturatedLoad = 0.85;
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
  if (is_busy_) discount_small_batches();
}

void ShardLoads::discount_small_batches() {
  const Node busiest = std::ranges::max(nodes_, {}, &Node::measured);
  if (busiest.measured < kSaturatedLoad) return;
  // A node with half of the work can be 75 % busy, because it spends its spare time on smaller
  // batches. So price its work like the busiest node's. It may also be a slower machine, so limit
  // the discount, and give none to a node that is just as busy.
  for (Node& node : nodes_) {
    const double common_cost = busiest.cost * busiest.cores / node.cores;
    if (node.measured > 0)
      node.cost =
          std::clamp(common_cost, node.cost * (node.measured / busiest.measured), node.cost);
  }
}

void ShardLoads::read(std::size_t number, const v1::NodeLoad& report, Span span) {
  const bool is_steady = span == Span::kSteady;
  Node& node = nodes_[number];
  node.cost = is_steady ? report.steady_cost() : report.recent_cost();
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

double ShardLoads::idle(std::size_t node) const {
  return kIdleWork * nodes_[node].cost;
}

double ShardLoads::cost_after_move(const Shard& shard, const Node& target) const {
  // Never assume that a shard gets cheaper, except by a quota. An expensive queue makes its node
  // look slow, and would otherwise be passed from node to node for ever.
  const Node& source = nodes_[shard.leader];
  const double cost = source.cost * source.cores / target.cores;
  if (!is_busy_ || source.measured == 0 || target.measured == 0 || &source == &target) return cost;
  // An idler node has smaller batches, which explains a part of its higher cost.
  const double own =
      target.measured / target.work * std::sqrt(std::min(1.0, target.measured / source.measured));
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
