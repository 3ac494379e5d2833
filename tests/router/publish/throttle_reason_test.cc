// Tests the reason that a router reports for a slow publisher.
#include <gtest/gtest.h>

#include "common/proto_helpers/throttle.h"
#include "tests/router/router_fixture.h"

namespace segue::router {
namespace {

/// Provides the queue `a` on n1, the queue `b` on n2, and a client that observes its window.
class ThrottleReasonTest : public RouterFixture {
 protected:
  void open(const LimitsConfig& limits = {}, std::uint64_t memory_limit = 512 << 20) {
    start(limits, memory_limit);
    begin();
    create_queue("a", 0);
    create_queue("b", 2);
    v1::ClientFrame hello;
    hello.mutable_hello()->set_protocol_version(1);
    hello.mutable_hello()->set_accepts_window(true);
    client.emplace(*router, clients, "publisher").send(hello);
    client_id = client->next().hello_ok().session_id();
    other.emplace(*router, clients, "other");
    other_id = other->open().session_id();
  }
  /// Returns a session's state, reason and node, as the second client lists them.
  std::string state_of(std::uint64_t session) {
    clients.frames["other"].clear();
    v1::Request request;
    request.mutable_list_sessions()->add_ids(session);
    other->request(++requests, request);
    const v1::Throttle throttle =
        other->next_reply().list_sessions_ok().sessions().at(0).throttle();
    std::string text = connection_state(throttle);
    if (throttle.reason() != v1::THROTTLE_NONE) text += " " + throttle_name(throttle.reason());
    return throttle.node().empty() ? text : text + " " + throttle.node();
  }
  std::string state() { return state_of(client_id); }
  /// Lets more time pass than a reported reason lasts.
  void outlast_reports() {
    for (int tick = 0; tick < 30; ++tick) advance(std::chrono::milliseconds(50));
  }
  void confirm_everything() {
    for (const char* node : {"n1", "n2"}) {
      FakeNode& fake = node == std::string("n1") ? n1 : n2;
      for (auto sent = fake.publishes(); !sent.empty(); sent = fake.publishes()) {
        for (const auto& one : sent) confirm(node, one.publish.batch_id());
      }
    }
  }
  void expect_recovery() {
    confirm_everything();
    outlast_reports();
    EXPECT_EQ(state(), "running");
  }

  std::optional<TestClient> client;
  std::optional<TestClient> other;
  std::uint64_t client_id = 0;
  std::uint64_t other_id = 0;
  std::uint64_t requests = 0;
};

TEST_F(ThrottleReasonTest, AnUnconfirmedPublishAloneIsNoReason) {
  open();
  client->publish_to("a", 1, 100);
  outlast_reports();
  EXPECT_EQ(state(), "running");
}

TEST_F(ThrottleReasonTest, AnAlarmHidesTheLimitThatItCausesAndSparesOtherSessions) {
  LimitsConfig limits;
  limits.max_unconfirmed = 8;
  open(limits);
  node_state("n2", "memory: full");
  client->publish_to("b", 1, 8);
  other->publish_to("a", 1);
  outlast_reports();
  EXPECT_EQ(state(), "blocked memory_alarm n2");
  EXPECT_EQ(state_of(other_id), "running");
  node_state("n2", "");
  outlast_reports();
  EXPECT_EQ(state(), "flow unconfirmed_limit");
  confirm_everything();
  EXPECT_EQ(state(), "flow unconfirmed_limit");
  expect_recovery();
}

TEST_F(ThrottleReasonTest, AFullNodeWindow) {
  window_bytes = 1000;
  open();
  client->publish_to("b", 1, 1, std::string(900, 'x'));
  client->publish_to("b", 2, 1, std::string(900, 'x'));
  outlast_reports();
  EXPECT_EQ(state(), "flow node_busy n2");
  expect_recovery();
}

TEST_F(ThrottleReasonTest, TheRateLimitOfGarbageCollection) {
  open();
  node_state("n2", "", /*publish_limit_bytes_per_second=*/1000);
  for (std::uint64_t seq = 1; seq <= 5; ++seq)
    client->publish_to("b", seq, 1, std::string(900, 'x'));
  outlast_reports();
  EXPECT_EQ(state(), "flow garbage_collection n2");
  node_state("n2", "");
  expect_recovery();
}

TEST_F(ThrottleReasonTest, ARefusalCarriesItsCause) {
  open();
  std::uint64_t seq = 0;
  for (const auto& [cause, expected] :
       {std::pair(make_throttle(v1::THROTTLE_CATCH_UP), "flow catch_up n2"),
        std::pair(make_throttle(v1::THROTTLE_DISK_ALARM, "n3"), "blocked disk_alarm n3")}) {
    client->publish_to("b", ++seq);
    v1::NodeFrame frame;
    v1::ShardConfirm& refusal = *frame.mutable_confirms()->add_confirms();
    refusal.set_batch_id(n2.publishes().at(0).publish.batch_id());
    refusal.mutable_error()->set_code(number(Code::kShardBlocked));
    *refusal.mutable_throttle() = cause;
    from_node("n2", frame);
    EXPECT_EQ(state(), expected);
    outlast_reports();
    expect_recovery();
  }
}

TEST_F(ThrottleReasonTest, AResizeAndTheFailureThatProlongsIt) {
  open();
  client->publish_to("b", 1);
  v1::QueueDefinition& queue = queues["b"];
  v1::Partition& partition = *queue.add_partitions();
  partition.set_id(100);
  partition.set_count(1);
  partition.set_shard(0);
  *next_entry().add_changes()->mutable_queue_updated() = queue;
  feed();
  client->publish_to("b", 2);
  outlast_reports();
  EXPECT_EQ(state(), "flow resize");
  down("n2");
  outlast_reports();
  EXPECT_EQ(state(), "blocked shard_unavailable n2");
  up("n2");
  confirm_everything();
  expect_recovery();
}

TEST_F(ThrottleReasonTest, AShortageOfRouterMemory) {
  open({}, /*memory_limit=*/1 << 20);
  client->publish_to("a", 1, 1, std::string(300 << 10, 'x'));
  outlast_reports();
  EXPECT_EQ(state(), "flow router_memory");
  expect_recovery();
}

TEST_F(ThrottleReasonTest, ABulkPublisherBesideALightOne) {
  open();
  advance(std::chrono::milliseconds(50));
  for (std::uint64_t seq = 1; seq <= 3; ++seq) {
    other->publish_to("a", seq);
    client->publish_to("a", seq, 1, std::string(1 << 20, 'x'));
    advance(std::chrono::milliseconds(50));
  }
  EXPECT_EQ(state(), "flow bulk_publisher");
  EXPECT_EQ(state_of(other_id), "running");
  expect_recovery();
}

TEST_F(ThrottleReasonTest, ExpensiveRouting) {
  open();
  std::string key;
  for (int i = 0; i < 50; ++i) {
    std::string pattern = "#." + std::to_string(i);
    while (pattern.size() < 240) pattern += ".*.#";
    create_binding("amq.topic", "a", pattern);
    key += std::to_string(i) + ".";
  }
  key.resize(250, '.');
  std::vector<TestClient::Message> messages;
  for (int i = 0; i < 200; ++i) messages.push_back({"amq.topic", key + std::to_string(i)});
  client->publish(1, messages);
  EXPECT_EQ(state(), "flow routing");
  while (router->has_pending_work()) router->end_iteration();
  expect_recovery();
}

}  // namespace
}  // namespace segue::router
