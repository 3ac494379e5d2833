#include "node/shards/delivery/shard_gate.h"

#include "tests/node/shards/host/memory_data_center_fixture.h"

namespace segue::node {
namespace {

/// Seals a shard whose consumer 1 holds the first of three messages. Lifting the seal restores the
/// consumers in the same way as a move does.
class ShardGateTest : public MemoryDataCenterTest, public PolicySource {
 protected:
  static constexpr std::uint64_t kLink = 77;

  void SetUp() override {
    center->follow_policies(*this);
    connect(kRouter, 1, kLink);
    define(1);
    (*definitions[0].mutable_arguments())["x-single-active-consumer"].set_bool_value(true);
    center->add_queue(definitions[0]);
    center->on_consumers_resumed(kRouter);
    publish(numbered(3), {1});
    subscribe(1, 1, {.prefetch = 1});
    run_until_idle();
    ASSERT_EQ(take(1).size(), 1u);
  }
  void add_shard(ShardId) override {
    for (const auto& definition : definitions) center->add_queue(definition);
  }
  void remove_shard(ShardId) override {}
  bool has_stale_queues() const override { return false; }
  void catch_up(QueueId) override {}
  void describe(QueueId, v1::QueueDescription&) const override {}

  void connect(PeerId peer, std::uint64_t incarnation, std::uint64_t link) {
    center->on_peer_up(
        peer,
        {.kind = v1::PEER_KIND_ROUTER, .id = "r1", .incarnation = incarnation, .link_id = link});
  }
  void seal() {
    center->shards().begin_export(ShardId{kShard}, [](const storage::ReplayedRecord&) {});
    handover = *center->shards().seal(ShardId{kShard}, {1, 1});
    run_until_idle();
  }
  void unseal() {
    ASSERT_TRUE(center->shards().lead(ShardId{kShard}, 0, &handover).is_ok());
    run_until_idle();
  }
  void attach(v1::ShardAttach::Step step, std::uint64_t link = kLink) {
    v1::QueueRequest message;
    message.set_request_id(++last_request);
    message.set_shard(kShard);
    message.mutable_attach()->set_step(step);
    message.mutable_attach()->set_link_id(link);
    center->on_queue_request(kRouter, message);
    run_until_idle();
  }
  bool join(std::uint64_t link = kLink) {
    attach(v1::ShardAttach::STEP_JOIN, link);
    return reply_of(last_request).reply.consumers_kept();
  }
  bool settle_is_returned() {
    v1::PeerSettle message;
    message.set_consumer(1);
    message.set_shard(kShard);
    output->events.clear();
    center->on_settle(kRouter, message);
    return !output->events.empty() && output->events[0].second.has_returned_settle();
  }

  v1::ShardHandover handover;
};

TEST_F(ShardGateTest, ReturnsItemsUntilTheJoinAndDeliversOnlyAfterTheResume) {
  seal();
  EXPECT_TRUE(output->events.back().second.has_returned_command());
  EXPECT_TRUE(confirm_of(publish({"x"}, {1}))->not_leader());
  unseal();
  EXPECT_TRUE(settle_is_returned());
  EXPECT_TRUE(confirm_of(publish_as("p", 1, {"overtaking"}, 1))->has_error());
  EXPECT_TRUE(join());
  EXPECT_FALSE(settle_is_returned());
  settle(1, 1, 1);
  run_until_idle();
  EXPECT_TRUE(take(1).empty());
  attach(v1::ShardAttach::STEP_RESUME);
  EXPECT_EQ(take(1).at(0), (SeenMessage{"m2", false, 0, 2, "key"}));
}

TEST_F(ShardGateTest, AJoinWaitsForTheShardAndMaySkipALeader) {
  seal();
  unseal();
  seal();
  attach(v1::ShardAttach::STEP_JOIN);
  EXPECT_TRUE(output->replies.empty());
  unseal();
  EXPECT_TRUE(reply_of(last_request).reply.consumers_kept());
}

TEST_F(ShardGateTest, RequeuesWithoutCountingIfTheRouterUsedAnotherLink) {
  seal();
  unseal();
  EXPECT_FALSE(join(kLink + 1));
  subscribe(1, 1);
  attach(v1::ShardAttach::STEP_RESUME);
  EXPECT_EQ(take(1).at(0), (SeenMessage{"m1", true, 0, 1, "key"}));
}

TEST_F(ShardGateTest, RequeuesIfTheRouterHasRestarted) {
  seal();
  center->on_peer_lost(kRouter);
  connect(PeerId{2}, 2, kLink + 1);
  unseal();
  EXPECT_EQ(status(1).consumers(), 0u);
  EXPECT_EQ(drain(), numbered(3));
}

TEST_F(ShardGateTest, ReportsALostHandover) {
  seal();
  handover.Clear();
  unseal();
  EXPECT_FALSE(join());
}

TEST_F(ShardGateTest, AHandoverAndItsSuccessorSurviveAMove) {
  subscribe(2, 1);
  subscribe(3, 1, {.prefetch = 1, .priority = 5});
  v1::ConsumerCommand cancel;
  cancel.set_consumer(1);
  cancel.mutable_unsubscribe()->set_hand_over(true);
  center->on_consumer_command(kRouter, cancel);
  subscribe(4, 1, {.priority = 9});
  seal();
  unseal();
  ASSERT_TRUE(join());
  attach(v1::ShardAttach::STEP_RESUME);
  EXPECT_EQ(take_bodies(3), numbered(1, 2));
  EXPECT_TRUE(output->deliveries.empty());
}

TEST_F(ShardGateTest, ACancelledActiveConsumerStaysTheFirstCandidateUntilItSettles) {
  subscribe(3, 1);
  subscribe(2, 1);
  unsubscribe(1, false);
  seal();
  unseal();
  ASSERT_TRUE(join());
  attach(v1::ShardAttach::STEP_RESUME);
  EXPECT_TRUE(output->deliveries.empty());
  settle(1, 1, 1, v1::OUTCOME_REQUEUE);
  run_until_idle();
  EXPECT_EQ(take_bodies(3), numbered(3));
}

}  // namespace
}  // namespace segue::node
