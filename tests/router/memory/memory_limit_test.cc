#include <gtest/gtest.h>

#include <deque>
#include <optional>
#include <string>
#include <vector>

#include "router/wire/session_link.h"
#include "tests/router/router_fixture.h"

namespace segue::router {
namespace {

/// A router with a tiny memory limit, and two clients.
class RouterMemoryTest : public RouterFixture {
 protected:
  static constexpr std::uint64_t kLimit = 1 << 20;

  void SetUp() override {
    start({}, kLimit);
    begin();
    create_queue("a", 0);
    greedy.emplace(*router, clients, "greedy").open();
    modest.emplace(*router, clients, "modest").open();
  }
  void bind_many_queues() {
    for (std::uint32_t i = 0; i < 100; ++i) {
      create_queue(std::to_string(i), i % kShards);
      create_binding("amq.fanout", std::to_string(i), "");
    }
  }
  static v1::Request declare_with(std::size_t argument_bytes) {
    v1::Request request;
    (*request.mutable_queue_declare()->mutable_arguments())["x"].set_bytes_value(
        std::string(argument_bytes, 'x'));
    return request;
  }

  std::optional<TestClient> greedy;
  std::optional<TestClient> modest;
};

TEST_F(RouterMemoryTest, ClosesOnlyTheSessionThatUsesTheMost) {
  greedy->publish_to("a", 1, 1, std::string(kLimit / 3, 'x'));
  advance({});
  EXPECT_TRUE(greedy->quiet());
  modest->publish_to("a", 1, 1, std::string(kLimit / 4, 'x'));
  advance({});
  EXPECT_EQ(greedy->next_close(), number(Code::kResourceError));
  EXPECT_TRUE(modest->quiet());
}

TEST_F(RouterMemoryTest, DisconnectsAClientToFreeItsUnreadOutput) {
  clients.unsent["greedy"] = 2 * kLimit;
  advance({});
  EXPECT_TRUE(clients.disconnected.contains("greedy"));
  EXPECT_EQ(router->session_count(), 1u);
}

TEST_F(RouterMemoryTest, ClosingASessionDoesNotCountAsAFailedDelivery) {
  v1::Request request;
  request.mutable_consume()->set_queue("a");
  request.mutable_consume()->set_consumer(1);
  greedy->request(1, request);
  ASSERT_EQ(n1.commands().size(), 1u);
  clients.unsent["greedy"] = 2 * kLimit;
  advance({});
  EXPECT_TRUE(n1.commands().at(0).unsubscribe().interrupted());
}

TEST_F(RouterMemoryTest, AdmitsOnlyTheSessionsThatFit) {
  v1::ClientFrame hello;
  hello.mutable_hello()->set_protocol_version(1);
  for (int i = 0; i < 20; ++i) TestClient(*router, clients, std::to_string(i)).send(hello);
  EXPECT_EQ(router->session_count(), 8u);
}

TEST_F(RouterMemoryTest, PollsManyActiveSessionsOnlyOnSomeTicks) {
  start({});
  begin();
  for (int i = 0; i < 2000; ++i) {
    TestClient(*router, clients, std::to_string(i)).open();
    clients.unsent[std::to_string(i)] = 1;
  }
  advance({});
  clients.inspections.clear();
  int ticks = 0;
  for (; clients.inspections.empty() && ticks < 100; ++ticks) advance({});
  EXPECT_EQ(ticks, 4);
}

TEST_F(RouterMemoryTest, CountsAnIdleSessionUntilItEnds) {
  advance({});
  v1::Request request;
  request.mutable_consume()->set_queue("a");
  request.mutable_consume()->set_consumer(1);
  greedy->request(1, request);
  advance({});
  const std::uint64_t bytes = router->session_bytes();
  EXPECT_GT(bytes, 0u);
  advance({});
  EXPECT_EQ(router->session_bytes(), bytes);
  v1::ClientFrame close;
  close.mutable_close();
  greedy->send(close);
  advance({});
  EXPECT_EQ(router->session_bytes(), 0u);
}

TEST_F(RouterMemoryTest, WatchesAnIdleSessionAgainOnceItHasOutput) {
  advance({});
  clients.unsent["greedy"] = 2 * kLimit;
  advance(std::chrono::seconds(5));  // sends heartbeats
  advance({});
  EXPECT_TRUE(clients.disconnected.contains("greedy"));
}

TEST_F(RouterMemoryTest, HeadersCountAgainstTheWindowOfANode) {
  create_binding("amq.fanout", "a", "");
  down("n1");
  v1::PeerHelloOk hello;
  hello.set_publish_window_bytes(1000);
  router->on_node_up("n1", hello);
  for (std::uint64_t seq = 1; seq <= 10; ++seq) {
    greedy->publish(seq, {{"amq.fanout", std::string(250, 'k')}});
  }
  EXPECT_EQ(n1.publishes().size(), 3u);
}

TEST_F(RouterMemoryTest, CountsConsumers) {
  v1::Request request;
  request.mutable_consume()->set_queue("a");
  for (std::uint64_t id = 1; id <= 1000; ++id) {
    request.mutable_consume()->set_consumer(id);
    greedy->request(id, request);
    v1::NodeFrame frame;
    v1::ConsumerEvent& event = *frame.mutable_consumer_events()->add_events();
    event.set_consumer(id);
    event.mutable_subscribed();
    from_node("n1", frame);
  }
  advance({});
  EXPECT_EQ(router->session_count(), 1u);
}

TEST_F(RouterMemoryTest, WindowShrinksAndRecovers) {
  TestClient producer(*router, clients, "producer");
  v1::ClientFrame hello;
  hello.mutable_hello()->set_protocol_version(1);
  hello.mutable_hello()->set_accepts_window(true);
  producer.send(hello);
  EXPECT_GT(producer.next().hello_ok().publish_window(), 0u);
  greedy->publish_to("a", 1, 1, std::string(kLimit * 2 / 5, 'x'));
  producer.publish_to("a", 1, 1, std::string(1000, 'x'));
  advance({});
  EXPECT_EQ(producer.next().credit().window_bytes(), 1u);
  confirm("n1", n1.publishes().at(0).publish.batch_id());
  advance({});
  EXPECT_EQ(producer.next().credit().window_bytes(), kLimit / 8);
}

TEST_F(RouterMemoryTest, ALightPublisherIsAnnouncedToTheNodeOncePerReview) {
  advance(std::chrono::milliseconds(50));
  modest->publish_to("a", 1, 1, "x");
  advance(std::chrono::milliseconds(50));
  modest->publish_to("a", 2, 1, "x");
  modest->publish_to("a", 3, 1, "x");
  advance({});
  std::vector<bool> flags;
  for (const auto& sent : n1.publishes()) flags.push_back(sent.publish.has_light_publisher());
  EXPECT_EQ(flags, (std::vector{false, true, false}));
}

TEST_F(RouterMemoryTest, StopsCatalogGrowthWhileTheProcessIsFull) {
  for (const std::uint64_t used : {kLimit, kLimit / 2}) {
    router->on_memory_measured(used, used);
    advance({});
    modest->request(1, declare_with(1));
    EXPECT_EQ(n1.catalog_requests().at(0).operation().memory_shortage().empty(), used < kLimit);
  }
}

/// Adds MQTT sessions to a router whose memory limit allows 8 sessions, of which 2 are open.
class MqttMemoryTest : public RouterMemoryTest, public SessionLink::Owner {
 protected:
  void wake() override {}
  std::uint64_t memory_bytes() const override { return 0; }

