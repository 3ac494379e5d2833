// The scenarios in which a single member of the in-sync set remains. README.md lists them.

#include <gtest/gtest.h>

#include <initializer_list>

#include "tests/simulation/scenario.h"

namespace segue::simulation {

namespace {

/// The nodes of Scenario::kShard, after one follower has stopped and missed a confirmed message.
struct Degraded {
  explicit Degraded(Scenario& s)
      : leader(s.leader()), member(s.follower(0)), behind(s.follower(1)) {
    s.stop(behind);
    s.run_for(4s);
    EXPECT_TRUE(s.confirms_within(1s));
    EXPECT_FALSE(s.is_member(behind));
  }

  SimulatedNode& leader;
  SimulatedNode& member;
  SimulatedNode& behind;
};

void shut_down_together(Scenario& s, std::initializer_list<SimulatedNode*> nodes) {
  for (SimulatedNode* one : nodes) {
    one->keep_down(Scenario::kUntilHealed);
    one->shut_down();
  }
  for (SimulatedNode* one : nodes) s.run_until("a node stops", [&] { return !one->is_up(); });
}

void expect_all_shards_confirm(Scenario& s) {
  for (std::uint16_t shard = 0; shard < Cluster::kShards; ++shard)
    EXPECT_TRUE(s.confirms_within(10s, ShardId(shard))) << "shard " << shard;
}

TEST(Survivor, TakesOverWithAReplicaThatIsBehindOrEmpty) {
  for (const bool wiped : {false, true}) {
    Scenario::play(Scenario::kThreeNodes, [&](Scenario& s) {
      const Degraded nodes(s);
      s.stop(nodes.leader);
      if (wiped) nodes.behind.replace_disk();
      EXPECT_FALSE(s.confirms_within(5s));
      nodes.behind.keep_down(0s);
      expect_all_shards_confirm(s);
      EXPECT_TRUE(s.is_member(nodes.behind));
    });
  }
}

TEST(Survivor, TakesOverFromALeaderThatIsCutOff) {
  Scenario::play(Scenario::kThreeNodes, [](Scenario& s) {
    const Degraded nodes(s);
    s.cut_off_from_nodes(nodes.leader);
    s.etcd().partition(nodes.leader, Scenario::kUntilHealed);
    nodes.behind.keep_down(0s);
    expect_all_shards_confirm(s);
  });
}

TEST(Survivor, ContinuesWithAReplicaThatBlocksPublishers) {
  Scenario::play(Scenario::kThreeNodes, [](Scenario& s) {
    SimulatedNode& blocked = s.follower(1);
    SimulatedNode& member = s.follower(0);
    blocked.stall_background(40s);
    s.run_until("the node blocks publishers", [&] {
      s.publish();
      s.run_for(2ms);
      return !blocked.process().memory().state().blocked_reason().empty();
    });
    s.cut_off_from_nodes(blocked);
    s.run_for(4s);
    ASSERT_TRUE(s.confirms_within(1s));
    s.stop(member);
    // The leader defers its entries until etcd lets the replica join.
    s.etcd().stop(5s);
    s.cut_off_from_nodes(blocked, 0s);
    s.run_for(5s);
    EXPECT_TRUE(s.within(10s, [&] { return s.is_member(blocked) && s.is_served(); }));
  });
}

TEST(Survivor, ContinuesWithANodeThatHadNoReplica) {
  for (const bool leader_survives : {false, true}) {
    SCOPED_TRACE(testing::Message() << "leader survives: " << leader_survives);
    Scenario::play(Scenario::kFiveNodes, [&](Scenario& s) {
      const Degraded nodes(s);
      s.stop(leader_survives ? nodes.member : nodes.leader);
      for (std::uint16_t shard = 0; shard < Cluster::kShards; ++shard)
        EXPECT_TRUE(s.confirms_within(20s, ShardId(shard))) << "shard " << shard;
      // The absent nodes keep their replicas, so that they need no snapshot when they return.
      EXPECT_EQ(s.record().replicas_size(), 4);
    });
  }
}

TEST(Survivor, ResumesAfterAShutdownWithANodeThatHadNoReplica) {
  Scenario::play(Scenario::kFiveNodes, [](Scenario& s) {
    const Degraded nodes(s);
    shut_down_together(s, {&nodes.member});
    shut_down_together(s, {&nodes.leader});
    nodes.leader.keep_down(0s);
    EXPECT_TRUE(s.confirms_within(20s));
  });
}

TEST(Survivor, DoesNotReplaceALeaderThatANodeWithoutAReplicaReaches) {
  Scenario::play(Scenario::kFiveNodes, [](Scenario& s) {
    const Degraded nodes(s);
    const std::uint64_t epoch = s.record().epoch();
    s.network().partition(nodes.leader, nodes.member, 40s);
    s.network().partition(nodes.member, nodes.leader, 40s);
    s.run_for(2s);
    EXPECT_TRUE(s.confirms_within(30s));
    EXPECT_EQ(s.record().epoch(), epoch);
  });
}

TEST(Survivor, DoesNotReplaceALeaderThatOthersHear) {
  Scenario::play(Scenario::kThreeNodes, [](Scenario& s) {
    const Degraded nodes(s);
    const std::uint64_t epoch = s.record().epoch();
    s.network().partition(nodes.leader, nodes.member, 20s);
    s.network().partition(nodes.member, nodes.leader, 20s);
    s.run_for(4s);
    // The member stands for election, and the leader cannot yet replace it with the third node.
    s.etcd().partition(nodes.leader, 4s);
    nodes.behind.keep_down(0s);
    EXPECT_TRUE(s.confirms_within(12s));
    EXPECT_EQ(s.record().epoch(), epoch);
  });
}

TEST(Survivor, DoesNotTakeOverAfterACrash) {
  Scenario::play(Scenario::kThreeNodes, [](Scenario& s) {
    const Degraded nodes(s);
    s.stop(nodes.leader);
    nodes.member.crash(/*power_loss=*/true);
    nodes.behind.keep_down(0s);
    EXPECT_FALSE(s.within(10s, [&] { return &s.leader() != &nodes.leader; }));
  });
}

TEST(Survivor, EitherMemberResumesAfterAShutdown) {
  enum Order { kTogether, kLeaderFirst, kMemberFirst, kLeaderCrashes };
  for (const Order order : {kTogether, kLeaderFirst, kMemberFirst, kLeaderCrashes}) {
    for (const bool leader_returns : {false, true}) {
      if (order == kLeaderCrashes && leader_returns) continue;
      SCOPED_TRACE(testing::Message() << "order " << order << ", leader " << leader_returns);
      Scenario::play(Scenario::kThreeNodes, [&](Scenario& s) {
        const Degraded nodes(s);
        if (order == kLeaderCrashes) s.stop(nodes.leader);
        if (order == kLeaderFirst) shut_down_together(s, {&nodes.leader});
        if (order == kMemberFirst) shut_down_together(s, {&nodes.member});
        shut_down_together(s, {&nodes.leader, &nodes.member});
        (leader_returns ? nodes.leader : nodes.member).keep_down(0s);
        nodes.behind.keep_down(0s);
        expect_all_shards_confirm(s);
        EXPECT_FALSE(s.record().has_shutdown());
      });
    }
  }
}

TEST(Survivor, AnImageFromBeforeTheShutdownDoesNotTakeOver) {
  Scenario::play(Scenario::kThreeNodes, [](Scenario& s) {
    const Degraded nodes(s);
    const SimulatedNode::DiskImage image = nodes.member.disk_image();
    EXPECT_TRUE(s.confirms_within(1s));
    shut_down_together(s, {&nodes.leader, &nodes.member});
    const std::uint64_t epoch = s.record().epoch();
    nodes.member.replace_disk(image);
    nodes.member.keep_down(0s);
    nodes.behind.keep_down(0s);
    EXPECT_FALSE(s.within(10s, [&] { return s.record().epoch() != epoch; }));
  });
}

TEST(Survivor, AnImageFromBeforeItsTakeoverDoesNotHelpTheOldLeader) {
  Scenario::play(Scenario::kThreeNodes, [](Scenario& s) {
    const Degraded nodes(s);
    s.cut_off_from_nodes(nodes.leader);
    s.etcd().partition(nodes.leader, Scenario::kUntilHealed);
    s.run_for(500ms);
    const SimulatedNode::DiskImage image = nodes.member.disk_image();
    nodes.behind.keep_down(0s);
    EXPECT_TRUE(s.confirms_within(10s));

    s.stop(nodes.behind);
    s.etcd().partition(nodes.member, Scenario::kUntilHealed);
    nodes.member.replace_disk(image);
    s.cut_off_from_nodes(nodes.leader, 0s);
    EXPECT_FALSE(s.within(10s, [&] { return nodes.leader.serves(Scenario::kShard); }));
  });
}

TEST(Survivor, ARestartedNodeWithoutEtcdDoesNotStallCommits) {
  Scenario::play(Scenario::kFiveNodes, [](Scenario& s) {
    s.run_for(4s);  // the shards return to their homes
    SimulatedNode& restarted = s.follower(0);
    s.etcd().partition(restarted, Scenario::kUntilHealed);
    restarted.crash(/*power_loss=*/true);
    s.run_for(5s);
    EXPECT_FALSE(s.within(10s, [&] { return s.is_member(restarted); }));
    EXPECT_TRUE(s.confirms_within(200ms));
  });
}

TEST(Survivor, AnImageFromBeforeItsTakeoverWithOtherNodesDoesNotHelpTheOldLeader) {
  Scenario::play(Scenario::kFiveNodes, [](Scenario& s) {
    s.run_for(4s);  // the shards return to their homes
    SimulatedNode& leader = s.leader();
    SimulatedNode& survivor = s.follower(0);
    SimulatedNode& follower = s.follower(1);
    const auto connect = [&](const SimulatedNode& one, const SimulatedNode& other) {
      s.network().partition(one, other, 0s);
      s.network().partition(other, one, 0s);
    };
    for (SimulatedNode* node : {&leader, &follower}) {
      s.cut_off_from_nodes(*node);
      s.etcd().partition(*node, Scenario::kUntilHealed);
    }
    connect(leader, follower);
    s.run_for(500ms);
    const SimulatedNode::DiskImage image = survivor.disk_image();
    EXPECT_TRUE(s.confirms_within(20s));

    s.cut_off_from_nodes(survivor);
    s.etcd().partition(survivor, Scenario::kUntilHealed);
    survivor.replace_disk(image);
    connect(survivor, leader);
    EXPECT_FALSE(s.within(10s, [&] { return leader.serves(Scenario::kShard); }));
  });
}

}  // namespace

}  // namespace segue::simulation
