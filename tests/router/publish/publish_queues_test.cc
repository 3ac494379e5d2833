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
  publish(session, {{"", "a", "1"}}, {.waits_for_space = true});
  publish(session, {{"", "a", "2"}}, {.waits_for_space = true});
  v1::Request purge;
  purge.mutable_queue_purge()->set_name("a");
  client->request(1, purge);
  EXPECT_EQ(n1.requests().size(), 1u);
  EXPECT_EQ(store(), "");
  report_usage(0);
  EXPECT_EQ(store(), "12");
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

}  // namespace
}  // namespace segue::router
