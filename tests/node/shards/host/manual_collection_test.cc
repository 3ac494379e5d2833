// Tests `segue gc run` on a node with a fake disk.

#include <gtest/gtest.h>

#include "tests/node/shards/host/memory_data_center_fixture.h"

namespace segue::node {
namespace {

class ManualRun : public MemoryDataCenterTest {
 protected:
  static constexpr std::uint32_t kOtherShard = 7;
  static constexpr std::uint64_t kEntireNode = 0;

  ManualRun() {
    declare(1);
    declare(2, true, false, kOtherShard);
    publish({"a", "b"}, {1});
    publish({"c"}, {2}, kOtherShard);
    run_until_idle();
  }

  v1::QueueReply collect(std::uint64_t queue,
                         v1::CollectGarbage::Action action = v1::CollectGarbage::ACTION_RUN) {
    v1::QueueRequest message;
    message.set_queue_id(queue);
    message.mutable_collect_garbage()->set_action(action);
    return request(message).reply;
  }
  bool node_is_running() {
    return collect(kEntireNode, v1::CollectGarbage::ACTION_STATUS).garbage().running();
  }
  bool queue_is_running(std::uint64_t queue) {
    v1::QueueRequest message;
    message.set_queue_id(queue);
    message.mutable_list_segments();
    return request(message).reply.segments().running();
  }
  void pass_ticks(int ticks = 3) {
    for (int i = 0; i < ticks; ++i) {
      tick();
      run_until_idle();
    }
  }
  std::uint64_t stored(std::uint64_t queue) const { return disk.stored(QueueId{queue}).messages; }
};

TEST_F(ManualRun, CheckpointsTheShardOfTheQueueBeforeItCollects) {
  disk.finish_on_poll = false;
  collect(1);
  pass_ticks();
  EXPECT_TRUE(disk.gc_commands.empty());
  EXPECT_TRUE(queue_is_running(1));
  EXPECT_FALSE(queue_is_running(2));
  disk.finish_on_poll = true;
  pass_ticks();
  EXPECT_EQ(stored(1), 2u);
  EXPECT_EQ(stored(2), 0u);
  EXPECT_EQ(disk.gc_commands.size(), 1u);
  EXPECT_FALSE(queue_is_running(1));
}

TEST_F(ManualRun, CheckpointsAllShardsWithoutAQueue) {
  EXPECT_TRUE(collect(kEntireNode).garbage().running());
  pass_ticks();
  EXPECT_EQ(stored(1), 2u);
  EXPECT_EQ(stored(2), 1u);
  EXPECT_FALSE(node_is_running());
}

TEST_F(ManualRun, DoesNotRelyOnACheckpointThatBeganEarlier) {
  disk.finish_on_poll = false;
  disk.wanted_checkpoints = {ShardId{kShard}};
  pass_ticks();
  publish({"late"}, {1});
  run_until_idle();
  collect(1);
  pass_ticks();
  disk.finish_on_poll = true;
  pass_ticks();
  EXPECT_EQ(stored(1), 3u);
  EXPECT_EQ(disk.gc_commands.size(), 1u);
}

TEST_F(ManualRun, RepeatedRequestsShareOneRound) {
  disk.finish_on_poll = false;
  for (int i = 0; i < 100; ++i) {
    publish({"more"}, {1});
    collect(1);
    tick();
  }
  disk.finish_on_poll = true;
  pass_ticks();
  EXPECT_EQ(stored(1), 102u);
  EXPECT_EQ(disk.gc_commands.size(), 2u);
}

TEST_F(ManualRun, WritesNoMessagesIfTheyMayNotFit) {
  disk.free_bytes = 1;
  collect(1);
  pass_ticks();
  EXPECT_EQ(stored(1), 0u);
  EXPECT_EQ(disk.gc_commands.size(), 1u);
}

TEST_F(ManualRun, CollectsIfTheCheckpointFails) {
  for (Status* const result : {&disk.store_result, &disk.checkpoint_result}) {
    disk.store_result = {};
    *result = Status(Code::kNoSpace, "no space left");
    disk.gc_commands.clear();
    collect(1);
    pass_ticks(20);
    EXPECT_EQ(disk.checkpointed(ShardId{kShard}), LogIndex{0});
    EXPECT_EQ(disk.gc_commands.size(), 1u);
    EXPECT_FALSE(node_is_running());
  }
}

TEST_F(ManualRun, EndsIfTheQueueIsDeletedOrCollectionIsPaused) {
  collect(1);
  collect(2);
  tick();
  center->remove_queue(QueueId{1});
  collect(kEntireNode, v1::CollectGarbage::ACTION_PAUSE);
  pass_ticks();
  EXPECT_EQ(disk.gc_commands.size(), 1u);  // only the pause
  EXPECT_FALSE(node_is_running());
}

}  // namespace
}  // namespace segue::node
