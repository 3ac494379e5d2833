#include "node/shards/shard_leader.h"

#include <gtest/gtest.h>

#include <memory>
#include <utility>
#include <vector>

#include "node/shards/enqueue_plan.h"
#include "node/shards/shard_settler.h"
#include "tests/fakes/fake_command_log.h"
#include "tests/node/shards/host/batches.h"
#include "tests/node/shards/host/memory_data_center_fixture.h"

namespace segue::node {
namespace {

/// A state machine with its own queue table and disk.
struct ShardReplica {
  storage::FakeDiskDataCenter disk;
  MemoryBudget memory{1 << 20};
  QueueTable queues;
  RecordingOutput output;
  CaptureLogger logger;
  AdmissionControl admission{memory, 0, 1 << 20};
  LoopTime clock;
  std::vector<ShardSettler*> unflushed;
  UnloggedTotals unlogged;
  ShardContext context{disk,      queues, output,    logger.logger(), memory,
                       admission, clock,  unflushed, unlogged};
  ShardStateMachine state{ShardId{0}, context};
};

class ShardLeaderTest : public ::testing::Test {
 protected:
  ShardLeaderTest() {
    auto owned = std::make_unique<FakeCommandLog>();
    log = owned.get();
    replica.state.start_serving(nullptr);
    leader.start(std::move(owned));
    replica.state.define(queue, "jobs", QueueDurability::kSync, false,
                         replica.queues.totals_of("/"));
  }

  Status enqueue(std::size_t count) {
    EnqueuePlan plan(replica.state, replica.context, make_batch(count, 10), true);
    plan.offer(queue, {});
    return plan.propose(leader, unlogged, {});
  }

  ShardReplica replica;
  ShardLeader leader{replica.state, replica.context};
  UnloggedMessages unlogged{replica.state, leader, replica.context};
  Queue& queue = *replica.state.add_lane(QueueId{1}).as_queue();
  FakeCommandLog* log = nullptr;
};

TEST_F(ShardLeaderTest, AppliesAndRepliesOnlyAfterCommit) {
  ASSERT_TRUE(enqueue(2).is_ok());
  ASSERT_TRUE(enqueue(3).is_ok());
  leader.reply_after_commit(DeferredConfirm{kRouter, 7});
  EXPECT_EQ(queue.ready(), 0u);
  leader.on_committed(LogIndex{1});
  EXPECT_EQ(queue.ready(), 2u);
  EXPECT_TRUE(replica.output.confirms.empty());
  leader.on_committed(LogIndex{2});
  EXPECT_EQ(queue.ready(), 5u);
  EXPECT_EQ(replica.output.confirms.size(), 1u);
}

class ReplicatedAckTest : public ShardLeaderTest {
 protected:
  ReplicatedAckTest() {
    replica.context.ack_delay = std::chrono::milliseconds(10);
    replica.context.replicated_ack_delay = std::chrono::milliseconds(80);
    replica.state.replica().position.index = 1;
    EXPECT_TRUE(enqueue(1).is_ok());
    leader.on_committed(LogIndex{1});
    ++replica.context.write_number;
  }

  ShardSettler settler{leader, unlogged, replica.context};
};

TEST_F(ReplicatedAckTest, WaitsForTheNextEntryEvenAcrossATick) {
  settler.remove(queue, {1, 1}, RemovalReason::kAcked);
  settler.on_tick();
  EXPECT_EQ(settler.flush_due_in(), replica.context.replicated_ack_delay);
  ASSERT_TRUE(enqueue(1).is_ok());
  EXPECT_EQ(settler.flush_due_in(), Duration::zero());
}

TEST_F(ReplicatedAckTest, WaitsOnlyBrieflyIfItFreesSpaceInAQuota) {
  queue.messages.totals().max_bytes = 1 << 20;
  settler.remove(queue, {1, 1}, RemovalReason::kAcked);
  EXPECT_EQ(settler.flush_due_in(), replica.context.ack_delay);
}

TEST_F(ShardLeaderTest, FailedProposalReleasesItsSequences) {
  log->full = true;
  EXPECT_EQ(enqueue(2).code(), Code::kNoSpace);
  EXPECT_EQ(queue.messages.proposed().next_sequence, Sequence{1});
  EXPECT_FALSE(leader.has_pending());
}

TEST_F(ShardLeaderTest, StateMachineWithoutLeaderReachesTheSameSnapshot) {
  ASSERT_TRUE(enqueue(3).is_ok());
  leader.propose_watermark(queue);
  ASSERT_EQ(log->proposals.size(), 2u);
  leader.on_committed(log->last_index());

  ShardReplica follower;
  for (const Proposal& proposal : log->proposals) {
    const auto command =
        decode_command(SharedBytes::from(proposal.command),
                       proposal.bodies.empty() ? SharedBytes() : proposal.bodies[0]);
    ASSERT_TRUE(command.is_ok());
    follower.state.apply(follower.state.applied().next(), *command);
  }
  EXPECT_EQ(follower.state.lanes().size(), 1u);
  EXPECT_EQ(follower.state.snapshot(), replica.state.snapshot());
}

}  // namespace
}  // namespace segue::node
