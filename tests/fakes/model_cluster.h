#pragma once

#include <fmt/format.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <chrono>
#include <cmath>
#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "common/base/work_units.h"
#include "common/catalog/replica_sets.h"
#include "common/rules/placement_rules.h"
#include "tests/fakes/text_proto.h"

namespace segue {

/// The changes that `segue rebalance` and `segue cluster apply` request.
inline constexpr const char* kRebalance = "rebalance: true";
inline constexpr const char* kApply = "rebalance: true keeps_placement: true";
/// The targets of moves, by shard.
using Moves = std::map<std::uint32_t, std::string>;

/// A catalog and an arithmetic model of its nodes' loads and disks, for tests of the planner.
class ModelCluster {
 public:
  static constexpr std::chrono::milliseconds kPeriod = std::chrono::minutes(5);
  /// A follower's work, relative to its leader's.
  static constexpr double kFollowerShare = 0.5;
  /// The work per second that saturates an ordinary node.
  static constexpr double kFullWork = 1e6;

  struct Node {
    /// Multiplies the load, as a slow CPU does. The node does not report this.
    double slowness = 1;
    /// Divides the load, unless it is 0.
    double cpu_quota = 0;
    std::uint64_t disk_bytes = std::uint64_t{1} << 40;
    std::string zone = {};
    bool is_up = true;
    bool is_steady = true;
    bool backs_up = false;
  };
  struct Shard {
    /// The leader's work, as a share of kFullWork.
    double work = 0;
    std::uint64_t bytes = 0;
    /// The load of this shard's work, relative to that of other work. No node can measure this.
    double weight = 1;
  };
  struct Copy {
    std::uint32_t shard = 0;
    bool leads = false;
    double work = 0;  // per second
  };
  struct Usage {
    /// The load that the node would have if it could exceed 1.
    double demand = 0;
    std::uint64_t bytes = 0;
    std::vector<Copy> copies = {};
    double wakeups = 0;

    double load() const { return std::min(demand, 1.0); }
  };

  /// Creates the nodes n1, n2 and so on, which get the shards in turn. A `factor` of 0 means a
  /// cluster without replication.
  ModelCluster(std::uint32_t node_count, std::uint32_t shard_count, std::uint32_t factor = 0)
      : shards(shard_count), factor_(factor) {
    apply(fmt::format("cluster_created {{shard_count: {}}}", shard_count));
    for (std::uint32_t node = 0; node < node_count; ++node) {
      nodes[name(node)];
      apply(fmt::format("node_set {{id: '{0}' endpoint: 'ipc://{0}' catalog_term: {1:d}}}",
                        name(node), node == 0));
    }
    for (std::uint32_t shard = 0; shard < shard_count; ++shard) {
      std::vector<std::string> holders = {name(shard % node_count)};
      // Each pass over the nodes uses other followers.
      for (std::uint32_t i = 0; i + 1 < factor; ++i)
        holders.push_back(
            name((shard + 1 + (shard / node_count + i) % (node_count - 1)) % node_count));
      place(shard, holders);
    }
  }

  static std::string name(std::uint64_t index) { return fmt::format("n{}", index + 1); }
  const CatalogState& state() const { return state_; }
  const v1::ShardPlacement& record(std::uint32_t shard) const { return state_.placements()[shard]; }
  std::int64_t count_on(const std::string& node) const {
    return std::ranges::count(state_.placements(), node, home_node);
  }
  /// Returns the shard's leader, and then the other nodes with a copy.
  std::vector<std::string> holders(std::uint32_t shard) const {
    std::vector<std::string> result = {record(shard).node()};
    for (const v1::ReplicaSet::Replica& replica : record(shard).replica_set().replicas()) {
      if (replica.node() != result.front()) result.push_back(replica.node());
    }
    return result;
  }

