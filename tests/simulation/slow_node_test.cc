// Slow disks, slow links and a slow etcd. All times are simulated, so they repeat exactly.

#include <fmt/format.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <vector>

#include "common/catalog/replica_sets.h"
#include "common/monitoring/cluster_health.h"
#include "tests/simulation/scenario.h"

namespace segue::simulation {

namespace {

constexpr Duration kLasting = Scenario::kUntilHealed;

/// Publishes to each shard in turn, and returns the highest of their median confirm times.
Duration median_confirm_time(Scenario& s) {
  Duration highest{};
  for (std::uint16_t shard = 0; shard < Cluster::kShards; ++shard) {
    std::vector<Duration> times;
    while (times.size() < 11) {
      const TimePoint began = s.world().now();
      if (!s.confirms_within(1s, ShardId(shard))) return Duration::max();
      times.push_back(s.world().now() - began);
    }
    std::ranges::sort(times);
    highest = std::max(highest, times[times.size() / 2]);
  }
  return highest;
}

/// Returns each alarm about a slow node as "node: reason".
std::vector<std::string> slow_alarms(Scenario& s) {
  std::vector<std::string> found;
  for (const Alarm& alarm : alarms_of(s.status())) {
    if (alarm.kind == v1::ALARM_SLOW_NODE) found.push_back(alarm.member + ": " + alarm.reason);
  }
  return found;
}

bool is_in_any_set(Scenario& s, const SimulatedNode& node) {
  for (std::uint16_t shard = 0; shard < Cluster::kShards; ++shard) {
    if (is_in_sync(s.record(ShardId(shard)), node.id())) return true;
  }
  return false;
}

/// Checks that within 10 s of `fault`, the cluster works at its earlier speed without `slow`, and
/// that it stays so.
void expect_avoided(Scenario& s, const SimulatedNode& slow, const std::function<void()>& fault) {
  const Duration before = median_confirm_time(s);
  fault();
  s.run_for(10s);
  EXPECT_FALSE(is_in_any_set(s, slow));
  const std::size_t revision = s.etcd().revision();
  EXPECT_LE(median_confirm_time(s), 2 * before);
  s.run_for(12s);
  EXPECT_EQ(s.etcd().revision(), revision);
}

class SlowNode : public ::testing::TestWithParam<int> {
 protected:
  const Duration delay_ = std::chrono::milliseconds(GetParam());
};

TEST_P(SlowNode, WithASlowDiskIsAvoided) {
  Scenario::play(Scenario::kThreeNodes, [&](Scenario& s) {
    SimulatedNode& slow = s.leader();
    expect_avoided(s, slow, [&] { slow.slow_down_disk(delay_, kLasting); });
    EXPECT_THAT(slow_alarms(s),
                ::testing::ElementsAre(::testing::StartsWith(slow.id() + ": its disk is slow")));
  });
}

TEST_P(SlowNode, WithSlowLinksIsAvoided) {
  // With a delay above 500 ms, new connections cannot be opened, and some open ones time out. The
  // seed decides which, so try several seeds.
  const bool times_out = delay_ > 500ms;
  const auto script = [&](Scenario& s) {
    SimulatedNode& slow = s.leader();
    expect_avoided(s, slow, [&] { s.slow_down_links(slow, delay_); });
    if (times_out) return;  // the node may count as cut off rather than as slow
    EXPECT_THAT(slow_alarms(s),
                ::testing::ElementsAre(::testing::StartsWith(slow.id() + ": its network is slow")));
  };
  Scenario::play(Scenario::kThreeNodes, script, /*seeds=*/times_out ? 8 : 1);
}

TEST_P(SlowNode, IsNotBlamedIfAllDisksAreSlow) {
  // Allow a large WAL, so that slow checkpoints do not block the publishers.
  Layout layout = Scenario::kThreeNodes;
  layout.checkpoint_wal_bytes = 64 << 20;
  Scenario::play(layout, [&](Scenario& s) {
    s.run_for(4s);  // the shards return to their homes
    const std::size_t revision = s.etcd().revision();
    for (SimulatedNode& node : s.cluster().nodes()) node.slow_down_disk(delay_, kLasting);
    EXPECT_FALSE(s.within(15s, [&] { return !s.is_served(); }));
    EXPECT_TRUE(s.confirms_within(3 * delay_ + 1s));
    EXPECT_EQ(s.etcd().revision(), revision);
    EXPECT_THAT(slow_alarms(s), ::testing::IsEmpty());

    s.stop(s.leader());
    EXPECT_TRUE(s.confirms_within(8 * delay_ + 4s));
  });
}

TEST_P(SlowNode, FailsOverWithASlowEtcd) {
  Scenario::play(Scenario::kThreeNodes, [&](Scenario& s) {
    s.etcd().slow_down(delay_, kLasting);
    s.stop(s.leader());
    s.run_for(5 * delay_ + 4s);
    for (std::uint16_t shard = 0; shard < Cluster::kShards; ++shard)
      EXPECT_TRUE(s.confirms_within(1s, ShardId(shard))) << shard;
  });
}

INSTANTIATE_TEST_SUITE_P(Milliseconds, SlowNode,
                         ::testing::Values(20, 130, 400, 900, 1200, 2100, 5000),
                         ::testing::PrintToStringParamName());

TEST(SlowNodes, OneEndOfASingleSlowLinkGivesWay) {
  Scenario::play(Scenario::kThreeNodes, [](Scenario& s) {
    SimulatedNode& later = s.cluster().node("n3");
    expect_avoided(s, later,
                   [&] { s.network().slow_down(s.cluster().node("n1"), later, 100ms, kLasting); });
    EXPECT_THAT(slow_alarms(s),
                ::testing::ElementsAre(::testing::ContainsRegex("^n3: .* ms to n1, against")));
  });
}

TEST(SlowNodes, ALeaderWithSlowLinksKeepsItsFollowersEligible) {
  Scenario::play(Scenario::kThreeNodes, [](Scenario& s) {
    SimulatedNode& slow = s.leader();
    Duration delay = 550ms;
    for (SimulatedNode& node : s.cluster().nodes()) {
      if (&node != &slow) s.network().slow_down(slow, node, std::exchange(delay, 900ms), kLasting);
    }
    EXPECT_FALSE(s.within(8s, [&] {
      const v1::ReplicaSet& record = s.record(Scenario::kShard);
      return record.leader() == slow.id() && count_in_sync(record) < 3;
    }));
    EXPECT_TRUE(s.confirms_within(1s));
  });
}

TEST(SlowNodes, OneOfFiveIsAvoided) {
  Scenario::play(Scenario::kFiveNodes, [](Scenario& s) {
    SimulatedNode& slow = s.leader();
    expect_avoided(s, slow, [&] { slow.slow_down_disk(300ms, kLasting); });
  });
}

TEST(SlowNodes, KeepMeasuringWithoutTrafficAndReturnAfterASustainedRecovery) {
  Scenario::play(Scenario::kThreeNodes, [](Scenario& s) {
    SimulatedNode& slow = s.leader();
    slow.slow_down_disk(200ms, kLasting);
    EXPECT_TRUE(s.within(10s, [&] { return !is_in_any_set(s, slow); }));
    s.stop_traffic();
    const auto is_back = [&] { return is_in_any_set(s, slow); };
    EXPECT_FALSE(s.within(20s, is_back));
    for (int relapse = 0; relapse < 3; ++relapse) {
      slow.slow_down_disk(0s, 0s);
      EXPECT_FALSE(s.within(6s, is_back));
      slow.slow_down_disk(200ms, kLasting);
      EXPECT_FALSE(s.within(3s, is_back));
    }
    slow.slow_down_disk(0s, 0s);
    EXPECT_TRUE(s.within(25s, [&] { return slow.serves(Scenario::kShard); }));
    EXPECT_THAT(slow_alarms(s), ::testing::IsEmpty());
  });
}

TEST(SlowNodes, ReturnWhileMinInSyncNeedsThem) {
  for (const Duration delay : {100ms, 2000ms}) {
    Scenario::play(Scenario::kThreeNodes, [&](Scenario& s) {
      SimulatedNode& slow = s.follower(0);
      SimulatedNode& fast = s.follower(1);
      slow.slow_down_disk(delay, kLasting);
      s.run_for(10s);
      EXPECT_FALSE(s.is_member(slow));
      s.stop(fast);
      EXPECT_TRUE(s.confirms_within(3s + 8 * delay));
      EXPECT_TRUE(s.is_member(slow));
      fast.keep_down(0s);
      EXPECT_TRUE(s.within(20s, [&] { return s.is_member(fast) && !s.is_member(slow); }));
    });
  }
}

TEST(IdleCluster, DoesLittleWorkAndStillFailsOver) {
  // Each link that carries dead letters has its own heartbeats. Give every seed the same queues, of
  // which only one has a dead-letter queue.
  Layout layout = Scenario::kThreeNodes;
  layout.plain_queues = true;
  Scenario::play(layout, [](Scenario& s) {
    s.add_queue({s.name_on(Scenario::kShard), QueuePlan::kExpiring});
    s.run_for(1s);
    s.stop_traffic();
    s.run_for(10s);
    const std::uint64_t steps = s.cluster().steps();
    const std::uint64_t requests = s.etcd().requests();
    s.run_for(20s);
    // These limits are per node and second.
    EXPECT_LE((s.cluster().steps() - steps) / 3 / 20, 75u);
    EXPECT_LE(static_cast<double>(s.etcd().requests() - requests) / 3 / 20, 0.3);
    SimulatedNode& old = s.leader();
    s.stop(old);
    EXPECT_TRUE(s.fails_over_from(old));
  });
}

}  // namespace

}  // namespace segue::simulation
