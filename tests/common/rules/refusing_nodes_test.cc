#include "common/rules/refusing_nodes.h"

#include <google/protobuf/text_format.h>
#include <gtest/gtest.h>

#include <utility>
#include <vector>

namespace segue {
namespace {

TEST(RefusingNodes, AFullDiskCountsAtOnceAndAnyOtherAlarmAfterASecond) {
  for (const auto& [text, refuses] : {
           std::pair("disk_free_bytes: 10 capacity {free_disk_limit_bytes: 10}", false),
           std::pair("disk_free_bytes: 9 capacity {free_disk_limit_bytes: 10}", true),
           std::pair("refuses_publishes: true", true),
           std::pair("blocked_by: ALARM_MEMORY alarm_ms: 999", false),
           std::pair("blocked_by: ALARM_MEMORY alarm_ms: 1000", true),
           std::pair("blocked_by: ALARM_DISK alarm_ms: 1000", true),
       }) {
    v1::NodeState state;
    ASSERT_TRUE(google::protobuf::TextFormat::ParseFromString(text, &state));
    EXPECT_EQ(refuses_publishes(state), refuses) << text;
  }
}

TEST(RefusingNodes, AShardDependsOnItsLeaderAndItsInSyncReplicas) {
  v1::ShardPlacement shard;
  ASSERT_TRUE(google::protobuf::TextFormat::ParseFromString(
      "node: 'leader' home: 'behind' "
      "replica_set {replicas {node: 'member' in_sync: true} replicas {node: 'behind'}}",
      &shard));
  for (const auto& [node, refuses] : {std::pair("leader", true), std::pair("member", true),
                                      std::pair("behind", false), std::pair("other", false)}) {
    RefusingNodes refusing;
    refusing[node] = "disk";
    EXPECT_EQ(refuses_publishes(shard, refusing), refuses) << node;
  }
}

TEST(RefusingNodes, TheLastCandidatesAreKept) {
  std::vector<int> candidates = {3, 2, 1};
  avoid_if_possible(candidates, [](int number) { return number == 2; });
  EXPECT_EQ(candidates, (std::vector{3, 1}));
  avoid_if_possible(candidates, [](int) { return true; });
  EXPECT_EQ(candidates, (std::vector{3, 1}));
}

}  // namespace
}  // namespace segue
