// Shards change their leader in quick succession, and never wait for a failure timeout.

#include <gtest/gtest.h>

#include <algorithm>
#include <cstdint>
#include <map>
#include <string>

#include "common/catalog/replica_sets.h"
#include "tests/simulation/scenario.h"

namespace segue::simulation {

namespace {

/// Returns a layout in which a wait for a promise or a lease is far longer than any handover.
Layout with_long_failure_timeout() {
  return {.nodes = 5, .factor = 3, .failure_timeout = 10s, .memory_limit = 64 << 20};
}

/// Moves the shards at the same time, and runs until each has left its source. Returns the longest
/// time for which any shard was not served.
Duration longest_pause_of_moves(Scenario& s, const std::map<ShardId, std::string>& targets) {
  v1::ClusterChange change;
  for (const auto& [shard, target] : targets) {
    v1::PlannedMove& move = *change.add_move();
    move.set_shard(shard.value);
    move.set_target(target);
  }
  s.admin().change(change);
  Duration longest{};
  std::map<ShardId, TimePoint> served_at;
  s.run_until("the moves to end", [&] {
    const TimePoint now = s.world().now();
    for (ShardId shard{0}; shard.value < Cluster::kShards; ++shard.value) {
      TimePoint& last = served_at.try_emplace(shard, now).first->second;
      longest = std::max(longest, now - last);
      if (s.is_served(shard)) last = now;
    }
    return std::ranges::all_of(targets, [&](const auto& move) {
      const v1::ReplicaSet& record = s.record(move.first);
      return record.leader() == move.second && record.replicas_size() == 3 &&
             count_in_sync(record) == 3 && s.is_served(move.first);
    });
  });
  return longest;
}

TEST(HandoverScenario, ALeaderDoesNotKeepItsPromiseToARemovedPredecessor) {
  Scenario::play(with_long_failure_timeout(), [](Scenario& s) {
    const SimulatedNode& first = s.leader();
    EXPECT_LT(longest_pause_of_moves(s, {{Scenario::kShard, s.outsider().id()}}) / 1ms, 1000);
    ASSERT_FALSE(s.is_member(first));
    EXPECT_LT(longest_pause_of_moves(s, {{Scenario::kShard, s.follower(0).id()}}) / 1ms, 1000);
  });
}

TEST(HandoverScenario, AllShardsMoveTogetherWithTheCatalogAndPauseOnlyBriefly) {
  Scenario::play(with_long_failure_timeout(), [](Scenario& s) {
    for (int round = 0; round < 4; ++round) {
      std::map<ShardId, std::string> targets;
      for (ShardId shard{0}; shard.value < Cluster::kShards; ++shard.value)
        targets[shard] = s.cluster().nodes().at(s.world().below(5)).id();
      EXPECT_LT(longest_pause_of_moves(s, targets) / 1ms, 1000) << "round " << round;
    }
  });
}

}  // namespace

}  // namespace segue::simulation
