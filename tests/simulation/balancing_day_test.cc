// Feeds hours of modelled load through the real LoadMeter and planner, without any servers.

#include <fmt/format.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <cmath>
#include <functional>
#include <map>
#include <numbers>
#include <numeric>
#include <string>
#include <vector>

#include "common/base/random.h"
#include "node/base/load_meter.h"
#include "tests/fakes/environment.h"
#include "tests/fakes/model_cluster.h"

namespace segue::simulation {
namespace {

using namespace std::chrono_literals;

/// A cluster whose shards have noisy rates, and whose nodes measure them.
class NoisyCluster : public ModelCluster {
 public:
  static constexpr std::chrono::seconds kStep = 15s;

  NoisyCluster(std::uint64_t seed, std::uint32_t node_count, std::uint32_t shard_count,
               std::uint32_t factor)
      : ModelCluster(node_count, shard_count, factor),
        rates(shard_count),
        random_(seed),
        copies_(factor == 0 ? 1 : 1 + (factor - 1) * kFollowerShare),
        noises_(shard_count) {
    for (Shard& shard : shards) shard.bytes = random_.below(256 << 20);
    measure = [this](const std::string& id, const Usage&) { return meters_[id].describe(); };
  }

  /// Puts each queue on a random shard. The rate of queue i is proportional to i^-skew.
  void add_queues(std::uint32_t count, double skew) {
    for (std::uint32_t rank = 1; rank <= count; ++rank)
      rates[random_.below(rates.size())] += std::pow(rank, -skew);
  }
  /// Scales the rates, so that ordinary nodes have a mean load of `load` at the day's peak.
  void scale_to(double load) {
    const double work = std::pow(load, 1 / load_exponent) * static_cast<double>(nodes.size());
    const double factor = work / (copies_ * std::reduce(rates.begin(), rates.end()));
    for (double& rate : rates) rate *= factor;
  }
  void restart(const std::string& id) { meters_.erase(id); }

  /// Lets `duration` pass, and returns the number of automatic moves. Each takes one step.
  int run(std::chrono::seconds duration) {
    int moves = 0;
    for (const auto end = age_ + duration; age_ < end;) {
      age_ += kStep;
      now += kStep;
      vary_work();
      sample();
      finish_moves();
      if (age_ % (kPeriod / 10) == 0s && round()) ++moves;
    }
    return moves;
  }

  double total_work() const { return copies_ * std::reduce(rates.begin(), rates.end()); }
  /// Returns how many ordinary nodes' work the cluster does when its busiest node is saturated.
  double effective_nodes() {
    for (std::size_t shard = 0; shard < shards.size(); ++shard) shards[shard].work = rates[shard];
    return total_work() / std::pow(peak_demand(), 1 / load_exponent);
  }
  /// Returns that figure for a good placement, which puts the largest copies first on the node that
  /// they load least. It may put two copies of a shard on one node.
  double reachable_nodes() const {
    std::vector<double> works = rates;
    for (std::uint32_t shard = 0; shard < rates.size(); ++shard)
      works.insert(works.end(), holders(shard).size() - 1, rates[shard] * kFollowerShare);
    std::ranges::sort(works, std::greater());
    std::map<std::string, double> loads;
    double peak = 0;
    for (const double work : works) {
      const auto load_with = [&](const auto& node) {
        return loads[node.first] + work * node.second.slowness;
      };
      const auto& best = *std::ranges::min_element(nodes, {}, load_with);
      peak = std::max(peak, loads[best.first] = load_with(best));
    }
    return total_work() / peak;
  }

  /// Each shard's mean work at the day's peak.
  std::vector<double> rates;
  /// The mean time between two bursts of a shard. A burst triples its rate for up to 90 s.
  std::chrono::seconds burst_interval = 2h;

 private:
  struct Noise {
    double drift = 0;
    std::uint64_t burst_steps = 0;
  };

  /// Returns a number from -limit to limit.
  double jitter(double limit) {
    return limit * (static_cast<double>(random_.below(2001)) / 1000 - 1);
  }

  /// The day starts at its peak, and the night has 30 % of that. Each rate also drifts by about 8 %
  /// over ten minutes, and jumps by up to 30 % from one step to the next.
  void vary_work() {
    const std::chrono::duration<double, std::chrono::days::period> days = age_;
    const double daytime = 0.65 + 0.35 * std::cos(2 * std::numbers::pi * days.count());
    for (std::size_t shard = 0; shard < shards.size(); ++shard) {
      Noise& noise = noises_[shard];
      noise.drift = 0.975 * noise.drift + jitter(0.03);
      if (noise.burst_steps > 0) {
        --noise.burst_steps;
      } else if (random_.below(static_cast<std::uint64_t>(burst_interval / kStep)) == 0) {
        noise.burst_steps = 1 + random_.below(90s / kStep);
      }
      shards[shard].work = rates[shard] * daytime * (1 + noise.drift) * (1 + jitter(0.3)) *
                           (noise.burst_steps > 0 ? 3 : 1);
    }
  }

