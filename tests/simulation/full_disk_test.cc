// A backlog fills the disks, and is removed again. README.md lists these scenarios.

#include <gtest/gtest.h>

#include <algorithm>
#include <string>
#include <vector>

#include "tests/simulation/scenario.h"

namespace segue::simulation {

namespace {

const Layout kFiniteDisks{.nodes = 3,
                          .factor = 3,
                          .memory_limit = 64 << 20,
                          .checkpoint_wal_bytes = Flood::kCheckpointWalBytes,
                          .free_disk_limit = Flood::kFreeDiskLimit};
constexpr std::uint64_t kSmallDisk = 3 << 19;
constexpr std::uint64_t kLargeDisk = 5 << 19;

/// Fills the disks through Scenario::kShard. Those of the nodes in `small` are full first.
void fill_small_disks(Scenario& s, const std::vector<const SimulatedNode*>& small) {
  s.stop_traffic();
  std::vector<std::uint64_t> room;
  for (const SimulatedNode& node : s.cluster().nodes())
    room.push_back(std::ranges::count(small, &node) > 0 ? kSmallDisk : kLargeDisk);
  s.flood().fill(room, {Scenario::kShard});
}

bool reports(SimulatedNode& node, const std::string& text) {
  return node.is_up() &&
         node.process().memory().state().blocked_reason().find(text) != std::string::npos;
}

TEST(FullDiskScenario, TheSmallestDiskHealsHoweverTheBacklogIsRemoved) {
  using enum Flood::Drain;
  for (const Flood::Drain how : {kConsume, kPurge, kDelete}) {
    Scenario::play(kFiniteDisks, [&](Scenario& s) {
      SimulatedNode& small = s.follower(0);
      fill_small_disks(s, {&small});
      EXPECT_FALSE(s.is_member(small));
      EXPECT_TRUE(reports(small, "consume messages"));
      s.flood().drain(how);
      s.flood().expect_recovery();
    });
  }
}

TEST(FullDiskScenario, ANodeHealsThatWasDownWhileTheBacklogWasRemoved) {
  Layout little_memory = kFiniteDisks;
  little_memory.memory_limit = 1 << 20;  // the missing entries are then only in held WAL files
  for (const Layout& layout : {kFiniteDisks, little_memory}) {
    Scenario::play(layout, [](Scenario& s) {
      SimulatedNode& small = s.leader();
      fill_small_disks(s, {&small});
      s.stop(small);
      s.flood().drain(Flood::Drain::kConsume);
      s.heal();
      s.flood().expect_recovery();
    });
  }
}

TEST(FullDiskScenario, TwoFullFollowersHeal) {
  Scenario::play(kFiniteDisks, [](Scenario& s) {
    fill_small_disks(s, {&s.follower(0), &s.follower(1)});
    s.flood().drain(Flood::Drain::kConsume);
    s.flood().expect_recovery();
  });
}

TEST(FullDiskScenario, NodesHealThatLeadSomeShardsAndFollowOthers) {
  Layout layout = kFiniteDisks;
  layout.nodes = 4;
  Scenario::play(layout, [](Scenario& s) {
    s.stop_traffic();
    s.flood().fill({kSmallDisk, kSmallDisk, kLargeDisk, kLargeDisk},
                   {ShardId(0), ShardId(1), ShardId(2), ShardId(3)});
    s.flood().drain(Flood::Drain::kConsume);
    s.flood().expect_recovery();
  });
}

TEST(FullDiskScenario, TheLeaderDiesJustAfterTheCopyIsDiscarded) {
  Scenario::play(kFiniteDisks, [](Scenario& s) {
    SimulatedNode& small = s.follower(0);
    s.add_queue({.name = s.name_on(Scenario::kShard), .backlog = true});
    s.run_for(2s);
    fill_small_disks(s, {&small});
    s.flood().drain(Flood::Drain::kPurge);
    ASSERT_TRUE(s.within(20s, [&] { return !small.stores(Scenario::kShard); }));
    s.stop(s.leader());
    EXPECT_TRUE(s.within(20s, [&] { return s.is_member(small) && s.is_served(); }));
    s.heal();
    s.flood().expect_recovery();
  });
}

TEST(FullDiskScenario, AFullNodeKeepsItsCopyWithoutALeader) {
  Scenario::play(kFiniteDisks, [](Scenario& s) {
    SimulatedNode& small = s.follower(0);
    const std::uint64_t copy = small.copy_id(Scenario::kShard);
    fill_small_disks(s, {&small});
    s.stop(small);
    s.flood().drain(Flood::Drain::kPurge);
    for (SimulatedNode& node : s.cluster().nodes()) s.stop(node);
    small.keep_down(0s);
    s.run_for(10s);
    EXPECT_EQ(small.copy_id(Scenario::kShard), copy);
    s.heal();
    s.flood().expect_recovery();
  });
}

TEST(FullDiskScenario, AFullNodeKeepsItsCopyWhileANewOneWouldNotFit) {
  Scenario::play(kFiniteDisks, [](Scenario& s) {
    SimulatedNode& small = s.follower(0);
    const std::uint64_t copy = small.copy_id(Scenario::kShard);
    fill_small_disks(s, {&small});
    s.run_for(10s);
    EXPECT_EQ(small.copy_id(Scenario::kShard), copy);
    s.flood().drain(Flood::Drain::kPurge);
    s.flood().expect_recovery();
  });
}

TEST(FullDiskScenario, ACopyIsDiscardedOnADiskWithoutAnyFreeSpace) {
  Scenario::play(kFiniteDisks, [](Scenario& s) {
    SimulatedNode& small = s.follower(0);
    s.stop_traffic();
    std::vector<std::uint64_t> room;
    for (const SimulatedNode& node : s.cluster().nodes())
      room.push_back(&node == &small ? kLargeDisk : kLargeDisk + (1 << 20));
    s.flood().fill(room, {Scenario::kShard});
    for (int round = 0; round < 5; ++round) {  // also take what the node frees meanwhile
      small.limit_disk(0);
      s.run_for(1s);
    }
    s.flood().drain(Flood::Drain::kPurge);
    s.flood().expect_recovery();
  });
}

TEST(FullDiskScenario, AFullFollowerReplacesAFailedOne) {
  for (const bool both_in_sync : {true, false}) {
    Scenario::play(kFiniteDisks, [&](Scenario& s) {
      SimulatedNode& leader = s.leader();
      SimulatedNode& first = s.follower(0);
      SimulatedNode& second = s.follower(1);
      s.stop_traffic();
      if (both_in_sync) s.etcd().stop(12s);  // so that the first is not removed meanwhile
      s.run_for(7s);
      first.limit_disk(Flood::kFreeDiskLimit / 2);
      s.run_for(2s);
      second.limit_disk(Flood::kFreeDiskLimit / 2);
      s.run_for(7s);
      ASSERT_EQ(s.is_member(first), both_in_sync);
      s.stop(second);
      EXPECT_TRUE(s.within(20s, [&] {
        return !s.is_member(second) && s.is_member(first) && leader.serves(Scenario::kShard);
      }));
      for (SimulatedNode& node : s.cluster().nodes()) node.limit_disk(1ull << 40);
    });
  }
}

}  // namespace

}  // namespace segue::simulation
