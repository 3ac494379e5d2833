#include "router/nodes/shard_routes.h"

#include "tests/router/delivery/delivery_path_fixture.h"

namespace segue::router {
namespace {

/// Pauses shard 0, which holds queue `a`, or moves it from n1 to n2.
class ShardRoutesTest : public DeliveryPathTest {
 protected:
  void move_to_n2() {
    v1::ShardPlacement& placement = *next_entry().add_changes()->mutable_shard_assigned();
    placement.set_node("n2");
    placement.set_epoch(1);
    feed();
  }
  /// Answers the node's only request, which must be `step`. Returns the link id in it.
  std::uint64_t answer(const std::string& node, v1::ShardAttach::Step step, bool kept = true) {
    const auto requests = (node == "n1" ? n1 : n2).requests();
    EXPECT_EQ(requests.size(), 1u);
    EXPECT_TRUE(requests.at(0).has_attach());
    EXPECT_EQ(requests[0].attach().step(), step);
    v1::QueueReply reply;
    reply.set_request_id(requests[0].request_id());
    reply.set_consumers_kept(kept);
    queue_reply(node, reply);
    return requests[0].attach().link_id();
  }
  void return_publish(const FakeNode::Publish& sent) {
    v1::NodeFrame frame;
    v1::ShardConfirm& refusal = *frame.mutable_confirms()->add_confirms();
    refusal.set_batch_id(sent.publish.batch_id());
    refusal.set_not_leader(true);
    refusal.mutable_error()->set_code(number(Code::kShardUnavailable));
    from_node("n1", frame);
  }
  void return_settle() {
    v1::NodeFrame frame;
    *frame.mutable_consumer_events()->add_events()->mutable_returned_settle() = n1.settles().at(0);
    from_node("n1", frame);
  }
  std::uint64_t consumer_with_two_deliveries() {
    const std::uint64_t id = start_consumer(1);
    deliver(id, 1, 2);
    EXPECT_TRUE(client->next().has_deliver());
    return id;
  }
};

TEST_F(ShardRoutesTest, PublishesFollowInOrderWithoutTellingTheClient) {
  client->publish_to("a", 1);
  move_to_n2();
  client->publish_to("a", 2);
  return_publish(n1.publishes().at(0));
  answer("n1", v1::ShardAttach::STEP_LEAVE);
  EXPECT_TRUE(n2.publishes().empty());
  answer("n2", v1::ShardAttach::STEP_JOIN);
  const auto resent = n2.publishes();
  ASSERT_EQ(resent.size(), 2u);
  EXPECT_EQ(resent[0].publish.first_seq(), 1u);
  EXPECT_TRUE(resent[0].publish.resumes());
  EXPECT_TRUE(client->quiet());
}

TEST_F(ShardRoutesTest, ACancelledMoveRepeatsEvenARequestThatIsNotIdempotent) {
  v1::Request purge;
  purge.mutable_queue_purge()->set_name("a");
  client->request(1, purge);
  v1::QueueReply refusal;
  refusal.set_request_id(n1.requests().at(0).request_id());
  refusal.set_not_leader(true);
  queue_reply("n1", refusal);
  answer("n1", v1::ShardAttach::STEP_JOIN);
  EXPECT_TRUE(n1.requests().at(1).has_purge());
  EXPECT_TRUE(client->quiet());
}

TEST_F(ShardRoutesTest, ACancelledMoveEndsThePublishBackoff) {
  client->publish_to("a", 1);
  client->publish_to("a", 2);
  const auto sent = n1.publishes();
  refuse("n1", sent.at(0).publish.batch_id(), Code::kShardBlocked, "a move is catching up");
  return_publish(sent.at(1));
  answer("n1", v1::ShardAttach::STEP_JOIN);
  EXPECT_EQ(n1.publishes().size(), 2u);
}

TEST_F(ShardRoutesTest, ALongPauseBlocksAndThenRejectsOnlyThatShard) {
  create_queue("b", 1);
  client->publish_to("a", 1);
  return_publish(n1.publishes().at(0));
  client->publish_to("b", 2);
  EXPECT_EQ(n1.publishes().size(), 1u);
  advance(seconds(1));
  EXPECT_TRUE(client->next().has_blocked());
  for (Duration waited{}; waited < config.timeouts.shard_unavailable_timeout;
       waited += seconds(1)) {
    v1::ClientFrame heartbeat;
    heartbeat.mutable_heartbeat();
    client->send(heartbeat);
    advance(seconds(1));
  }
  std::string frames;
  while (!client->quiet()) frames += client->next().DebugString();
  EXPECT_NE(frames.find("SHARD_UNAVAILABLE"), std::string::npos) << frames;
  EXPECT_EQ(frames.find("may have been stored"), std::string::npos) << frames;
}

TEST_F(ShardRoutesTest, LateDeliveriesArriveAndSettlesKeepTheirOrder) {
  const std::uint64_t id = consumer_with_two_deliveries();
  settle(1, 1, 1, 9);
  move_to_n2();
  settle(1, 2, 2);
  deliver(id, 3, 1);
  EXPECT_EQ(client->next().deliver().first_tag(), 3u);
  return_settle();
  answer("n1", v1::ShardAttach::STEP_LEAVE);
  down("n1");
  EXPECT_EQ(answer("n2", v1::ShardAttach::STEP_JOIN), 101u);
  EXPECT_EQ(n2.frames.back().frame.queue_requests().requests(0).attach().step(),
            v1::ShardAttach::STEP_RESUME);
  EXPECT_TRUE(n2.commands().empty());
  const auto resent = n2.settles();
  ASSERT_EQ(resent.size(), 2u);
  EXPECT_EQ(resent[0].settled(0).tags().first(), 1u);
  settle_ok("n2", id, resent[0].confirm_id());
  EXPECT_EQ(client->next().settle_ok().ShortDebugString(), "confirm_id: 9");
  from_node("n2", delivery(id, 4, 1, "x"), "x");
  EXPECT_EQ(client->next().deliver().first_tag(), 4u);
}

TEST_F(ShardRoutesTest, ALostHandoverResubscribesOnlyThatShard) {
  const std::uint64_t id = consumer_with_two_deliveries();
  consume(2, "c");
  n2.commands();
  move_to_n2();
  settle(1, 1, 1, 9);
  answer("n1", v1::ShardAttach::STEP_LEAVE);
  answer("n2", v1::ShardAttach::STEP_JOIN, false);
  EXPECT_EQ(client->next().settle_ok().error().code(), number(Code::kShardUnavailable));
  EXPECT_TRUE(n2.settles().empty());
  const auto commands = n2.commands();
  ASSERT_EQ(commands.size(), 1u);
  EXPECT_EQ(commands[0].subscribe().queue_id(), a);
  const auto& runs = commands[0].subscribe().reclaim().runs();
  ASSERT_EQ(runs.size(), 2);
  EXPECT_EQ(runs[0].state(), v1::HeldRun::STATE_ACKED);
  reclaimed("n2", id, {{1, 2}});
  from_node("n2", delivery(id, 3, 1, "x"), "x");
  EXPECT_EQ(client->next().deliver().first_tag(), 3u);
}

TEST_F(ShardRoutesTest, ClaimsNoConsumersAfterTheLinkToTheSourceFails) {
  consumer_with_two_deliveries();
  client->publish_to("a", 1);
  move_to_n2();
  down("n1");
  EXPECT_EQ(answer("n2", v1::ShardAttach::STEP_JOIN, false), 0u);
  EXPECT_EQ(n2.commands().size(), 1u);
  EXPECT_EQ(n2.publishes().size(), 1u);
}

TEST_F(ShardRoutesTest, GivesUpTheSubscriptionsInsteadOfDeferringTooMuch) {
  start({}, 4 << 20);
  SetUp();
  consumer_with_two_deliveries();
  settle(1, 1, 1);
  return_settle();
  for (int i = 0; i < 5000; ++i) settle(1, 2, 2, 0, v1::OUTCOME_EXTEND);
  EXPECT_EQ(answer("n1", v1::ShardAttach::STEP_JOIN), 101u);
  EXPECT_EQ(answer("n1", v1::ShardAttach::STEP_JOIN, false), 0u);
  EXPECT_TRUE(n1.settles().empty());
  EXPECT_TRUE(n1.commands().at(0).has_subscribe());
}

}  // namespace
}  // namespace segue::router