  /// Gives the shards of which `node` is the home this much work each.
  void set_work_on(const std::string& node, double work) {
    for (const v1::ShardPlacement& placed : state_.placements()) {
      if (home_node(placed) == node) shards[placed.shard()].work = work;
    }
  }
  void edit(std::uint32_t shard, const std::function<void(v1::ShardPlacement&)>& change) {
    v1::CatalogChange step;
    change(*step.mutable_shard_assigned() = record(shard));
    apply(step);
  }
  /// Puts the shard's copies on `holders`, the first of which leads.
  void place(std::uint32_t shard, const std::vector<std::string>& holders) {
    edit(shard, [&](v1::ShardPlacement& placed) {
      placed.set_shard(shard);
      placed.set_node(holders.front());
      if (factor_ == 0) return;
      placed.set_mode(v1::ShardPlacement::MODE_REPLICATED);
      placed.set_home(holders.front());
      v1::ReplicaSet& set = *placed.mutable_replica_set();
      set.set_version(set.version() + 1);
      set.set_leader(holders.front());
      set.set_factor(factor_);
      set.set_min_in_sync(std::min(factor_, 2U));
      set.clear_replicas();
      for (const std::string& node : holders) {
        v1::ReplicaSet::Replica& replica = *set.add_replicas();
        replica.set_node(node);
        replica.set_in_sync(true);
      }
    });
  }

  /// Returns the true state of each node.
  std::map<std::string, Usage> usage() const {
    std::map<std::string, Usage> result;
    for (const auto& [id, node] : nodes) result[id];
    for (std::uint32_t shard = 0; shard < shards.size(); ++shard) {
      for (const std::string& id : holders(shard)) {
        const bool leads = id == record(shard).node();
        const double work = shards[shard].work * (leads ? 1 : kFollowerShare);
        Usage& used = result[id];
        used.demand += work * shards[shard].weight;
        used.bytes += shards[shard].bytes;
        used.copies.push_back({shard, leads, work * kFullWork});
      }
    }
    for (auto& [id, used] : result) {
      const Node& node = nodes.at(id);
      const double speed = (node.cpu_quota > 0 ? node.cpu_quota : 1) / node.slowness;
      const double linear = (used.demand + kIdleWork / kFullWork) / speed;
      used.demand = std::pow(linear, load_exponent);
      // All load beyond the work itself comes from wake-ups, which take 0.1 ms on a normal machine.
      used.wakeups = std::max(used.load() - linear, 0.0) * speed * 10'000;
      // A saturated node does only a part of the work that its clients want.
      for (Copy& copy : used.copies) copy.work /= std::max(linear, 1.0);
    }
    return result;
  }
  double peak_demand() const {
    double peak = 0;
    for (const auto& [id, used] : usage()) peak = std::max(peak, used.demand);
    return peak;
  }

  /// Returns an operation with the time and the running nodes' reports.
  v1::ChangeClusterOp reported() const {
    v1::ChangeClusterOp operation;
    operation.set_now_ms(now.count());
    operation.set_period_ms(kPeriod.count());
    for (const auto& [id, used] : usage()) {
      if (nodes.at(id).is_up) (*operation.mutable_reports())[id] = report(id, used);
    }
    return operation;
  }
  /// Decides and commits a ClusterChange, which is given in protobuf's text format.
  Result<v1::ClusterChangeOk> change(const std::string& text) {
    v1::ChangeClusterOp operation = reported();
    *operation.mutable_change() = text_proto<v1::ClusterChange>(text);
    return decide(operation);
  }
  /// Makes a change that must succeed, and finishes its moves. Returns their targets, by shard.
  Moves carry_out(const std::string& text) {
    const Result<v1::ClusterChangeOk> plan = change(text);
    EXPECT_TRUE(plan.is_ok()) << text << ": " << plan.status().message();
    if (!plan) return {};
    finish_moves();
    Moves moves;
    for (const v1::PlannedMove& move : plan->moves()) moves[move.shard()] = move.target();
    return moves;
  }
  /// Runs a round of automatic balancing. Returns the shard whose move it has queued, if any.
  std::optional<std::uint32_t> round() {
    const std::optional<std::uint32_t> before = automatic_move();
    v1::ChangeClusterOp operation = reported();
    operation.set_is_automatic(true);
    operation.set_disturbance(disturbance);
    SEGUE_CHECK(decide(operation).status().is_ok());
    return automatic_move() == before ? std::nullopt : automatic_move();
  }
  /// Runs rounds for `periods` periods, and finishes each move. Returns the number of moves.
  int run_rounds(int periods) {
    int moves = 0;
    for (int i = 0; i < 10 * periods; ++i) {
      now += kPeriod / 10;
      moves += round() ? 1 : 0;
      finish_moves();
    }
    return moves;
  }
  std::optional<std::uint32_t> automatic_move() const {
    const auto found = std::ranges::find_if(state_.placements(), has_automatic_move);
    if (found == state_.placements().end()) return std::nullopt;
    return found->shard();
  }
  /// Carries out all queued moves, and takes the replicas away from draining nodes.
  void finish_moves() {
    for (std::uint32_t shard = 0; shard < shards.size(); ++shard) {
      if (!record(shard).has_move() && std::ranges::all_of(holders(shard), is_active())) continue;
      place(shard, holders_after_move(shard));
      if (record(shard).has_move()) edit(shard, finish_move);
    }
  }

