#include "tests/router/delivery/delivery_path_fixture.h"

namespace segue::router {
namespace {

TEST_F(DeliveryPathTest, SettlesInRanges) {
  const std::uint64_t id = start_consumer(7);
  deliver(id, 1, 10);
  client->next();
  settle(7, 2, 5, 0, v1::OUTCOME_REJECT);
  const auto settles = n1.settles();
  ASSERT_EQ(settles.size(), 1u);
  EXPECT_EQ(settles[0].consumer(), id);
  EXPECT_EQ(settles[0].confirm_id(), 0u);
  EXPECT_EQ(settles[0].settled(0).tags().first(), 2u);
  EXPECT_EQ(settles[0].settled(0).tags().last(), 5u);
  EXPECT_EQ(settles[0].settled(0).outcome(), v1::OUTCOME_REJECT);
  EXPECT_TRUE(client->quiet());
}

TEST_F(DeliveryPathTest, ConfirmsASettleWhenTheNodeDoes) {
  const std::uint64_t id = start_consumer(7);
  deliver(id, 1, 2);
  client->next();
  settle(7, 1, 2, 99);
  const auto settles = n1.settles();
  ASSERT_NE(settles.at(0).confirm_id(), 0u);
  EXPECT_TRUE(client->quiet());
  settle_ok("n1", id, settles[0].confirm_id());
  const auto ok = client->next();
  EXPECT_EQ(ok.settle_ok().confirm_id(), 99u);
  EXPECT_FALSE(ok.settle_ok().has_error());
}

TEST_F(DeliveryPathTest, ConfirmsTheSettleThatEmptiedADeletedPartition) {
  v1::QueueDefinition queue = queues["a"];
  for (const std::uint64_t id : {100, 101}) {
    v1::Partition& partition = *queue.add_partitions();
    partition.set_id(id);
    partition.set_count(1);
    partition.set_shard(2);
  }
  queue.mutable_partitions(1)->set_state(v1::Partition::STATE_DRAINING);
  const auto update = [&] {
    *next_entry().add_changes()->mutable_queue_updated() = queue;
    feed();
  };
  update();
  consume(7);
  subscribed("n1", n1.commands().at(0).consumer());
  std::uint64_t old = 0;
  for (const v1::ConsumerCommand& command : n2.commands()) {
    if (!command.has_subscribe()) continue;
    subscribed("n2", command.consumer());
    if (command.subscribe().queue_id() == 101) old = command.consumer();
  }
  ASSERT_TRUE(client->next_reply().has_consume_ok());
  from_node("n2", delivery(old, 1, 1, "x"), "x");
  ASSERT_TRUE(client->next().has_deliver());
  settle(7, 1, 1, 99);

  // The deletion comes from the catalog leader, so it can overtake the reply of n2.
  queue.mutable_partitions()->RemoveLast();
  update();
  const v1::SettleOk result = client->next().settle_ok();
  EXPECT_EQ(result.confirm_id(), 99u);
  EXPECT_EQ(result.error().text(), "");
}

TEST_F(DeliveryPathTest, ReportsTagsThatWereNeverDelivered) {
  const std::uint64_t id = start_consumer(7);
  deliver(id, 1, 2);
  client->next();
  settle(7, 2, 9, 99);
  const auto settles = n1.settles();
  EXPECT_EQ(settles.at(0).settled(0).tags().last(), 2u);
  settle_ok("n1", id, settles[0].confirm_id());
  EXPECT_EQ(client->next().settle_ok().error().code(), number(Code::kPreconditionFailed));
  settle(7, 50, 50, 100);
  EXPECT_EQ(client->next().settle_ok().error().code(), number(Code::kPreconditionFailed));
  EXPECT_TRUE(n1.settles().empty());
  settle(8, 1, 1, 101);
  EXPECT_EQ(client->next().settle_ok().confirm_id(), 101u);
  settle(7, 50, 50);  // an invalid tag gets an error reply even if no confirmation was requested
  const auto unasked = client->next();
  EXPECT_EQ(unasked.settle_ok().confirm_id(), 0u);
  EXPECT_TRUE(unasked.settle_ok().has_error());
  settle(7, 0, 5, 102);
  EXPECT_TRUE(client->next().settle_ok().has_error());
  settle(7, 2, 1, 103);
  EXPECT_TRUE(client->next().settle_ok().has_error());
  settle(7, 1, 1, 104, v1::OUTCOME_UNSPECIFIED);
  EXPECT_TRUE(client->next().settle_ok().has_error());
  settle(7, 1, ~0ull, 105);
  EXPECT_EQ(n1.settles().at(0).settled(0).tags().last(), 2u);
}

TEST_F(DeliveryPathTest, ForwardsTheNodesSettleErrors) {
  const std::uint64_t id = start_consumer(7);
  deliver(id, 1, 2);
  client->next();
  settle(7, 1, 2, 99);
  settle_ok("n1", id, n1.settles().at(0).confirm_id(), Code::kPreconditionFailed);
  EXPECT_EQ(client->next().settle_ok().error().code(), number(Code::kPreconditionFailed));
  settle(7, 1, 2);
  settle_ok("n1", id, 0, Code::kPreconditionFailed);
  EXPECT_TRUE(client->next().settle_ok().has_error());
}

TEST_F(DeliveryPathTest, IgnoresStaleTagsUnlessAConfirmIsRequested) {
  const std::uint64_t id = start_consumer(7);
  deliver(id, 1, 3);
  client->next();
  down("n1");
  up("n1");
  reclaimed("n1", id, {});
  EXPECT_EQ(client->next().revoked().reason(), v1::REVOKE_REASON_REQUEUED);
  settle(7, 1, 2);
  EXPECT_TRUE(client->quiet());
  // An ack that requests confirmation fails, because the message will be redelivered.
  settle(7, 3, 3, 50);
  EXPECT_EQ(client->next().settle_ok().error().code(), number(Code::kShardUnavailable));
  deliver(id, 4, 2);
  client->next();
  settle(7, 2, 4, 51);
  const auto settles = n1.settles();
  ASSERT_EQ(settles.size(), 1u);
  ASSERT_EQ(settles[0].settled_size(), 1);
  EXPECT_EQ(settles[0].settled(0).tags().first(), 4u);
  EXPECT_EQ(settles[0].settled(0).tags().last(), 4u);
  settle_ok("n1", id, settles[0].confirm_id());
  EXPECT_EQ(client->next().settle_ok().error().code(), number(Code::kShardUnavailable));
}

TEST_F(DeliveryPathTest, RecognizesStaleTagsOfCancelledConsumers) {
  // Cancel the consumer, then disconnect the node.
  const std::uint64_t id = start_consumer(7);
  deliver(id, 1, 3);
  client->next();
  cancel(7, 2);
  v1::QueueReply fence;
  fence.set_request_id(n1.requests().at(0).request_id());
  queue_reply("n1", fence);
  EXPECT_EQ(client->next_reply().request_id(), 2u);
  down("n1");
  up("n1");
  reclaimed("n1", id, {});
  EXPECT_EQ(client->next().revoked().reason(), v1::REVOKE_REASON_REQUEUED);
  settle(7, 1, 1);
  EXPECT_TRUE(client->quiet());
  settle(7, 2, 3, 50);
  EXPECT_EQ(client->next().settle_ok().error().code(), number(Code::kShardUnavailable));
  // An undelivered tag and an unknown consumer are still invalid.
  settle(7, 3, 4, 51);
  EXPECT_EQ(client->next().settle_ok().error().code(), number(Code::kPreconditionFailed));
  settle(9, 1, 1, 52);
  EXPECT_EQ(client->next().settle_ok().error().code(), number(Code::kPreconditionFailed));
  EXPECT_TRUE(n1.settles().empty());
}

TEST_F(DeliveryPathTest, RecognizesStaleTagsOfConsumersCancelledDuringAnOutage) {
  // The node disconnects during the first cancel, and is still down during the second.
  const std::uint64_t first = start_consumer(7);
  const std::uint64_t second = start_consumer(8);
  for (const std::uint64_t id : {first, second}) {
    deliver(id, 1, 3);
    client->next();
  }
  cancel(7, 2);
  down("n1");
  EXPECT_EQ(client->next_reply().request_id(), 2u);
  cancel(8, 3);
  EXPECT_EQ(client->next_reply().request_id(), 3u);
  up("n1");
  for (const std::uint64_t id : {first, second}) {
    reclaimed("n1", id, {});
    EXPECT_EQ(client->next().revoked().reason(), v1::REVOKE_REASON_REQUEUED);
  }
  for (const std::uint64_t consumer : {7, 8}) {
    settle(consumer, 1, 3, 50 + consumer);
    EXPECT_EQ(client->next().settle_ok().error().code(), number(Code::kShardUnavailable));
  }
  EXPECT_TRUE(n1.settles().empty());
}

TEST_F(DeliveryPathTest, RejectsSettlesForAFullySettledCancelledConsumer) {
  const std::uint64_t id = start_consumer(7);
  deliver(id, 1, 3);
  client->next();
  settle(7, 1, 3);
  cancel(7, 2);
  v1::QueueReply fence;
  fence.set_request_id(n1.requests().at(0).request_id());
  queue_reply("n1", fence);
  client->next();
  down("n1");
  up("n1");
  settle(7, 1, 3, 50);
  EXPECT_EQ(client->next().settle_ok().error().code(), number(Code::kPreconditionFailed));
}

// A duplicate settle must not remove a cancelled consumer that still has unsettled deliveries.
TEST_F(DeliveryPathTest, ATagSettledTwiceCountsOnce) {
  const std::uint64_t id = start_consumer(7);
  deliver(id, 1, 2);
  client->next();
  settle(7, 1, 1);
  cancel(7, 2);
  v1::QueueReply fence;
  fence.set_request_id(n1.requests().at(0).request_id());
  queue_reply("n1", fence);
  EXPECT_EQ(client->next_reply().request_id(), 2u);
  EXPECT_EQ(n1.settles().size(), 1u);
  settle(7, 1, 1, 50);
  const auto again = n1.settles();
  ASSERT_EQ(again.size(), 1u);
  settle_ok("n1", id, again.at(0).confirm_id(), Code::kPreconditionFailed);
  EXPECT_EQ(client->next().settle_ok().error().code(), number(Code::kPreconditionFailed));
  settle(7, 2, 2);
  EXPECT_EQ(n1.settles().size(), 1u);
}

TEST_F(DeliveryPathTest, FailsUnconfirmedSettlesWhenTheNodeDisconnects) {
  const std::uint64_t id = start_consumer(7);
  deliver(id, 1, 3);
  client->next();
  settle(7, 1, 3, 50);
  down("n1");
  const auto ok = client->next();
  EXPECT_EQ(ok.settle_ok().confirm_id(), 50u);
  EXPECT_EQ(ok.settle_ok().error().code(), number(Code::kShardUnavailable));
}

}  // namespace
}  // namespace segue::router
