#include "router/delivery/consumer_arguments.h"
#include "tests/router/delivery/delivery_path_fixture.h"

namespace segue::router {
namespace {

TEST_F(DeliveryPathTest, SubscribesAtTheQueuesNode) {
  consume(7);
  // The router sends two frames when it connects to a node. The third is the subscription.
  ASSERT_EQ(n1.frames.size(), 3u);
  EXPECT_EQ(n1.frames.back().frame.catalog_index(), 2u);
  const auto commands = n1.commands();
  ASSERT_EQ(commands.size(), 1u);
  EXPECT_EQ(commands[0].subscribe().queue_id(), a);
  EXPECT_EQ(commands[0].subscribe().prefetch_count(), 100u);
  EXPECT_EQ(commands[0].subscribe().window_bytes(), config.limits.delivery_window_bytes);
  EXPECT_EQ(commands[0].subscribe().session(), session_id);
  EXPECT_TRUE(client->quiet());
  subscribed("n1", commands[0].consumer());
  EXPECT_EQ(client->next_reply().consume_ok().consumer(), 7u);
}

TEST_F(DeliveryPathTest, RefusesConsumersThatBreakTheRules) {
  consume(1, "missing");
  EXPECT_EQ(consume_error(), number(Code::kNotFound));
  consume(0);
  EXPECT_EQ(consume_error(), number(Code::kNotAllowed));
  consume(1);
  consume(1);
  EXPECT_EQ(consume_error(), number(Code::kNotAllowed));
  v1::SessionOwner owner;
  owner.set_router_id("r1");
  owner.set_router_incarnation(router->incarnation());
  owner.set_session_id(session_id + 1);
  create_queue("theirs", 0, &owner);
  owner.set_session_id(session_id);
  create_queue("mine", 0, &owner);
  consume(2, "theirs");
  EXPECT_EQ(consume_error(), number(Code::kResourceLocked));
  consume(2, "mine");
  EXPECT_TRUE(client->quiet());
}

TEST_F(DeliveryPathTest, EndsADisplacedConsumerWhicheverNodeReportsIt) {
  v1::Request request;
  request.mutable_consume()->set_queue("a");
  request.mutable_consume()->set_consumer(5);
  request.mutable_consume()->set_displace(true);
  request.mutable_consume()->set_reports_positions(true);
  client->request(1, request);
  const v1::ConsumerCommand command = n1.commands().at(0);
  const v1::Subscribe& terms = command.subscribe();
  EXPECT_TRUE(terms.displace() && terms.exclusive() && terms.reports_positions());
  subscribed("n1", command.consumer());
  EXPECT_TRUE(client->next_reply().has_consume_ok());

  v1::NodeFrame frame;
  v1::ConsumerEvent& event = *frame.mutable_consumer_events()->add_events();
  event.set_consumer(command.consumer());
  event.mutable_cancelled()->mutable_cause()->set_reason(v1::ErrorCause::CONSUMER_DISPLACED);
  from_node("n2", frame);
  EXPECT_EQ(client->next().consumer_cancelled().reason().cause().reason(),
            v1::ErrorCause::CONSUMER_DISPLACED);
  EXPECT_TRUE(n1.commands().at(0).unsubscribe().interrupted());
}

TEST_F(DeliveryPathTest, RefusesToDisplaceTheConsumersOfAStreamOrAPartitionedQueue) {
  v1::Consume request;
  request.set_displace(true);
  request.set_prefetch_count(1);
  v1::QueueDefinition ordinary;
  v1::QueueDefinition stream;
  (*stream.mutable_arguments())["x-queue-type"].set_string_value("stream");
  v1::QueueDefinition partitioned;
  partitioned.add_partitions()->set_count(2);
  v1::Subscribe terms;
  EXPECT_TRUE(read_consumer_arguments(request, ordinary, {}, 0, terms).is_ok());
  for (const v1::QueueDefinition& queue : {stream, partitioned}) {
    EXPECT_EQ(read_consumer_arguments(request, queue, {}, 0, terms).code(),
              Code::kPreconditionFailed);
  }
}

TEST_F(DeliveryPathTest, DoesNotLetANumberBeUsedAgainAfterItsConsumerEnded) {
  const std::uint64_t id = start_consumer(5);
  cancelled("n1", id, Code::kNotFound);
  EXPECT_EQ(client->next().consumer_cancelled().consumer(), 5u);
  consume(5);
  EXPECT_EQ(consume_error(), number(Code::kNotAllowed));
}

TEST_F(DeliveryPathTest, DetectsReuseOfTheLargestConsumerNumbers) {
  const std::uint64_t consumers[] = {UINT64_MAX, 1, UINT64_MAX - 1};
  for (const std::uint64_t consumer : consumers) start_consumer(consumer);
  for (const std::uint64_t consumer : consumers) {
    consume(consumer);
    EXPECT_EQ(consume_error(), number(Code::kNotAllowed));
  }
}

TEST_F(DeliveryPathTest, ConsumerNumbersWithGapsDoNotRunOut) {
  start({.max_consumers_per_session = 2});
  SetUp();
  start_consumer(1);
  for (std::uint64_t consumer = 10; consumer < 100; consumer += 10) {
    cancelled("n1", start_consumer(consumer), Code::kNotFound);
    ASSERT_TRUE(client->next().has_consumer_cancelled());
  }
  for (const std::uint64_t used : {1u, 90u}) {
    consume(used);
    EXPECT_EQ(consume_error(), number(Code::kNotAllowed));
  }
}

TEST_F(DeliveryPathTest, BoundsTheConsumersOfASession) {
  LimitsConfig limits;
  limits.max_consumers_per_session = 2;
  start(limits);
  begin();
  create_queue("a", 0);
  client.emplace(*router, clients, "c1");
  client->open();
  consume(1);
  consume(2);
  consume(3);
  EXPECT_EQ(consume_error(), number(Code::kResourceError));
}

TEST_F(DeliveryPathTest, GivesTheManyConsumersOfASessionSmallerWindows) {
  std::vector<std::uint64_t> windows;
  for (std::uint64_t number = 1; number <= 200; ++number) {
    consume(number);
    windows.push_back(n1.commands().at(0).subscribe().window_bytes());
  }
  const std::uint64_t full = config.limits.delivery_window_bytes;
  EXPECT_EQ(windows[0], full);
  EXPECT_EQ(windows[3], full);
  EXPECT_EQ(windows[7], full / 4);
  EXPECT_EQ(windows[199], 256u << 10);
}

TEST_F(DeliveryPathTest, ForwardsTheNodesRefusal) {
  consume(1);
  const auto commands = n1.commands();
  cancelled("n1", commands.at(0).consumer(), Code::kAccessRefused);
  EXPECT_EQ(consume_error(), number(Code::kAccessRefused));
  EXPECT_TRUE(client->quiet());
}

TEST_F(DeliveryPathTest, ForwardsDeliveriesUnchanged) {
  const std::uint64_t id = start_consumer(7);
  v1::NodeFrame frame = delivery(id, 1, 2, "aabb");
  const std::string batch = frame.deliveries().deliveries(0).batch();
  from_node("n1", frame, "aabb");
  const auto got = client->next();
  ASSERT_TRUE(got.has_deliver());
  EXPECT_EQ(got.deliver().consumer(), 7u);
  EXPECT_EQ(got.deliver().first_tag(), 1u);
  EXPECT_EQ(got.deliver().batch().SerializeAsString(), batch);
  EXPECT_EQ(client->last_body, "aabb");
}

TEST_F(DeliveryPathTest, SharesTheBodiesOfAFrameAmongItsDeliveries) {
  const std::uint64_t id = start_consumer(7);
  v1::NodeFrame frame = delivery(id, 1, 1, "first");
  *frame.mutable_deliveries()->add_deliveries() =
      delivery(id, 2, 1, "second").deliveries().deliveries(0);
  from_node("n1", frame, "firstsecond");
  client->next();
  EXPECT_EQ(client->last_body, "first");
  EXPECT_EQ(client->next().deliver().first_tag(), 2u);
  EXPECT_EQ(client->last_body, "second");
}

TEST_F(DeliveryPathTest, RejectsInvalidDeliveries) {
  const std::uint64_t id = start_consumer(7);
  const auto status_of = [&](v1::NodeFrame frame, const std::string& bodies) {
    return router->on_node_frame("n1", frame, SharedBytes::from(bodies)).code();
  };
  EXPECT_EQ(status_of(delivery(id, 1, 1, "xx"), "x"), Code::kFrameError);
  EXPECT_EQ(status_of(delivery(id, 1, 1, "x"), "xx"), Code::kFrameError);
  EXPECT_EQ(status_of(delivery(id, 5, 1, "x"), "x"), Code::kFrameError);
}

TEST_F(DeliveryPathTest, RepliesToConsumeBeforeForwardingAnEarlyDelivery) {
  consume(7);
  const std::uint64_t id = n1.commands().at(0).consumer();
  deliver(id, 1, 1);
  EXPECT_TRUE(client->next_reply().has_consume_ok());
  EXPECT_TRUE(client->next().has_deliver());
  subscribed("n1", id);
  EXPECT_TRUE(client->quiet());
}

TEST_F(DeliveryPathTest, ForwardsReceiptsToTheNode) {
  const std::uint64_t id = start_consumer(7);
  deliver(id, 1, 5);
  client->next();
  v1::ClientFrame frame;
  frame.mutable_received()->set_consumer(7);
  frame.mutable_received()->set_tag(4);
  client->send(frame);
  auto commands = n1.commands();
  ASSERT_EQ(commands.size(), 1u);
  EXPECT_EQ(commands[0].received(), 4u);
  frame.mutable_received()->set_tag(6);
  client->send(frame);
  EXPECT_TRUE(n1.commands().empty());
}

// ---- node disconnects and reconnects

TEST_F(DeliveryPathTest, ResumesConsumersWithContinuousTags) {
  const std::uint64_t id = start_consumer(7);
  deliver(id, 1, 3);
  client->next();
  down("n1");
  EXPECT_TRUE(client->quiet());
  up("n1");
  const auto commands = n1.commands();
  ASSERT_EQ(commands.size(), 1u);
  EXPECT_EQ(commands[0].consumer(), id);
  EXPECT_EQ(commands[0].subscribe().queue_id(), a);
  EXPECT_EQ(commands[0].subscribe().delivered(), 3u);
  reclaimed("n1", id, {{1, 3}});
  subscribed("n1", id);
  EXPECT_TRUE(client->quiet());
  deliver(id, 4, 2);
  EXPECT_EQ(client->next().deliver().first_tag(), 4u);
  settle(7, 4, 5);
  EXPECT_EQ(n1.settles().at(0).settled(0).tags().first(), 4u);
}

TEST_F(DeliveryPathTest, ResumesConsumersInOrderWithTheirSubscriptionTimes) {
  std::vector<std::uint64_t> ids;
  for (std::uint64_t number = 1; number <= 20; ++number) {
    ids.push_back(start_consumer(number));
    clock.advance(std::chrono::milliseconds(1));
  }
  down("n1");
  consume(21);  // created while the node is down
  up("n1");
  EXPECT_TRUE(std::any_of(n1.frames.begin(), n1.frames.end(), [](const auto& sent) {
    return sent.frame.consumers().resumed() && sent.frame.consumers().commands_size() == 21;
  }));
  const auto commands = n1.commands();
  ASSERT_EQ(commands.size(), 21u);
  for (std::size_t i = 0; i < 20; ++i) {
    EXPECT_EQ(commands[i].consumer(), ids[i]);
    EXPECT_EQ(commands[i].subscribe().subscribed_ms() - commands[0].subscribe().subscribed_ms(),
              static_cast<std::int64_t>(i));
  }
  EXPECT_GT(commands[0].subscribe().subscribed_ms(), 0);
  EXPECT_EQ(commands[20].subscribe().subscribed_ms(), 0);
}

TEST_F(DeliveryPathTest, ConsumeWaitsForItsNodeUntilTheTimeout) {
  down("n1");
  consume(1);
  advance(seconds(5));
  up("n1");
  const auto commands = n1.commands();
  ASSERT_EQ(commands.size(), 1u);
  subscribed("n1", commands[0].consumer());
  auto frame = client->next();
  if (frame.has_heartbeat()) frame = client->next();
  EXPECT_TRUE(frame.reply().has_consume_ok());
  down("n1");
  consume(2, "a", 2);
  advance(seconds(10));
  frame = client->next();
  if (frame.has_heartbeat()) frame = client->next();
  EXPECT_EQ(frame.reply().error().code(), number(Code::kShardUnavailable));
  up("n1");
  EXPECT_EQ(n1.commands().size(), 1u);  // only the first consumer is resubscribed
}

TEST_F(DeliveryPathTest, CancelsConsumersOfADeletedQueueWhileItsNodeIsDown) {
  start_consumer(7);
  down("n1");
  v1::CatalogEntry& deletion = next_entry();
  deletion.add_changes()->set_queue_deleted(a);
  v1::NodeFrame frame;
  *frame.mutable_catalog_feed()->add_entries() = deletion;
  from_node("n2", frame);  // with n1 down, the router takes catalog updates from n2
  const auto notice = client->next();
  EXPECT_EQ(notice.consumer_cancelled().consumer(), 7u);
  EXPECT_EQ(notice.consumer_cancelled().reason().code(), number(Code::kNotFound));
  up("n1");
  EXPECT_TRUE(n1.commands().empty());
}

// ---- cancel, QoS and session close

TEST_F(DeliveryPathTest, RepliesToCancelAfterTheLastDelivery) {
  const std::uint64_t id = start_consumer(7);
  cancel(7, 2);
  const auto commands = n1.commands();
  ASSERT_EQ(commands.size(), 1u);
  EXPECT_FALSE(commands[0].unsubscribe().requeue());
  const auto fence = n1.requests();
  ASSERT_EQ(fence.size(), 1u);
  deliver(id, 1, 2);  // already in flight when the cancel was sent
  EXPECT_TRUE(client->next().has_deliver());
  v1::QueueReply reply;
  reply.set_request_id(fence[0].request_id());
  queue_reply("n1", reply);
  EXPECT_EQ(client->next_reply().request_id(), 2u);
  settle(7, 1, 2);
  EXPECT_EQ(n1.settles().size(), 1u);
  // The router forgot the cancelled consumer once its last delivery was settled, so this fails.
  settle(7, 1, 2, 5);
  EXPECT_TRUE(client->next().settle_ok().has_error());
  cancel(7, 3);
  EXPECT_EQ(client->next_reply().error().code(), number(Code::kNotFound));
}

TEST_F(DeliveryPathTest, CancelsAtOnceWhileTheNodeIsDown) {
  start_consumer(7);
  down("n1");
  cancel(7, 2);
  EXPECT_EQ(client->next_reply().request_id(), 2u);
  up("n1");
  EXPECT_TRUE(n1.commands().empty());
}

TEST_F(DeliveryPathTest, CompletesACancelWhenTheNodeDisconnects) {
  start_consumer(7);
  cancel(7, 2);
  down("n1");
  EXPECT_EQ(client->next_reply().request_id(), 2u);
  EXPECT_TRUE(client->quiet());
}

TEST_F(DeliveryPathTest, ChangesThePrefetch) {
  const std::uint64_t id = start_consumer(7);
  v1::Request frame;
  frame.mutable_qos()->set_consumer(7);
  frame.mutable_qos()->set_prefetch_count(3);
  client->request(2, frame);
  EXPECT_FALSE(client->next_reply().has_error());
  const auto commands = n1.commands();
  EXPECT_EQ(commands.at(0).consumer(), id);
  EXPECT_EQ(commands.at(0).set_prefetch().prefetch_count(), 3u);
  down("n1");
  up("n1");
  EXPECT_EQ(n1.commands().at(0).subscribe().prefetch_count(), 3u);
  frame.mutable_qos()->set_consumer(8);
  client->request(3, frame);
  EXPECT_EQ(client->next_reply().error().code(), number(Code::kNotFound));
}

TEST_F(DeliveryPathTest, SendsSettlesBeforeRequeueingOnSessionClose) {
  const std::uint64_t id = start_consumer(7);
  deliver(id, 1, 3);
  v1::ClientFrame frame;
  frame.mutable_settle()->set_consumer(7);
  frame.mutable_settle()->add_settled()->set_outcome(v1::OUTCOME_ACK);
  frame.mutable_settle()->mutable_settled(0)->mutable_tags()->set_first(1);
  frame.mutable_settle()->mutable_settled(0)->mutable_tags()->set_last(1);
  n1.frames.clear();
  client->send(frame);
  v1::ClientFrame close;
  close.mutable_close();
  client->send(close);
  ASSERT_EQ(n1.frames.size(), 2u);
  EXPECT_TRUE(n1.frames[0].frame.has_settles());
  EXPECT_TRUE(n1.frames[1].frame.consumers().commands(0).unsubscribe().requeue());
  EXPECT_EQ(router->retained_count(), 0u);
  deliver(id, 4, 1);  // a late delivery is dropped; the node requeues it
  EXPECT_EQ(router->session_count(), 0u);
}

}  // namespace
}  // namespace segue::router
