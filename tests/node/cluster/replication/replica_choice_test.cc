#include "node/cluster/replication/replica_choice.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <chrono>
#include <map>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "node/cluster/replication/full_disks.h"

namespace segue::node {
namespace {

using namespace std::chrono_literals;

/// Chooses among five nodes for a factor of 3 and a min_in_sync of 2. The nodes are in the order of
/// the shard's preference, and each is described by one character:
///
/// - It has a copy, and is working (c), unreachable (u), full (f) or full for too long (F).
/// - It has no copy, and is welcome (+) or not (-).
///
/// Returns `nodes`, with a space for each one that is not wanted.
std::string wanted_among(std::string_view nodes) {
  const NodeZones zones = {{"n1", ""}, {"n2", ""}, {"n3", ""}, {"n4", ""}, {"n5", ""}};
  ReplicaLayout layout;
  layout.update(1, zones, 3);
  const std::string home = place_shards(1, {"n1", "n2", "n3", "n4", "n5"}).front();
  std::map<std::string, ReplicaCandidate> candidates;
  std::map<std::string, std::size_t> positions;
  for (const std::string& id : layout.choose(ShardId(0), zones, home, 5)) {
    const char kind = nodes.at(candidates.size());
    positions[id] = candidates.size();
    candidates[id] = {.has_copy = kind != '+' && kind != '-',
                      .is_unreachable = kind == 'u',
                      .is_full = kind == 'f' || kind == 'F',
                      .is_overdue = kind == 'F'};
  }
  const auto is_welcome = [&](const std::string& id) { return nodes[positions.at(id)] == '+'; };
  std::string wanted(nodes.size(), ' ');
  for (const auto& id : choose_replicas(layout, candidates, {ShardId(0), home, 3, 2, is_welcome}))
    wanted[positions.at(id)] = nodes[positions.at(id)];
  return wanted;
}

TEST(ReplicaChoice, FollowsTheTable) {
  for (const auto& [nodes, wanted] : {
           std::pair("ccc++", "ccc  "),
           // A shard gets only as many substitutes as it needs to have min_in_sync usable replicas.
           std::pair("ccf++", "ccf  "),
           std::pair("cff++", "cff+ "),
           std::pair("cfu++", "cfu+ "),
           std::pair("fff++", "fff++"),
           std::pair("cff-+", "cff +"),
           std::pair("cff+c", "cff c"),
           std::pair("cfff+", "cff +"),
           // A node without room substitutes only for unreachable ones.
           std::pair("cff--", "cff  "),
           std::pair("cfu--", "cfu  "),
           std::pair("cuu--", "cuu- "),
           // A full node is replaced after replace_after, if another has room.
           std::pair("ccF++", "cc + "),
           std::pair("ccF-+", "cc  +"),
           std::pair("ccF--", "ccF  "),
           std::pair("cFF+-", "cF + "),
           // The replica returns once its node has room again.
           std::pair("cc-c+", "cc c "),
           std::pair("cc+c+", "cc+  "),
           // A shard needs its three replicas, even on nodes that are not welcome.
           std::pair("c--+-", "c- + "),
       }) {
    EXPECT_EQ(wanted_among(nodes), wanted) << nodes;
  }
}

TEST(ReplicaChoice, KeepsTheReplicasOfAMoveUntilOneIsOverdue) {
  using Nodes = std::vector<std::string>;
  v1::ShardPlacement placement;
  for (const char* id : {"n1", "n2", "n3"}) placement.add_kept_replicas(id);
  EXPECT_EQ(kept_replicas(placement), (Nodes{"n1", "n2", "n3"}));
  placement.mutable_move()->set_target("n1");
  EXPECT_EQ(kept_replicas(placement), Nodes{}) << "a drain leaves the choice to the layout";
  for (const char* id : {"n1", "n4", "n5"}) placement.mutable_move()->add_replicas(id);

  std::map<std::string, ReplicaCandidate> candidates;
  for (const char* id : {"n1", "n2", "n3", "n4", "n5"}) candidates[id] = {.has_copy = true};
  const auto wanted = [&] {
    Nodes nodes = choose_replicas({}, candidates,
                                  {ShardId(0), "n1", 3, 2, nullptr, kept_replicas(placement)});
    std::ranges::sort(nodes);
    return nodes;
  };
  EXPECT_EQ(wanted(), (Nodes{"n1", "n4", "n5"}));
  candidates.erase("n2");
  candidates["n5"] = {.has_copy = true, .is_full = true, .is_overdue = true};
  EXPECT_EQ(wanted(), (Nodes{"n1", "n3", "n4"}));
}

TEST(ReplicaChoice, ACopyMustLeaveRoomToGrow) {
  v1::NodeState node;
  node.mutable_capacity()->set_free_disk_limit_bytes(100);
  node.set_disk_free_bytes(1200);
  EXPECT_TRUE(has_room_for_copy(node, 799));
  EXPECT_FALSE(has_room_for_copy(node, 800));
  node.set_alarm_ms(5000);
  EXPECT_FALSE(has_room_for_copy(node, 0));
}

TEST(FullDisks, AShortageLastsUntilSpaceIsAmpleOrTheAlarmsHaveStopped) {
  using enum FullDisks::Space;
  FullDisks disks;
  TimePoint now{};
  const auto after = [&](Duration time, FullDisks::Space space) {
    disks.update("n1", space, now += time);
    return disks.full_for("n1", now);
  };
  EXPECT_EQ(after(1s, kScarce), 0s);
  EXPECT_EQ(after(1s, kFull), 0s);
  EXPECT_EQ(after(20s, kScarce), 20s);
  EXPECT_EQ(after(1s, kFull), 21s);
  EXPECT_EQ(after(29s, kScarce), 50s);
  EXPECT_EQ(after(1s, kScarce), 0s);
  EXPECT_EQ(after(1s, kFull), 0s);
  EXPECT_EQ(after(1s, kAmple), 0s);
}

}  // namespace
}  // namespace segue::node
