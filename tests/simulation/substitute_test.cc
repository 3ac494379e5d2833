// Foreign files fill some disks, and their replicas get substitutes on the other nodes.

#include <gtest/gtest.h>

#include <algorithm>
#include <cstdint>
#include <set>
#include <string>

#include "common/catalog/replica_sets.h"
#include "tests/simulation/scenario.h"

namespace segue::simulation {

namespace {

constexpr std::uint64_t kSubstituteDiskLimit = 8 << 20;
Layout with_spare_nodes() {
  return {.nodes = 5,
          .factor = 3,
          .replace_after = 30s,
          .memory_limit = 64 << 20,
          .checkpoint_wal_bytes = 256 << 10,
          .free_disk_limit = kSubstituteDiskLimit};
}

std::set<std::string> nodes_in_record(Scenario& s) {
  std::set<std::string> nodes;
  for (const v1::ReplicaSet::Replica& replica : s.record().replicas()) nodes.insert(replica.node());
  return nodes;
}

/// Stops the traffic, and stores about 2 MB in the shard. Returns the nodes of its replicas.
std::set<std::string> store_two_megabytes(Scenario& s) {
  const QueuePlan& queue = s.add_queue({.name = s.name_on(Scenario::kShard), .backlog = true});
  s.stop_traffic();
  for (int count = 1; count <= 4000; ++count) {
    const Ledger::MessageId message = s.producer().publish(queue);
    if (count % 50 == 0) s.run_until("a confirm", [&] { return s.ledger().is_confirmed(message); });
  }
  s.run_for(2s);
  return nodes_in_record(s);
}

void raise_disk_alarm(SimulatedNode& node) {
  node.limit_disk(kSubstituteDiskLimit / 2);
}

/// Removes the foreign files, and checks that the shard returns to `nodes`.
void expect_return_to(Scenario& s, const std::set<std::string>& nodes) {
  for (SimulatedNode& node : s.cluster().nodes()) node.limit_disk(1ull << 40);
  EXPECT_TRUE(
      s.within(30s, [&] { return nodes_in_record(s) == nodes && s.cluster().is_settled(); }));
}

TEST(FullDiskScenario, SubstitutesKeepAShardOpenUntilSpaceReturns) {
  for (const bool leader_is_full : {false, true}) {
    Scenario::play(with_spare_nodes(), [&](Scenario& s) {
      const std::set<std::string> original = store_two_megabytes(s);
      SimulatedNode& first = s.follower(0);
      SimulatedNode& second = s.follower(1);
      SimulatedNode& leader = s.leader();
      raise_disk_alarm(first);
      raise_disk_alarm(second);
      if (leader_is_full) raise_disk_alarm(leader);
      EXPECT_TRUE(s.within(20s, [&] {
        return !s.is_member(first) && !s.is_member(second) && s.is_member(leader) != leader_is_full;
      }));
      EXPECT_TRUE(s.confirms_within(3s));
      EXPECT_EQ(s.record().replicas_size(), leader_is_full ? 5 : 4);
      expect_return_to(s, original);
    });
  }
}

TEST(FullDiskScenario, ASubstituteLeadsAfterTheLeaderFails) {
  Scenario::play(with_spare_nodes(), [](Scenario& s) {
    const std::set<std::string> original = store_two_megabytes(s);
    SimulatedNode& first = s.follower(0);
    SimulatedNode& second = s.follower(1);
    raise_disk_alarm(first);
    raise_disk_alarm(second);
    ASSERT_TRUE(s.within(20s, [&] { return !s.is_member(first) && !s.is_member(second); }));
    ASSERT_TRUE(s.confirms_within(3s));
    s.stop(s.leader());
    EXPECT_TRUE(s.within(20s, [&] {
      return s.is_served() && std::ranges::none_of(s.record().replicas(), [&](const auto& replica) {
               return replica.in_sync() && original.contains(replica.node());
             });
    }));
    EXPECT_TRUE(s.confirms_within(3s));
    s.heal();
    expect_return_to(s, original);
  });
}

TEST(FullDiskScenario, AShardWithSubstitutesCanLeaveItsFullHome) {
  Scenario::play(with_spare_nodes(), [](Scenario& s) {
    const std::set<std::string> original = store_two_megabytes(s);
    const std::string target = s.outsider().id();
    for (const std::string& id : original) raise_disk_alarm(s.cluster().node(id));
    s.run_for(5s);
    s.move(Scenario::kShard, target);
    s.run_for(15s);
    const v1::ShardPlacement placement = s.status().shards(Scenario::kShard.value).placement();
    EXPECT_EQ(placement.home(), target);
    EXPECT_FALSE(placement.has_move());
    for (SimulatedNode& node : s.cluster().nodes()) node.limit_disk(1ull << 40);
  });
}

TEST(FullDiskScenario, AReplacedReplicaDoesNotReturnToTheSpaceThatItFreed) {
  Scenario::play(with_spare_nodes(), [](Scenario& s) {
    const std::set<std::string> original = store_two_megabytes(s);
    SimulatedNode& full = s.follower(0);
    full.limit_disk(kSubstituteDiskLimit - (64 << 10));
    s.run_for(1s);
    full.limit_disk(kSubstituteDiskLimit - (64 << 10));
    s.run_for(25s);
    EXPECT_EQ(nodes_in_record(s), original);
    ASSERT_TRUE(s.within(20s, [&] { return !nodes_in_record(s).contains(full.id()); }));
    EXPECT_EQ(count_in_sync(s.record()), 3u);
    const std::uint64_t version = s.record().version();
    s.run_for(45s);
    EXPECT_FALSE(full.process().memory().blocked());
    EXPECT_EQ(s.record().version(), version);
    expect_return_to(s, original);
  });
}

TEST(FullDiskScenario, AShardGetsNoSubstituteOnANodeThatItWouldFill) {
  Scenario::play(with_spare_nodes(), [](Scenario& s) {
    const std::set<std::string> original = store_two_megabytes(s);
    for (SimulatedNode& node : s.cluster().nodes()) {
      if (!original.contains(node.id())) node.limit_disk(2 * kSubstituteDiskLimit + (1 << 20));
    }
    s.run_for(3s);
    raise_disk_alarm(s.follower(0));
    raise_disk_alarm(s.follower(1));
    EXPECT_FALSE(s.within(45s, [&] { return nodes_in_record(s) != original; }));
    expect_return_to(s, original);
  });
}

TEST(FullDiskScenario, ASubstituteStaysWhileADiskHoversAroundItsLimit) {
  Scenario::play(with_spare_nodes(), [](Scenario& s) {
    const std::set<std::string> original = store_two_megabytes(s);
    SimulatedNode& first = s.follower(0);
    SimulatedNode& second = s.follower(1);
    raise_disk_alarm(first);
    raise_disk_alarm(second);
    ASSERT_TRUE(s.within(10s, [&] { return nodes_in_record(s) != original; }));
    const std::set<std::string> extended = nodes_in_record(s);
    for (const std::uint64_t halves : {3, 1, 3, 1}) {
      first.limit_disk(kSubstituteDiskLimit / 2 * halves);
      second.limit_disk(kSubstituteDiskLimit / 2 * halves);
      EXPECT_FALSE(s.within(5s, [&] { return nodes_in_record(s) != extended; }));
    }
    expect_return_to(s, original);
  });
}

}  // namespace

}  // namespace segue::simulation