  bool connect_device() {
    Session::Identity identity;
    identity.protocol = "mqtt";
    identity.vhost = "/";
    identity.dialect.lightweight = true;
    SessionLink& link = devices_.emplace_back(router->session_core(), limits_, *this);
    link.open(std::move(identity), {}, Duration::max());
    return link.session() != nullptr;
  }
  bool connect_native(const std::string& peer) {
    TestClient client(*router, clients, peer);
    client.hello();
    return client.next().has_hello_ok();
  }
  void measure(std::uint64_t bytes) {
    router->on_memory_measured(bytes, bytes);
    advance({});
  }

  LimitsConfig limits_;
  std::deque<SessionLink> devices_;
};

TEST_F(MqttMemoryTest, DevicesExceedTheLimitOfOtherProtocolsWithoutUsingItUp) {
  for (int i = 0; i < 20; ++i) EXPECT_TRUE(connect_device());
  for (int i = 0; i < 7; ++i) EXPECT_EQ(connect_native(std::to_string(i)), i < 6);
  EXPECT_TRUE(connect_device());
}

TEST_F(MqttMemoryTest, AFullRouterAdmitsOnlyTheDevicesThatAlwaysFit) {
  measure(kLimit / 4 * 3);
  for (int i = 0; i < 7; ++i) EXPECT_EQ(connect_device(), i < 6);
  measure(kLimit / 2);
  EXPECT_TRUE(connect_device());
}

TEST_F(MqttMemoryTest, AnOverfullRouterClosesTheNewestDevices) {
  for (int i = 0; i < 20; ++i) ASSERT_TRUE(connect_device());
  measure(kLimit / 16 * 13);
  EXPECT_EQ(router->session_count(), 22u);
  measure(kLimit);
  for (std::size_t i = 0; i < 20; ++i) EXPECT_EQ(devices_[i].session() != nullptr, i < 10) << i;
  measure(kLimit);
  EXPECT_EQ(router->session_count(), 8u);
  EXPECT_TRUE(modest->quiet());
}

TEST_F(RouterMemoryTest, RefusesAFrameOfManyTinyFieldsButNotOneLargeField) {
  v1::Request request;
  v1::FieldValue& value = (*request.mutable_queue_declare()->mutable_arguments())["x"];
  for (int i = 0; i < 5000; ++i) value.mutable_array_value()->add_values();
  greedy->request(1, request);
  EXPECT_EQ(greedy->next_close(), number(Code::kFrameError));
  modest->request(1, declare_with(20'000));
  EXPECT_TRUE(modest->quiet());
}

TEST_F(RouterMemoryTest, PendingRequestsLeaveRoomForOtherSessions) {
  for (std::uint64_t id = 1; id <= 10; ++id) greedy->request(id, declare_with(10'000));
  EXPECT_EQ(greedy->next_reply().error().code(), number(Code::kResourceError));
  for (std::uint64_t id = 1; id <= 10; ++id) modest->request(id, declare_with(1));
  EXPECT_TRUE(modest->quiet());
}

TEST_F(RouterMemoryTest, PostponedListRequestsCountUntilTheirSessionEnds) {
  for (int i = 0; i < 1100; ++i) create_binding("amq.direct", "a", std::to_string(i));
  v1::Request request;
  request.mutable_list_bindings()->set_queue("a");
  request.mutable_list_bindings()->set_exchange(std::string(kLimit / 12, 'x'));
  greedy->request(1, request);
  EXPECT_TRUE(greedy->quiet());
  greedy->request(2, request);
  EXPECT_EQ(greedy->next_reply().error().code(), number(Code::kResourceError));
  v1::ClientFrame close;
  close.mutable_close();
  greedy->send(close);
  advance({});
  modest->request(1, request);
  advance({});
  EXPECT_TRUE(modest->next_reply().has_list_bindings_ok());
}

TEST_F(RouterMemoryTest, RejectsABatchWhoseFanOutDoesNotFit) {
  bind_many_queues();
  std::vector<TestClient::Message> messages;
  messages.reserve(501);
  for (int i = 0; i < 500; ++i) messages.push_back({"amq.fanout", std::to_string(i)});
  modest->publish(1, messages);
  EXPECT_TRUE(modest->quiet());
  // With different targets, every message must be listed for every queue.
  messages.push_back({"", "a"});
  greedy->publish(1, messages);
  const v1::Confirm result = greedy->next_confirm();
  ASSERT_EQ(result.rejected_size(), 1);
  EXPECT_EQ(result.rejected(0).seqs().last(), 501u);
  EXPECT_EQ(result.rejected(0).error().code(), number(Code::kResourceError));
}

TEST_F(RouterMemoryTest, ARejectionNamesOnlyTheFirstQueues) {
  bind_many_queues();
  down("n2");
  up("n2", "the disk is full", true);
  modest->publish(1, {{"amq.fanout", ""}});
  for (const auto& sent : n1.publishes()) confirm("n1", sent.publish.batch_id());
  const v1::Confirm result = modest->next_confirm();
  ASSERT_EQ(result.rejected_size(), 1);
  EXPECT_LE(result.rejected(0).queues_size(), 16);
}

}  // namespace
}  // namespace segue::router
