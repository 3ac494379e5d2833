#include "router/catalog/vhost_usage.h"

#include "tests/router/router_fixture.h"

namespace segue::router {
namespace {

using std::chrono::seconds;

class VhostUsageTest : public RouterFixture {
 protected:
  VhostUsageTest() { begin(); }

  void vhost(const std::string& name, std::optional<std::uint64_t> max_bytes) {
    v1::VhostDefinition& vhost = *next_entry().add_changes()->mutable_vhost_set();
    vhost.set_name(name);
    if (max_bytes) vhost.set_max_bytes(*max_bytes);
    feed();
  }
  void queue_in(const std::string& vhost, const std::string& name) {
    v1::QueueDefinition& queue = *next_entry().add_changes()->mutable_queue_created();
    queue.set_id(next_queue_id++);
    queue.set_vhost(vhost);
    queue.set_name(name);
    queue.set_durable(true);
    feed();
  }
  /// Returns the only request sent to `node` since the last call, or one with id 0 if there was
  /// none.
  static v1::QueueRequest only_request(FakeNode& node) {
    const std::vector<v1::QueueRequest> all = node.requests();
    EXPECT_LE(all.size(), 1u);
    return all.empty() ? v1::QueueRequest() : all.front();
  }
  static std::vector<std::string> names_of(const v1::QueueRequest& request) {
    EXPECT_EQ(request.queue_id(), 0u);
    const auto& names = request.vhost_bytes().vhosts();
    return {names.begin(), names.end()};
  }
  void report(const std::string& node, const v1::QueueRequest& request,
              const std::vector<std::uint64_t>& bytes) {
    v1::NodeFrame frame;
    v1::QueueReply& reply = *frame.mutable_queue_replies()->add_replies();
    reply.set_request_id(request.request_id());
    reply.mutable_vhost_bytes()->mutable_bytes()->Add(bytes.begin(), bytes.end());
    from_node(node, frame);
  }
  static void open_in(TestClient& client, const std::string& vhost) {
    v1::ClientFrame frame;
    frame.mutable_hello()->set_protocol_version(1);
    frame.mutable_hello()->set_vhost(vhost);
    client.send(frame);
    EXPECT_TRUE(client.next().has_hello_ok());
  }
};

TEST_F(VhostUsageTest, PollsEachNodeOnceASecondForLimitedVhosts) {
  advance(seconds(1));
  EXPECT_EQ(only_request(n1).request_id(), 0u);  // no virtual host has a limit yet
  std::vector<std::string> limited;
  for (int i = 0; i < 999; ++i) {
    const std::string name = "v" + std::to_string(1000 + i);
    vhost(name, i % 3 == 0 ? std::optional<std::uint64_t>() : 1000);
    if (i % 3 != 0) limited.push_back(name);
  }
  advance(seconds(1));
  EXPECT_EQ(names_of(only_request(n1)), limited);
  EXPECT_EQ(names_of(only_request(n2)), limited);
  advance(std::chrono::milliseconds(500));
  EXPECT_EQ(only_request(n1).request_id(), 0u);
}

TEST_F(VhostUsageTest, RefusesPublishesWhileTheSumOfTheNodesIsAtTheLimit) {
  vhost("a", 1000);
  vhost("b", 1000);
  queue_in("a", "q");
  queue_in("b", "q");
  TestClient in_a(*router, clients, "c1");
  TestClient in_b(*router, clients, "c2");
  open_in(in_a, "a");
  open_in(in_b, "b");
  const auto poll = [&](const std::vector<std::uint64_t>& first,
                        const std::vector<std::uint64_t>& second) {
    advance(seconds(1));
    report("n1", only_request(n1), first);
    report("n2", only_request(n2), second);
  };
  std::uint64_t seq = 0;
  // Publishes a message and returns the rejection text, or "" if it was accepted.
  const auto refusal = [&](TestClient& client) -> std::string {
    client.publish_to("q", ++seq);
    if (!n1.publishes().empty()) return "";
    const v1::RouterFrame frame = client.next();
    if (!frame.has_confirm() || frame.confirm().rejected_size() == 0) return "?";
    return frame.confirm().rejected(0).error().text();
  };
  poll({400, 999}, {500, 0});
  EXPECT_EQ(refusal(in_a), "");
  poll({400, 999}, {600, 0});
  EXPECT_NE(refusal(in_a).find("its queues have 1000 bytes, and its max_bytes is 1000"),
            std::string::npos);
  seq = 0;
  EXPECT_EQ(refusal(in_b), "");
  // n2 does not reply, so its last reported value is used.
  advance(seconds(1));
  report("n1", only_request(n1), {500, 0});
  n2.requests();
  seq = 2;
  EXPECT_NE(refusal(in_a).find("1100 bytes"), std::string::npos);
  poll({0, 0}, {600, 0});
  EXPECT_EQ(refusal(in_a), "");
}

TEST_F(VhostUsageTest, ListingQueriesEachNodeOncePerPage) {
  vhost("a", 1000);
  vhost("b", std::nullopt);
  TestClient client(*router, clients, "c1");
  client.open();
  v1::Request request;
  request.mutable_list_vhosts();
  client.request(1, request);
  const v1::QueueRequest first = only_request(n1);
  const v1::QueueRequest second = only_request(n2);
  EXPECT_EQ(names_of(first), (std::vector<std::string>{"/", "a", "b"}));
  report("n1", first, {1, 2, 3});
  EXPECT_TRUE(client.quiet());
  report("n2", second, {10, 20, 30});
  const v1::Reply reply = client.next_reply();
  ASSERT_EQ(reply.list_vhosts_ok().vhosts_size(), 3);
  EXPECT_EQ(reply.list_vhosts_ok().vhosts(0).bytes(), 11u);
  EXPECT_EQ(reply.list_vhosts_ok().vhosts(2).definition().name(), "b");
  EXPECT_EQ(reply.list_vhosts_ok().vhosts(2).bytes(), 33u);
}

}  // namespace
}  // namespace segue::router