  std::map<std::string, Node> nodes;
  std::vector<Shard> shards;
  RefusingNodes refusing;
  /// Below 1, a busier node does its work more cheaply, as larger batches make it.
  double load_exponent = 1;
  std::chrono::milliseconds now = std::chrono::years(50);
  /// The router's objection to automatic moves.
  std::string disturbance;
  /// Returns a node's measurements. By default, they are exact and have lasted.
  std::function<v1::NodeLoad(const std::string&, const Usage&)> measure;

 private:
  void apply(const v1::CatalogChange& step) {
    v1::CatalogEntry entry;
    entry.set_index(state_.index().value + 1);
    *entry.add_changes() = step;
    state_.apply(entry);
  }
  void apply(const std::string& text) { apply(text_proto<v1::CatalogChange>(text)); }

  std::function<bool(const std::string&)> is_active() const {
    return [this](const std::string& id) {
      const v1::NodeMember* member = state_.find_member(id);
      return member != nullptr && member->state() == v1::NodeMember::STATE_ACTIVE;
    };
  }

  std::vector<std::string> holders_after_move(std::uint32_t shard) const {
    const v1::ShardMove& move = record(shard).move();
    std::vector<std::string> wanted = {record(shard).has_move() ? move.target()
                                                                : record(shard).node()};
    const auto add = [&](const std::string& id) {
      if (wanted.size() < factor_ && is_active()(id) && !std::ranges::contains(wanted, id))
        wanted.push_back(id);
    };
    std::ranges::for_each(move.replicas(), add);
    // Without stated replicas, the real layout decides. This one keeps the followers if it can.
    const std::vector<std::string> current = holders(shard);
    std::for_each(current.rbegin(), current.rend(), add);
    for (std::size_t i = 0; i < nodes.size(); ++i) add(name((shard + i) % nodes.size()));
    return wanted;
  }

  static v1::NodeLoad exact_load(const Node& node, const Usage& used) {
    v1::NodeLoad load;
    double work = kIdleWork;
    for (const Copy& copy : used.copies) {
      v1::NodeLoad::Shard& shard = *load.add_shards();
      shard.set_shard(copy.shard);
      shard.set_leads(copy.leads);
      shard.set_recent_work(static_cast<float>(copy.work));
      shard.set_steady_work(shard.recent_work());
      shard.set_is_steady(node.is_steady);
      work += copy.work;
    }
    load.set_recent_cost(static_cast<float>(used.load() / work));
    load.set_steady_cost(load.recent_cost());
    load.set_recent_wakeups(static_cast<float>(used.wakeups));
    load.set_steady_wakeups(load.recent_wakeups());
    load.set_lasting_load(static_cast<float>(used.load()));
    load.set_is_steady(node.is_steady);
    load.set_cpu_quota(static_cast<float>(node.cpu_quota));
    return load;
  }

  v1::ShardReports report(const std::string& id, const Usage& used) const {
    const Node& node = nodes.at(id);
    v1::ShardReports reports;
    reports.set_available_bytes(node.disk_bytes - std::min(node.disk_bytes, used.bytes));
    reports.set_zone(node.zone);
    reports.set_backs_up(node.backs_up);
    *reports.mutable_load() = measure ? measure(id, used) : exact_load(node, used);
    for (const Copy& copy : used.copies) {
      if (!copy.leads) continue;
      v1::ShardReport& led = *reports.add_shards();
      led.set_shard(copy.shard);
      led.set_serving(true);
      led.set_bytes(shards[copy.shard].bytes);
    }
    return reports;
  }

  Result<v1::ClusterChangeOk> decide(const v1::ChangeClusterOp& operation) {
    CatalogDecision decision;
    SEGUE_RETURN_IF_ERROR(decide_change_cluster(state_, operation, refusing, decision));
    for (const v1::CatalogChange& step : decision.changes) apply(step);
    for (const auto& [id, member] : state_.members()) nodes[id];
    shards.resize(state_.shard_count());
    return std::move(decision.plan);
  }

  const std::uint32_t factor_;
  CatalogState state_;
};

}  // namespace segue