  void sample() {
    for (const auto& [id, used] : usage()) {
      if (!nodes.at(id).is_up) continue;
      node::LoadMeter::Sample sample{.length = kStep,
                                     .load = std::min(used.demand * (1 + jitter(0.1)), 1.0),
                                     .cpu_quota = nodes.at(id).cpu_quota,
                                     .wakeups = used.wakeups * (1 + jitter(0.1))};
      for (const Copy& copy : used.copies) {
        sample.shards.push_back({ShardId(static_cast<std::uint16_t>(copy.shard)), copy.leads,
                                 copy.work * static_cast<double>(kStep.count())});
      }
      meters_[id].add(sample);
    }
  }

  SeededRandom random_;
  const double copies_;  // the work of all copies of a shard, relative to its leader's
  std::vector<Noise> noises_;
  std::map<std::string, node::LoadMeter> meters_;
  std::chrono::seconds age_{};
};

struct Day {
  const char* name;
  std::uint32_t nodes;
  std::uint32_t queues;
  double skew = 0;
  double load_exponent = 1;
  /// If true, every fourth node has half the speed.
  bool has_slow_nodes = false;
};

/// The second parameter is the replication factor.
class BalancingDay : public ::testing::TestWithParam<std::tuple<Day, std::uint32_t>> {};

TEST_P(BalancingDay, SettlesNearTheBestPlacement) {
  const auto& [day, factor] = GetParam();
  const std::uint64_t first = number_from_environment("SEGUE_SIMULATION_SEED", 1);
  const std::uint64_t count = number_from_environment("SEGUE_SCENARIO_SEEDS", is_soak() ? 20 : 1);
  for (std::uint64_t seed = first; seed < first + count; ++seed) {
    SCOPED_TRACE(fmt::format("seed {}", seed));
    NoisyCluster cluster(seed, day.nodes, day.nodes > 8 ? 400 : 64, factor);
    cluster.load_exponent = day.load_exponent;
    for (std::uint32_t node = 3; day.has_slow_nodes && node < day.nodes; node += 4)
      cluster.nodes[ModelCluster::name(node)].slowness = 2;
    cluster.add_queues(day.queues, day.skew);
    cluster.scale_to(0.6);
    const double before = cluster.effective_nodes();
    const int early_moves = cluster.run(4h);
    const double settled = cluster.effective_nodes();
    const double moves_per_hour = cluster.run(20h) / 20.0;
    const double after = cluster.effective_nodes();
    const double reachable = cluster.reachable_nodes();
    fmt::print(
        "{} factor {} seed {}: {:.1f} effective nodes, {:.1f} after {} moves, {:.1f} after {:.2f} "
        "more per hour; {:.1f} are reachable\n",
        day.name, factor, seed, before, settled, early_moves, after, moves_per_hour, reachable);
    EXPECT_LT(moves_per_hour, day.nodes / 8.0);
    // The cluster tolerates 1.25 times the mean load, which is more work if the load is concave.
    double tolerated = reachable / std::pow(1.25, 1 / day.load_exponent);
    // The busiest shard may stay on a slow node, because it could itself be what makes that slow.
    if (day.has_slow_nodes)
      tolerated = std::min(tolerated, cluster.total_work() / (2 * std::ranges::max(cluster.rates)));
    // No move relieves a node of its work as a follower, which limits the gain with replicas.
    const double share = factor == 0 ? 0.95 : day.has_slow_nodes ? 0.6 : 0.8;
    EXPECT_GT(after, share * tolerated);
    EXPECT_GE(after, 0.98 * before);
  }
}

constexpr Day kDays[] = {
    {.name = "SixteenEqualQueues", .nodes = 8, .queues = 16},
    {.name = "SixtyFourEqualQueues", .nodes = 8, .queues = 64},
    {.name = "ZipfQueues", .nodes = 8, .queues = 200, .skew = 1},
    {.name = "ConcaveLoad", .nodes = 8, .queues = 64, .load_exponent = 0.6},
    {.name = "SlowNodes", .nodes = 8, .queues = 64, .has_slow_nodes = true},
    {.name = "HundredNodes", .nodes = 100, .queues = 800},
    {.name = "HundredMixedNodes",
     .nodes = 100,
     .queues = 2500,
     .skew = 0.5,
     .load_exponent = 0.8,
     .has_slow_nodes = true},
};

INSTANTIATE_TEST_SUITE_P(Days, BalancingDay,
                         ::testing::Combine(::testing::ValuesIn(kDays), ::testing::Values(0U, 3U)),
                         [](const auto& test) {
                           return fmt::format("{}_{}", std::get<0>(test.param).name,
                                              std::get<1>(test.param));
                         });

/// Eight nodes with equal shards, at 60 % load. The parameter is the replication factor.
class CalmBalancing : public ::testing::TestWithParam<std::uint32_t> {
 protected:
  CalmBalancing() {
    std::ranges::fill(cluster_.rates, 1);
    cluster_.scale_to(0.6);
  }

