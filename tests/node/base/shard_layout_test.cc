#include "node/base/shard_layout.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <map>
#include <set>
#include <string>
#include <vector>

namespace segue::node {
namespace {

using ReplicasByShard = std::vector<std::vector<std::string>>;

/// Returns the nodes n1, n2 and so on. Each letter of `zones` is one node's zone, or '-' for none.
NodeZones nodes_in(const std::string& zones) {
  NodeZones nodes;
  for (const char zone : zones) {
    nodes.emplace("n" + std::to_string(nodes.size() + 1), zone == '-' ? "" : std::string(1, zone));
  }
  return nodes;
}

NodeZones nodes_without_zones(std::size_t count) {
  return nodes_in(std::string(count, '-'));
}

std::vector<std::string> homes_in(const NodeZones& nodes, std::uint32_t shards) {
  std::vector<std::string> ids;
  for (const auto& [id, zone] : nodes) ids.push_back(id);
  return place_shards(shards, ids);
}

ReplicasByShard chosen_replicas(const NodeZones& members, const NodeZones& candidates,
                                const std::vector<std::string>& homes, std::uint32_t factor) {
  ReplicaLayout layout;
  layout.update(static_cast<std::uint32_t>(homes.size()), members, factor);
  ReplicasByShard shards;
  for (std::uint16_t shard = 0; shard < homes.size(); ++shard) {
    shards.push_back(layout.choose(ShardId(shard), candidates, homes[shard], factor));
  }
  return shards;
}

ReplicasByShard replicas_of_new_cluster(const NodeZones& nodes, std::uint32_t shards,
                                        std::uint32_t factor) {
  return chosen_replicas(nodes, nodes, homes_in(nodes, shards), factor);
}

std::ptrdiff_t replicas_on(const std::string& node, const ReplicasByShard& shards) {
  return std::ranges::count_if(
      shards, [&](const auto& shard) { return std::ranges::count(shard, node) > 0; });
}

/// Returns how many more replicas the fullest of `nodes` has than the emptiest.
std::ptrdiff_t spread_of(const NodeZones& nodes, const ReplicasByShard& shards) {
  std::set<std::ptrdiff_t> counts;
  for (const auto& node : nodes) counts.insert(replicas_on(node.first, shards));
  return *counts.rbegin() - *counts.begin();
}

/// Returns the number of replicas that have to be copied to get from `before` to `after`.
int copies_between(const ReplicasByShard& before, const ReplicasByShard& after) {
  int copies = 0;
  for (std::size_t shard = 0; shard < before.size(); ++shard) {
    for (const std::string& node : after[shard])
      copies += std::ranges::count(before[shard], node) == 0;
  }
  return copies;
}

TEST(ShardLayout, GivesAllNodesEqualNumbersOfShardsAndReplicas) {
  for (const std::size_t count : {1, 2, 3, 4, 5, 7, 8, 16, 30}) {
    for (const std::uint32_t shards : {1, 5, 8, 32, 64, 100}) {
      for (const std::uint32_t factor : {1, 2, 3, 5}) {
        const NodeZones nodes = nodes_without_zones(count);
        const ReplicasByShard replicas = replicas_of_new_cluster(nodes, shards, factor);
        EXPECT_LE(spread_of(nodes, replicas), 1) << count << " " << shards << " " << factor;
        for (const auto& shard : replicas) {
          EXPECT_EQ(std::set(shard.begin(), shard.end()).size(),
                    std::min<std::size_t>(count, factor));
        }
      }
    }
  }
}

TEST(ShardLayout, IsEvenOverEqualZonesAndUsesAsManyAsPossible) {
  for (const std::string zones :
       {"abab", "abcabc", "aaabbbccc", "abcdabcd", "aabbccddee", "abcdabcde"}) {
    for (const std::uint32_t shards : {7, 32, 64}) {
      for (const std::uint32_t factor : {2, 3}) {
        const NodeZones nodes = nodes_in(zones);
        const ReplicasByShard replicas = replicas_of_new_cluster(nodes, shards, factor);
        EXPECT_LE(spread_of(nodes, replicas), 1) << zones << " " << shards << " " << factor;
        const std::size_t zone_count = std::set(zones.begin(), zones.end()).size();
        for (const auto& shard : replicas) {
          std::set<std::string> used;
          for (const std::string& node : shard) used.insert(nodes.at(node));
          EXPECT_EQ(used.size(), std::min<std::size_t>(zone_count, factor)) << zones;
        }
      }
    }
  }
}

TEST(ShardLayout, IsEvenWithinEachOfThreeUnequalZones) {
  const NodeZones nodes = nodes_in("aaaaabbc");
  const ReplicasByShard replicas = replicas_of_new_cluster(nodes, 64, 3);
  for (const std::string zone : {"a", "b", "c"}) {
    NodeZones members = nodes;
    std::erase_if(members, [&](const auto& node) { return node.second != zone; });
    EXPECT_LE(spread_of(members, replicas), 1) << zone;
    for (const auto& shard : replicas) {
      EXPECT_EQ(std::ranges::count_if(shard, [&](const auto& id) { return members.contains(id); }),
                1);
    }
  }
}

// Nodes of different versions must agree, or each change of leader would move replicas.
TEST(ShardLayout, IsStableAcrossVersions) {
  EXPECT_EQ(replicas_of_new_cluster(nodes_without_zones(4), 4, 2),
            (ReplicasByShard{{"n2", "n1"}, {"n4", "n3"}, {"n1", "n4"}, {"n3", "n2"}}));
}

TEST(ShardLayout, DoesNotDependOnTheOrderOfTheNodes) {
  EXPECT_EQ(place_shards(64, {"n1", "n2", "n3", "n4"}), place_shards(64, {"n4", "n2", "n1", "n3"}));
}

TEST(ShardLayout, AMoveReplacesOnlyTheReplicaOnItsSource) {
  const NodeZones nodes = nodes_without_zones(8);
  std::vector<std::string> homes = homes_in(nodes, 64);
  ReplicasByShard expected = chosen_replicas(nodes, nodes, homes, 3);
  const auto target = std::ranges::find_if(
      nodes, [&](const auto& node) { return std::ranges::count(expected[9], node.first) == 0; });
  homes[9] = expected[9].front() = target->first;
  EXPECT_EQ(chosen_replicas(nodes, nodes, homes, 3), expected);
}

TEST(ShardLayout, OnlyTheReplicasOfALostNodeAreReplaced) {
  const NodeZones nodes = nodes_without_zones(8);
  NodeZones survivors = nodes;
  survivors.erase("n3");
  const std::vector<std::string> homes = homes_in(nodes, 64);
  EXPECT_EQ(copies_between(chosen_replicas(nodes, nodes, homes, 3),
                           chosen_replicas(nodes, survivors, homes, 3)),
            64 * 3 / 8);
}

TEST(ShardLayout, ANewNodeTakesItsShareAndMostReplicasStay) {
  for (const std::size_t count : {3, 4, 8, 16}) {
    const NodeZones before = nodes_without_zones(count);
    const NodeZones after = nodes_without_zones(count + 1);
    const auto shards = static_cast<std::uint32_t>(8 * count);
    // A rebalance gives the new node its share of the leaders, and moves no other shard.
    std::vector<std::string> homes = homes_in(before, shards);
    const ReplicasByShard old_replicas = chosen_replicas(before, before, homes, 3);
    const std::string added = "n" + std::to_string(count + 1);
    for (std::size_t moved = 0; moved < shards / (count + 1); ++moved) {
      const auto led = [&](const std::string& node) { return std::ranges::count(homes, node); };
      *std::ranges::max_element(homes, {}, led) = added;
    }
    const ReplicasByShard replicas = chosen_replicas(after, after, homes, 3);
    const int share = static_cast<int>(3 * shards / (count + 1));
    EXPECT_NEAR(replicas_on(added, replicas), share, share / 4) << count;
    EXPECT_LE(copies_between(old_replicas, replicas), 3 * share) << count;
  }
}

TEST(ShardLayout, PrefersTheKeptReplicasAsFarAsTheZonesAllow) {
  using Nodes = std::vector<std::string>;
  NodeZones nodes = nodes_in("aabbcc");
  ReplicaLayout layout;
  layout.update(8, nodes, 3);
  const auto choose = [&](std::uint16_t shard, const Nodes& kept) {
    Nodes chosen = layout.choose(ShardId(shard), nodes, "n1", 3, kept);
    std::ranges::sort(chosen);
    return chosen;
  };
  for (std::uint16_t shard = 0; shard < 8; ++shard) {
    EXPECT_EQ(choose(shard, {"n1", "n3", "n6"}), (Nodes{"n1", "n3", "n6"}));
    EXPECT_EQ(choose(shard, {"n2", "n4", "n5"}), (Nodes{"n1", "n4", "n5"}));
  }
  nodes.erase("n6");
  EXPECT_EQ(choose(0, {"n1", "n3", "n6"}), (Nodes{"n1", "n3", "n5"}));
}

TEST(ShardLayout, ChoosesReplicasForAShardThatTheCatalogLacks) {
  const NodeZones nodes = nodes_in("aab");
  EXPECT_EQ(ReplicaLayout().choose(ShardId(5), nodes, "n2", 2),
            (std::vector<std::string>{"n2", "n3"}));
  EXPECT_EQ(ReplicaLayout().choose(ShardId(5), nodes, "gone", 5).size(), 3u);
}

}  // namespace
}  // namespace segue::node
