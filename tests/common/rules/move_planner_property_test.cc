// Checks the planner's rules on random clusters.

#include <gtest/gtest.h>

#include <algorithm>
#include <set>
#include <string>
#include <vector>

#include "common/base/random.h"
#include "tests/fakes/environment.h"
#include "tests/fakes/model_cluster.h"

namespace segue {
namespace {

/// The ways in which a random cluster is uneven, besides its shard counts.
struct Unevenness {
  bool work = true;
  bool disks = true;
  bool speeds = true;
  bool pins = true;
};

class RandomCluster : public ModelCluster {
 public:
  RandomCluster(SeededRandom& random, const Unevenness& uneven)
      : RandomCluster(random, uneven, random.below(2) == 0 ? 0 : 2 + random.below(2)) {}

  std::string any_node() { return name(random_.below(nodes.size())); }
  /// Returns each node's load and disk usage, for the message of a failure.
  std::string describe() const {
    std::string text = "\n";
    for (const auto& [id, used] : usage()) {
      text += fmt::format("{}: load {:.3f}, {} of {} MiB, {} shards\n", id, used.demand,
                          used.bytes >> 20, nodes.at(id).disk_bytes >> 20, count_on(id));
    }
    return text;
  }
  std::size_t zones_of(std::uint32_t shard) const {
    std::set<std::string> zones;
    for (const std::string& id : holders(shard))
      zones.insert(nodes.at(id).zone.empty() ? id : nodes.at(id).zone);
    return zones.size();
  }

 private:
  RandomCluster(SeededRandom& random, const Unevenness& uneven, std::uint64_t factor)
      : ModelCluster(
            static_cast<std::uint32_t>(std::max<std::uint64_t>(factor + 1, 2) + random.below(5)),
            static_cast<std::uint32_t>(4 + random.below(29)), static_cast<std::uint32_t>(factor)),
        random_(random) {
    for (std::uint32_t shard = 0; shard < shards.size(); ++shard) {
      std::vector<std::string> chosen = {any_node()};
      while (chosen.size() < factor) {
        if (const std::string id = any_node(); !std::ranges::contains(chosen, id))
          chosen.push_back(id);
      }
      place(shard, chosen);
      if (uneven.work) shards[shard].work = static_cast<double>(1 + random.below(skewed(8)));
      if (uneven.disks) shards[shard].bytes = random.below(skewed(12)) << 20;
      if (uneven.pins && random.below(8) == 0)
        edit(shard, [](v1::ShardPlacement& record) { record.set_pinned(true); });
    }
    vary_nodes(uneven);
    // No node is saturated, so a move does not change the work that the shards do.
    const double scale = static_cast<double>(1 + random.below(9)) / 10 / peak_demand();
    for (Shard& shard : shards) shard.work *= scale;
  }

  std::uint64_t skewed(std::uint64_t bits) { return std::uint64_t{2} << random_.below(bits); }

  void vary_nodes(const Unevenness& uneven) {
    const bool has_zones = random_.below(3) == 0;
    const bool has_quotas = uneven.speeds && random_.below(3) == 0;
    const bool has_small_disks = uneven.disks && random_.below(2) == 0;
    for (const auto& [id, used] : usage()) {
      Node& node = nodes.at(id);
      if (has_zones) node.zone = std::to_string(random_.below(3));
      if (has_quotas) node.cpu_quota = 0.25 * static_cast<double>(1 + random_.below(4));
      if (has_small_disks) node.disk_bytes = used.bytes + (skewed(14) << 23);
    }
  }