  /// Makes shard 9 busier than any other node, and the only busy shard on its nodes.
  void add_dominant_queue() {
    const std::vector<std::string> holders = cluster_.holders(9);
    for (std::uint32_t shard = 0; shard < cluster_.rates.size(); ++shard) {
      const bool is_beside = std::ranges::any_of(cluster_.holders(shard), [&](const auto& id) {
        return std::ranges::contains(holders, id);
      });
      cluster_.rates[shard] = is_beside ? 0 : cluster_.rates[shard] / 4;
    }
    cluster_.rates[9] = 0.8;
  }

  NoisyCluster cluster_{number_from_environment("SEGUE_SIMULATION_SEED", 1), 8, 64, GetParam()};
};

TEST_P(CalmBalancing, EvenLoadCausesNoMove) {
  EXPECT_EQ(cluster_.run(8h), 0);
}

TEST_P(CalmBalancing, AQuietClusterMovesNothingHoweverUneven) {
  std::ranges::fill(cluster_.rates, 0);
  for (std::uint32_t shard = 1; shard < 64; shard += 8) cluster_.rates[shard] = 0.04;
  EXPECT_EQ(cluster_.run(6h), 0);
}

TEST_P(CalmBalancing, BurstsOfAWholeNodeCauseNoMoveUnlessTheyLast) {
  const auto scale_node = [&](double factor) {
    for (std::uint32_t shard = 1; shard < 64; shard += 8) cluster_.rates[shard] *= factor;
  };
  for (int burst = 0; burst < 10; ++burst) {
    EXPECT_EQ(cluster_.run(6min), 0) << burst;
    scale_node(3);
    EXPECT_EQ(cluster_.run(2min), 0) << burst;
    scale_node(1.0 / 3);
  }
  scale_node(3);
  EXPECT_GT(cluster_.run(7min), 0);
}

TEST_P(CalmBalancing, ADominantQueueStays) {
  add_dominant_queue();
  EXPECT_EQ(cluster_.run(8h), 0);
}

TEST_P(CalmBalancing, ADominantQueueStaysThatMakesItsNodeLookSlow) {
  add_dominant_queue();
  cluster_.rates[9] /= 4;
  cluster_.shards[9].weight = 4;
  EXPECT_EQ(cluster_.run(8h), 0);
}

TEST_P(CalmBalancing, ARollingRestartCausesNoMove) {
  int moves = cluster_.run(10min);
  for (auto& [id, node] : cluster_.nodes) {
    std::vector<std::uint32_t> led;
    for (std::uint32_t shard = 0; shard < cluster_.shards.size(); ++shard) {
      if (cluster_.record(shard).node() == id) led.push_back(shard);
    }
    const auto set_leader = [&](std::uint32_t shard, const std::string& leader) {
      cluster_.edit(shard, [&](v1::ShardPlacement& record) {
        record.set_node(leader);
        if (GetParam() > 0) record.mutable_replica_set()->set_leader(leader);
      });
    };
    node.is_up = false;
    for (const std::uint32_t shard : led) set_leader(shard, cluster_.holders(shard).back());
    moves += cluster_.run(1min);
    node.is_up = true;
    cluster_.restart(id);
    // The node catches up with cold caches.
    node.slowness = 2;
    moves += cluster_.run(1min);
    for (const std::uint32_t shard : led) set_leader(shard, id);
    moves += cluster_.run(1min);
    node.slowness = 1;
    moves += cluster_.run(4min);
  }
  EXPECT_EQ(moves + cluster_.run(30min), 0);
}

INSTANTIATE_TEST_SUITE_P(Factor, CalmBalancing, ::testing::Values(0U, 3U));

}  // namespace
}  // namespace segue::simulation
