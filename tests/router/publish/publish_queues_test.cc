// Tests what may overtake a publish that waits before it is routed, and what must wait for it.
#include <gtest/gtest.h>

#include "router/core/session_core.h"
#include "tests/router/router_fixture.h"

namespace segue::router {
namespace {

/// Provides the queues `a` and `b` on n1, and `copies` on n2.
class PublishQueuesTest : public RouterFixture {
 protected:
  void SetUp() override {
    begin();
    create_queue("a", 0);
    create_queue("b", 1);
    create_queue("copies", 2);
    create_binding("amq.fanout", "a", "");
    client.emplace(*router, clients, "c1");
    session = SessionId(client->open("producer").session_id());
  }

  /// Publishes as a protocol on TCP does.
  void publish(SessionId id, const std::vector<TestClient::Message>& messages,
               PublishOptions options = {}) {
    std::string bodies;
    v1::RawPublish raw;
    raw.set_first_seq(next_seq);
    raw.set_batch(TestClient::publish_frame(next_seq, messages, bodies)
                      .publish()
                      .batch()
                      .SerializeAsString());
    next_seq += messages.size();
    SessionCore& core = router->session_core();
    core.publish(*core.find(id), raw, SharedBytes::from(bodies), std::move(options));
    router->end_iteration();
  }
  void publish_retained(SessionId id, const std::string& body) {
    publish(id, {{"", "copies", body}, {"", "a", body}}, {.retained_copies = {true, false}});
  }
  /// Returns the bodies that n1 has received since the last call, and confirms them.
  std::string store() {
    std::string bodies;
    for (const FakeNode::Publish& sent : n1.publishes()) {
      bodies += sent.bodies;
      confirm("n1", sent.publish.batch_id());
    }
    return bodies;
  }

  /// Gives the virtual host a quota of 1000 bytes, of which the nodes report `bytes` as used.
  void report_usage(std::uint64_t bytes) {
    v1::VhostDefinition& vhost = *next_entry().add_changes()->mutable_vhost_set();
    vhost.set_name("/");
    vhost.set_max_bytes(1000);
    feed();
    for (int i = 0; i < 2; ++i) {
      advance(std::chrono::milliseconds(50));
      for (const v1::QueueRequest& poll : n1.requests()) {
        ASSERT_TRUE(poll.has_vhost_bytes());
        v1::NodeFrame frame;
        v1::QueueReply& reply = *frame.mutable_queue_replies()->add_replies();
        reply.set_request_id(poll.request_id());
        reply.mutable_vhost_bytes()->add_bytes(bytes);
        from_node("n1", frame);
      }
    }
  }
  /// Sets until when the router trusts its catalog.
  void set_lease_end(std::int64_t wall_ms) {
    const_cast<CatalogView&>(router->catalog()).set_lease_end(wall_ms);
  }

  /// Lets more than the timeout pass, and keeps the session open.
  void outlast_timeout() {
    const TimePoint end =
        clock.now() + config.timeouts.shard_unavailable_timeout + std::chrono::seconds(1);
    while (clock.now() < end) {
      v1::ClientFrame heartbeat;
      heartbeat.mutable_heartbeat();
      client->send(heartbeat);
      advance(std::chrono::milliseconds(500));
    }
  }
  const PublishLedger& ledger() { return *router->session_core().find(session)->ledger(); }
  bool is_blocked() { return ledger().is_blocked(clock.now()); }

  /// Answers n1's requests as for empty queues, and returns the number of gets among them.
  int answer_gets() {
    int count = 0;
    for (auto requests = n1.requests(); !requests.empty(); requests = n1.requests()) {
      v1::NodeFrame frame;
      for (const v1::QueueRequest& request : requests) {
        if (request.has_vhost_bytes()) continue;
        frame.mutable_queue_replies()->add_replies()->set_request_id(request.request_id());
        count += request.has_get() ? 1 : 0;
      }
      if (frame.has_queue_replies()) from_node("n1", frame);
    }
    return count;
  }
  void get(const std::string& queue) {
    v1::Request request;
    request.mutable_get()->set_queue(queue);
    client->request(1, request);
  }
  /// Discards the client's frames, and returns true if one of them was a reply.
  bool has_reply() {
    bool found = false;
    while (!client->quiet()) found |= client->next().has_reply();
    return found;
  }
  /// Expects that a get from `a` reaches the node at once, and that its empty reply is deferred.
  void expect_waiting_get() {
    get("a");
    EXPECT_EQ(answer_gets(), 1);
    EXPECT_FALSE(has_reply());
  }
  /// Expects that the get is repeated as soon as the publish with `body` is stored.
  void expect_repeated_get(const std::string& body) {
    EXPECT_EQ(answer_gets(), 0);
    EXPECT_EQ(store(), body);
    EXPECT_EQ(answer_gets(), 1);
    EXPECT_TRUE(has_reply());
  }

