#include <gtest/gtest.h>

#include <chrono>
#include <string>
#include <utility>
#include <vector>

#include "common/proto_helpers/throttle.h"
#include "tests/node/shards/host/movable_node.h"

namespace segue::node {
namespace {

class ShardRolesTest : public testing::Test {
 protected:
  using Seconds = std::chrono::seconds;
  static constexpr ShardId kId = MovableNode::kId;

  /// Records dead letters without confirming them.
  struct Outbox final : DeadLetterTransport {
    Step route(std::string_view, const v1::MessageHeader&, RouteWalk&, RoutingBudget&,
               std::vector<DeadLetterTarget>& targets, CatalogIndex& version) override {
      targets = {{QueueId{99}, ShardId{0}}};
      version = CatalogIndex();
      return Step::kDone;
    }
    bool reachable(ShardId) override { return true; }
    void publish(v1::ShardPublish batch, std::vector<SharedBytes>, CatalogIndex) override {
      sent.emplace_back(batch.producer_id(), batch.first_seq());
    }
    std::vector<std::pair<std::string, std::uint64_t>> sent;
  };

  Outbox outbox;
  MovableNode source;
  MovableNode target;
};

TEST_F(ShardRolesTest, AFollowerNeitherServesNorRunsTimers) {
  source.declare_with(1, true, {{"x-message-ttl", 1000}, {"x-expires", 1000}});
  target.follow(source);
  source.send(1, {1});
  source.seal();
  target.catch_up();
  for (MovableNode* node : {&source, &target}) {
    const LogIndex end = node->shard_status().last_index;
    for (int i = 0; i < 3; ++i) node->tick(Seconds(60));
    EXPECT_TRUE(node->confirm_of(node->send(2, {1}))->has_error());
    EXPECT_TRUE(node->get(1, 1).reply.has_error());
    EXPECT_EQ(node->center->state().queues() + node->center->state().ready(), 0u);
    EXPECT_TRUE(node->deletions.empty());
    EXPECT_EQ(node->shard_status().last_index, end);
  }
}

TEST_F(ShardRolesTest, SealsAndEpochsSurviveRestarts) {
  source.declare(1);
  target.follow(source);
  target.take_over(source);
  for (int checkpoints = 0; checkpoints < 2; ++checkpoints) {
    source.recover();
    target.recover();
    EXPECT_EQ(source.shard_status().seal, (SealCommand{7, 9}));
    EXPECT_FALSE(target.shard_status().seal);
    EXPECT_EQ(target.shard_status().epoch, 1u);
    source.checkpoint();
    target.checkpoint();
  }
}

TEST_F(ShardRolesTest, ASealIsNeitherReportedNorLiftedBeforeItCommits) {
  source.declare(1);
  target.follow(source);
  const std::uint64_t batch = source.send(1, {1});
  const auto handover = source.host().seal(kId, {7, 9});
  EXPECT_FALSE(source.shard_status().seal);
  EXPECT_FALSE(source.host().lead(kId, 0, &*handover).is_ok());
  source.run();
  EXPECT_NE(source.confirm_of(batch), nullptr);
  source.lead(0, &*handover);
  EXPECT_EQ(source.drain(), numbered(1));
}

TEST_F(ShardRolesTest, AnInvalidHandoverEqualsARestart) {
  source.declare(1);
  source.declare(2, false);
  source.send(1, {1, 2});
  target.follow(source);
  source.get(1, 1);
  v1::ShardHandover handover = source.seal();
  handover.mutable_lanes(0)->set_cursor(1000);
  target.catch_up();
  target.lead(1, &handover);
  EXPECT_TRUE(target.get(1, 1).messages.at(0).redelivered);
  EXPECT_TRUE(target.drain(2).empty());
}

TEST_F(ShardRolesTest, TransientQueuesAreLoggedOnlyDuringAMoveAndStillRestartEmpty) {
  source.declare(1, false);
  target.follow(source);
  source.send(1, {1});
  source.host().end_export(kId);
  source.send(2, {1});  // must not overtake the uncommitted message
  source.run();
  source.send(3, {1});
  EXPECT_EQ(source.shard_status().last_index, LogIndex{2});
  EXPECT_EQ(source.drain(), numbered(3));
  source.open();
  EXPECT_TRUE(source.drain().empty());
}

TEST_F(ShardRolesTest, ANewLeaderReconcilesWithTheCatalog) {
  source.declare(1);
  source.send(1, {1});
  target.follow(source);
  target.definitions[0].set_id(2);
  target.take_over(source);
  EXPECT_TRUE(target.disk.stored_sequences(QueueId{1}).empty());
  EXPECT_TRUE(target.status(2).available());
}

TEST_F(ShardRolesTest, DroppingAnUnknownQueueCancelsTheConsumersThatCameWithTheShard) {
  const PeerIdentity router{.kind = v1::PEER_KIND_ROUTER, .id = "r1", .incarnation = 1};
  source.center->on_peer_up(kRouter, router);
  source.declare(1);
  source.center->on_consumers_resumed(kRouter);
  source.send(1, {1});
  source.subscribe(7, 1);
  source.run();
  ASSERT_EQ(source.take(7).size(), 1u);

  // The queue has been deleted. The target has just restarted, and drops unknown queues only once
  // its catalog is current.
  target.knows_catalog = false;
  target.follow(source);
  target.definitions.clear();
  target.center->on_peer_up(kRouter, router);
  target.take_over(source);
  target.output->events.clear();
  target.center->end_of_catalog_load();
  ASSERT_EQ(target.output->events.size(), 1u);
  EXPECT_EQ(target.output->events[0].second.consumer(), 7u);
  EXPECT_TRUE(target.output->events[0].second.has_cancelled());
}

TEST_F(ShardRolesTest, ClosingAbandonsACheckpointAndKeepsTheData) {
  source.declare(1);
  source.publish(numbered(2), {1});
  source.run();
  source.disk.finish_on_poll = false;
  source.checkpoint();
  source.subscribe(1, 1);
  source.run();
  source.settle(1, 1, 1);
  source.host().close(kId);
  source.disk.finish_on_poll = true;
  source.run();
  EXPECT_FALSE(source.host().status(kId));
  EXPECT_EQ(source.disk.checkpointed(kId), LogIndex{0});
  source.open();
  EXPECT_EQ(source.drain(), numbered(2));
}

TEST_F(ShardRolesTest, AReadThatEndsDuringASealDoesNotStallTheQueue) {
  source.declare(1);
  source.send(1, {1});
  source.run();
  source.reopen();
  target.follow(source);
  source.subscribe(1, 1);
  source.disk.finish_on_poll = false;
  source.run();
  ASSERT_GT(source.disk.unfinished(), 0u);
  source.disk.finish_on_poll = true;
  source.take_over(source);
  EXPECT_EQ(source.drain(), numbered(1));
}

TEST_F(ShardRolesTest, AFollowerRefusesBadEntriesAndReportsAFullDisk) {
  source.declare(1);
  target.follow(source);
  source.send(1, {1});
  source.send(2, {1});
  source.run();
  EXPECT_EQ(target.host().append(target.entries[1]).code(), Code::kCorruption);
  storage::ReplayedRecord truncated = target.entries[0];
  truncated.bodies = {};
  EXPECT_EQ(target.host().append(truncated).code(), Code::kCorruption);
  target.disk.free_bytes = 0;
  target.tick();
  EXPECT_EQ(target.host().append(target.entries[0]).code(), Code::kNoSpace);
}

TEST_F(ShardRolesTest, ARefusalForAFollowersFullDiskNamesThatNode) {
  source.declare(1);
  source.host().throttle(kId, make_throttle(v1::THROTTLE_DISK_ALARM, "n3"));
  const std::string text = source.confirm_of(source.send(1, {1}))->error().text();
  EXPECT_TRUE(text.ends_with("its replica on node n3 is short of disk space")) << text;
}

TEST_F(ShardRolesTest, ThrottlingRefusesPublishesUntilTheExportEnds) {
  source.declare(1);
  target.follow(source);
  source.host().throttle(kId, make_throttle(v1::THROTTLE_CATCH_UP));
  EXPECT_EQ(source.confirm_of(source.send(1, {1}))->throttle().reason(), v1::THROTTLE_CATCH_UP);
  source.host().end_export(kId);
  source.send(2, {1});
  source.run();
  EXPECT_EQ(source.drain(), numbered(1, 2));
}

TEST_F(ShardRolesTest, AResendToTheNewLeaderGetsTheSameRefusal) {
  source.declare(1);
  source.declare_with(2, true, {{"x-max-length", 1}}, {{"x-overflow", "reject-publish"}});
  source.send(1, {1, 2});
  source.send(2, {1, 2});  // travels in the checkpoint
  target.follow(source);
  source.send(3, {1, 2});  // travels in the log
  target.take_over(source);
  EXPECT_EQ(target.drain(2), numbered(1));
  for (const std::uint64_t seq : {2u, 3u}) {
    const std::uint64_t batch = target.send(seq, {1, 2});
    target.run();
    ASSERT_EQ(target.confirm_of(batch)->refusals_size(), 1);
    EXPECT_EQ(target.confirm_of(batch)->refusals(0).queue_id(), 2u);
  }
  EXPECT_EQ(target.drain(1), numbered(3));
}

TEST_F(ShardRolesTest, LoggedTimeDoesNotGoBackOnALeaderWithASlowerClock) {
  v1::Properties delayed;
  delayed.set_delay_ms(1000);
  source.declare(1);
  source.tick(Seconds(30));
  source.send(1, {1}, delayed);
  target.follow(source);
  target.take_over(source);
  target.send(2, {1}, delayed);
  target.tick(Seconds(31));
  target.run();
  EXPECT_EQ(target.drain(), numbered(2));
}

TEST_F(ShardRolesTest, AnElapsedBackoffDoesNotReturnOnALeaderWithASlowerClock) {
  source.declare_with(1, true, {{"x-retry-delay", 1000}});
  source.send(1, {1});
  target.follow(source);
  source.get(1, 1);
  source.settle(1, 1, 1, v1::OUTCOME_REQUEUE);
  source.tick(Seconds(2));
  target.take_over(source);
  EXPECT_EQ(target.status(1).delayed(), 0u);
  EXPECT_EQ(target.drain(), numbered(1));
}

TEST_F(ShardRolesTest, AKeyThatNoLeaderHasReadYetKeepsItsGroupInOrder) {
  v1::Properties grouped;
  grouped.set_group_id("a");
  source.define(1, true);
  auto& arguments = *source.definitions.back().mutable_arguments();
  arguments["x-message-groups"].set_bool_value(true);
  arguments["x-retry-delay"].set_int_value(1000);
  source.center->add_queue(source.definitions.back());
  for (const std::uint64_t seq : {1u, 2u}) source.send(seq, {1}, grouped);
  target.follow(source);
  source.get(1, 1);
  source.settle(1, 1, 1, v1::OUTCOME_REQUEUE);
  target.take_over(source);
  target.tick(Seconds(2));  // ends the backoff while nobody consumes
  MovableNode third;
  third.follow(target);
  third.take_over(target);
  EXPECT_EQ(third.get(2, 1).messages.size(), 1u);
  EXPECT_TRUE(third.get(3, 1).messages.empty());
}

TEST_F(ShardRolesTest, AVeryWrongClockDoesNotSuspendDelaysOnTheNextLeader) {
  v1::Properties delayed;
  delayed.set_delay_ms(1000);
  source.declare(1);
  source.tick(std::chrono::hours(24));
  source.send(1, {1});
  target.follow(source);
  target.take_over(source);
  target.send(2, {1}, delayed);
  target.tick(Seconds(1));
  target.run();
  EXPECT_EQ(target.drain(), numbered(2));
}

TEST_F(ShardRolesTest, DeadLettersKeepTheirIdsAndNumbersOnANodeWithASlowerClock) {
  source.options.first_dead_number = 5000;
  source.open();
  source.declare_with(1, false, {{"x-max-length", 0}}, {{"x-dead-letter-exchange", "dead"}});
  source.center->forward_dead_letters(outbox);
  source.send(1, {1});
  source.run();
  source.center->dead_letter_listener().on_stored(1);
  target.follow(source);
  target.center->forward_dead_letters(outbox);
  target.take_over(source);
  target.send(2, {1});
  target.run();
  ASSERT_EQ(outbox.sent.size(), 2u);
  EXPECT_EQ(outbox.sent[1], std::make_pair(outbox.sent[0].first, std::uint64_t{5001}));

  // The unconfirmed dead letter is resent after a cancelled move, and after a completed one.
  source.follow(target);
  target.take_over(target);
  source.follow(target);
  source.center->forward_dead_letters(outbox);
  source.take_over(target);
  ASSERT_EQ(outbox.sent.size(), 4u);
  EXPECT_EQ(outbox.sent[2], outbox.sent[1]);
  EXPECT_EQ(outbox.sent[3], outbox.sent[1]);
}

}  // namespace
}  // namespace segue::node