  SeededRandom& random_;
};

void for_random_clusters(const Unevenness& uneven, void (*check)(RandomCluster&)) {
  const std::uint64_t first = number_from_environment("SEGUE_PLANNER_SEED", 0);
  const std::uint64_t count =
      number_from_environment("SEGUE_PLANNER_SEEDS", is_soak() ? 20'000 : 200);
  for (std::uint64_t seed = first; seed < first + count; ++seed) {
    SCOPED_TRACE(fmt::format("seed {}", seed));
    SeededRandom random(seed);
    RandomCluster cluster(random, uneven);
    check(cluster);
  }
}

TEST(MovePlannerProperty, ReachesEvenCountsWithoutLoadAndThenMovesNothing) {
  const Unevenness only_counts{.work = false, .disks = false, .pins = false};
  for_random_clusters(only_counts, [](RandomCluster& cluster) {
    cluster.carry_out(kRebalance);
    const auto fewest = std::ssize(cluster.shards) / std::ssize(cluster.nodes);
    for (const auto& [id, node] : cluster.nodes) {
      EXPECT_GE(cluster.count_on(id), fewest) << id;
      EXPECT_LE(cluster.count_on(id), fewest + 1) << id;
    }
    EXPECT_EQ(cluster.carry_out(kRebalance), Moves{});
  });
}

TEST(MovePlannerProperty, RepeatingACommandDuringItsMovesChangesNothing) {
  for_random_clusters({}, [](RandomCluster& cluster) {
    for (const std::string& text :
         {std::string(kApply), std::string(kRebalance), "drain: '" + cluster.any_node() + "'"}) {
      if (!cluster.change(text)) continue;  // for lack of space
      const std::uint64_t index = cluster.state().index().value;
      EXPECT_TRUE(cluster.change(text)) << text;
      EXPECT_EQ(cluster.state().index().value, index) << text;
      cluster.finish_moves();
    }
  });
}

TEST(MovePlannerProperty, NoCommandOrRoundUndoesARebalance) {
  for_random_clusters({}, [](RandomCluster& cluster) {
    const std::vector<v1::ShardPlacement> before = cluster.state().placements();
    const Moves moves = cluster.carry_out(kRebalance);
    cluster.run_rounds(1);
    cluster.carry_out(kApply);
    for (const auto& [shard, target] : moves) EXPECT_EQ(cluster.record(shard).node(), target);
    // Another rebalance may gain more, because it can move the same shards again.
    const double peak = cluster.peak_demand();
    const auto is_back = [&](const auto& move) { return move.second == before[move.first].node(); };
    const std::string between = cluster.describe();
    // Relieving a nearly full disk comes before the load.
    const bool needs_space = std::ranges::any_of(cluster.usage(), [&](const auto& node) {
      return node.second.bytes > cluster.nodes[node.first].disk_bytes / 10 * 7;
    });
    const Moves second = cluster.carry_out(kRebalance);
    if (!needs_space && std::ranges::any_of(second, is_back)) {
      EXPECT_LE(cluster.peak_demand(), 1.02 * peak)
          << testing::PrintToString(moves) << between << testing::PrintToString(second)
          << cluster.describe();
    }
  });
}

TEST(MovePlannerProperty, NoMixOfCommandsAndRoundsKeepsMovingShards) {
  for_random_clusters({}, [](RandomCluster& cluster) {
    std::size_t moves = 1;
    for (int pass = 0; pass < 5 && moves > 0; ++pass) {
      cluster.now += 10 * ModelCluster::kPeriod;
      moves = static_cast<std::size_t>(cluster.run_rounds(1));
      moves += cluster.carry_out(kApply).size();
      moves += cluster.carry_out(kRebalance).size();
    }
    EXPECT_EQ(moves, 0U);
  });
}

TEST(MovePlannerProperty, ReliefNeverRaisesThePeak) {
  for_random_clusters({.disks = false}, [](RandomCluster& cluster) {
    // Filling a node may add 1 % to its load.
    const double before = 1.02 * cluster.peak_demand();
    cluster.run_rounds(1);
    EXPECT_LE(cluster.peak_demand(), before);
    cluster.carry_out(kRebalance);
    EXPECT_LE(cluster.peak_demand(), before);
  });
}

TEST(MovePlannerProperty, KeepsPinsZonesAndDiskSpaceAndEmptiesNoNode) {
  for_random_clusters({}, [](RandomCluster& cluster) {
    const std::vector<v1::ShardPlacement> placements = cluster.state().placements();
    const std::map<std::string, ModelCluster::Usage> before = cluster.usage();
    std::vector<std::size_t> zones;
    zones.reserve(placements.size());
    for (const v1::ShardPlacement& record : placements)
      zones.push_back(cluster.zones_of(record.shard()));
    cluster.run_rounds(1);
    cluster.carry_out(kApply);
    cluster.carry_out(kRebalance);
    for (const v1::ShardPlacement& was : placements) {
      const v1::ShardPlacement& is = cluster.record(was.shard());
      EXPECT_EQ(is.pinned(), was.pinned()) << was.shard();
      EXPECT_TRUE(!was.pinned() || is.node() == was.node()) << was.shard();
      EXPECT_GE(cluster.zones_of(was.shard()), zones[was.shard()]) << was.shard();
      EXPECT_GT(cluster.count_on(was.node()), 0) << was.node();
    }
    for (const auto& [id, used] : cluster.usage())
      EXPECT_LE(used.bytes,
                std::max(before.at(id).bytes, cluster.nodes[id].disk_bytes / 10 * 7 + 7))
          << id;
  });
}

TEST(MovePlannerProperty, PredictsTheLoadsOfEqualNodes) {
  for_random_clusters({.speeds = false}, [](RandomCluster& cluster) {
    const v1::ClusterChangeOk plan = cluster.change(kRebalance).value();
    cluster.finish_moves();
    const std::map<std::string, ModelCluster::Usage> after = cluster.usage();
    for (const v1::PlannedLoad& load : plan.loads())
      EXPECT_NEAR(load.after(), after.at(load.node()).load(), 0.01) << load.node();
  });
}

TEST(MovePlannerProperty, ADrainMovesExactlyTheShardsOfItsNode) {
  for_random_clusters({.disks = false}, [](RandomCluster& cluster) {
    const std::string node = cluster.any_node();
    const std::int64_t count = cluster.count_on(node);
    cluster.round();
    const Moves moves = cluster.carry_out("drain: '" + node + "'");
    EXPECT_EQ(std::ssize(moves), count);
    for (const auto& [shard, target] : moves) EXPECT_FALSE(cluster.record(shard).pinned());
    cluster.run_rounds(1);
    cluster.carry_out(kRebalance);
    EXPECT_TRUE(cluster.usage().at(node).copies.empty());
  });
}

TEST(MovePlannerProperty, AnAutomaticMoveMakesNoCommandFail) {
  for_random_clusters({}, [](RandomCluster& cluster) {
    std::vector<std::string> commands = {kRebalance, kApply};
    for (const auto& [id, node] : cluster.nodes) {
      commands.push_back(fmt::format("drain: '{}'", id));
      commands.push_back(fmt::format("move {{shard: 1 target: '{}'}}", id));
    }
    const auto is_refused = [&](const std::string& text) {
      return !cluster.change(text + " dry_run: true");
    };
    std::erase_if(commands, is_refused);
    if (!cluster.round()) return;
    for (const std::string& text : commands) EXPECT_FALSE(is_refused(text)) << text;
  });
}

}  // namespace
}  // namespace segue