  std::optional<TestClient> client;
  SessionId session;
  std::uint64_t next_seq = 1;
};

TEST_F(PublishQueuesTest, PublishesStayBehindOneThatWaitsForTheCatalog) {
  set_lease_end(0);
  publish(session, {{"amq.fanout", "", "1"}});
  publish(session, {{"", "a", "2"}});
  EXPECT_TRUE(client->next().has_blocked());
  EXPECT_EQ(store(), "");
  advance(std::chrono::milliseconds(50));
  EXPECT_TRUE(client->next().has_unblocked());
  EXPECT_EQ(store(), "12");
}

TEST_F(PublishQueuesTest, RequestsOvertakePublishesThatWaitForSpace) {
  report_usage(1000);
  publish(session, {{"", "a", "1"}}, {.when_stalled = WhenStalled::kBlock});
  publish(session, {{"", "a", "2"}}, {.when_stalled = WhenStalled::kBlock});
  v1::Request purge;
  purge.mutable_queue_purge()->set_name("a");
  client->request(1, purge);
  EXPECT_EQ(n1.requests().size(), 1u);
  EXPECT_EQ(store(), "");
  report_usage(0);
  EXPECT_EQ(store(), "12");
}

TEST_F(PublishQueuesTest, APublishThatCannotBeRejectedBlocksOnlyAfterTheTimeout) {
  node_state("n1", "memory");
  publish(session, {{"", "a", "1"}}, {.when_stalled = WhenStalled::kBlock});
  publish(session, {{"", "a", "2"}});
  advance(std::chrono::seconds(2));
  EXPECT_FALSE(is_blocked());
  outlast_timeout();
  EXPECT_TRUE(is_blocked());
  node_state("n1", "");
  EXPECT_EQ(store(), "1");
}

TEST_F(PublishQueuesTest, APublishBlocksAtOnceIfItsShardHasStalledForTheTimeout) {
  node_state("n1", "memory");
  publish(session, {{"", "a", "1"}});
  outlast_timeout();
  publish(session, {{"", "a", "2"}}, {.when_stalled = WhenStalled::kBlock});
  EXPECT_TRUE(is_blocked());
}

TEST_F(PublishQueuesTest, AShortageOfMemoryDropsNoCopyForATemporaryQueue) {
  const v1::SessionOwner owner;
  create_queue("temporary", 0, &owner);
  node_state("n1", "memory");
  publish(session, {{"", "temporary", "1"}}, {.when_stalled = WhenStalled::kBlock});
  outlast_timeout();
  down("n1");
  advance(std::chrono::seconds(1));
  up("n1");
  EXPECT_EQ(store(), "1");
}

TEST_F(PublishQueuesTest, AHeldPublishFreesItsWindowAndOutlastsItsSession) {
  node_state("n1", "memory");
  publish(session, {{"", "a", "1"}}, {.when_stalled = WhenStalled::kHold});
  publish(session, {{"", "a", "2"}}, {.when_stalled = WhenStalled::kHoldRetained});
  advance(std::chrono::seconds(1));
  EXPECT_EQ(ledger().unconfirmed(), 1u);
  outlast_timeout();
  EXPECT_EQ(ledger().memory_bytes(), 0u);
  EXPECT_FALSE(is_blocked());
  publish(session, {{"", "b", "3"}}, {.when_stalled = WhenStalled::kHold});
  router->session_core().find(session)->close(Code::kConnectionForced, "test");
  advance(std::chrono::seconds(1));
  node_state("n1", "");
  EXPECT_EQ(store(), "123");
  EXPECT_EQ(router->retained_count(), 0u);
}

TEST_F(PublishQueuesTest, AHeldPublishFollowsAResizeAfterItsSessionHasEnded) {
  const auto resize = [&](std::uint64_t id) {
    v1::Partition& partition = queues["a"].partitions().empty()
                                   ? *queues["a"].add_partitions()
                                   : *queues["a"].mutable_partitions(0);
    partition.set_id(id);
    partition.set_count(1);
    *next_entry().add_changes()->mutable_queue_updated() = queues["a"];
    feed();
  };
  resize(100);
  node_state("n1", "memory");
  publish(session, {{"", "a", "1"}}, {.when_stalled = WhenStalled::kHold});
  advance(std::chrono::seconds(1));
  node_state("n1", "");
  v1::NodeFrame frame;
  v1::ShardConfirm& answer = *frame.mutable_confirms()->add_confirms();
  answer.set_batch_id(n1.publishes().at(0).publish.batch_id());
  v1::QueueRefusal& refusal = *answer.add_refusals();
  refusal.set_queue_id(100);
  refusal.set_sealed(true);
  refusal.add_messages(0);
  from_node("n1", frame);
  router->session_core().find(session)->close(Code::kConnectionForced, "test");
  router->end_iteration();
  resize(200);
  EXPECT_EQ(store(), "1");
  EXPECT_EQ(router->retained_count(), 0u);
}

TEST_F(PublishQueuesTest, RetainedMessagesLeaveInTheOrderOfTheirCopies) {
  TestClient other(*router, clients, "c2");
  const SessionId other_session(other.open("other").session_id());
  publish_retained(session, "1");
  publish(session, {{"", "a", "2"}});
  publish_retained(other_session, "3");
  publish_retained(session, "4");
  const auto copies = n2.publishes();
  ASSERT_EQ(copies.size(), 3u);
  confirm("n2", copies[2].publish.batch_id());
  confirm("n2", copies[1].publish.batch_id());
  EXPECT_EQ(store(), "");
  confirm("n2", copies[0].publish.batch_id());
  EXPECT_EQ(store(), "1234");
}

TEST_F(PublishQueuesTest, AnEmptyGetWaitsForAPublishThatWaitsForTheCatalog) {
  set_lease_end(0);
  publish(session, {{"amq.fanout", "", "1"}});
  expect_waiting_get();
  advance(std::chrono::milliseconds(50));
  expect_repeated_get("1");
}

TEST_F(PublishQueuesTest, AnEmptyGetWaitsForAPublishThatWaitsForSpace) {
  report_usage(1000);
  publish(session, {{"", "a", "1"}}, {.when_stalled = WhenStalled::kBlock});
  expect_waiting_get();
  report_usage(0);
  expect_repeated_get("1");
}

TEST_F(PublishQueuesTest, AnEmptyGetDoesNotWaitForAStalledPublishToAnotherQueue) {
  report_usage(1000);
  publish(session, {{"", "a", "1"}}, {.when_stalled = WhenStalled::kBlock});
  get("b");
  EXPECT_EQ(answer_gets(), 1);
  EXPECT_TRUE(has_reply());
}

TEST_F(PublishQueuesTest, AnEmptyGetWaitsForAPublishThatWaitsForItsCopy) {
  publish_retained(session, "1");
  expect_waiting_get();
  confirm("n2", n2.publishes().at(0).publish.batch_id());
  expect_repeated_get("1");
}

TEST_F(PublishQueuesTest, AnEmptyGetWaitsForAPublishThatWaitsForAResize) {
  publish(session, {{"", "b", "1"}});
  const std::uint64_t earlier = n1.publishes().at(0).publish.batch_id();
  // The first split waits for the earlier publishes to the queue's shard.
  create_queue("split", 1);
  v1::Partition& partition = *queues["split"].add_partitions();
  partition.set_id(100);
  partition.set_count(1);
  *next_entry().add_changes()->mutable_queue_updated() = queues["split"];
  feed();
  publish(session, {{"", "split", "2"}});
  ASSERT_EQ(store(), "");
  get("split");
  EXPECT_EQ(answer_gets(), 1);
  EXPECT_FALSE(has_reply());
  confirm("n1", earlier);
  expect_repeated_get("2");
}

TEST_F(PublishQueuesTest, AnEmptyGetStopsWaitingOnceThePublishIsRoutedElsewhere) {
  set_lease_end(0);
  publish(session, {{"amq.fanout", "", "1"}});
  get("b");
  EXPECT_EQ(answer_gets(), 1);
  EXPECT_FALSE(has_reply());
  advance(std::chrono::milliseconds(50));
  EXPECT_EQ(answer_gets(), 1);
  EXPECT_TRUE(has_reply());
}

TEST_F(PublishQueuesTest, AnEmptyGetWaitsForAtMostASecond) {
  report_usage(1000);
  publish(session, {{"", "a", "1"}}, {.when_stalled = WhenStalled::kBlock});
  expect_waiting_get();
  advance(std::chrono::seconds(1));
  EXPECT_EQ(answer_gets(), 1);
  EXPECT_TRUE(has_reply());
}

}  // namespace
}  // namespace segue::router
