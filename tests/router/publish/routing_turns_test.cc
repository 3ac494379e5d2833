// Tests how a router shares its time between expensive and cheap publishes.
#include <gtest/gtest.h>

#include "tests/router/router_fixture.h"

namespace segue::router {
namespace {

class RoutingTurnsTest : public RouterFixture {
 protected:
  static constexpr int kMessages = 200;
  static constexpr int kPatterns = 50;

  void SetUp() override {
    begin();
    create_queue("busy", 0);
    create_queue("other", 2);
    for (int i = 0; i < kPatterns; ++i) {
      std::string pattern = "#." + std::to_string(i);
      while (pattern.size() < 240) pattern += ".*.#";
      create_binding("amq.topic", "busy", pattern);
    }
    busy.emplace(*router, clients, "busy");
    busy->open("producer");
  }

  /// Returns messages with distinct keys, each of which matches every pattern.
  static std::vector<TestClient::Message> expensive_batch() {
    std::string key;
    for (int i = 0; i < kPatterns; ++i) key += std::to_string(i) + ".";
    key.resize(250, '.');
    std::vector<TestClient::Message> messages;
    for (int i = 0; i < kMessages; ++i) messages.push_back({"amq.topic", key + std::to_string(i)});
    return messages;
  }
  void finish() {
    while (router->has_pending_work()) router->end_iteration();
  }

  std::optional<TestClient> busy;
};

TEST_F(RoutingTurnsTest, ServesOtherSessionsDuringAnExpensiveBatch) {
  busy->publish(1, expensive_batch());
  TestClient other(*router, clients, "other");
  other.open();
  other.publish_to("other", 1);
  router->end_iteration();
  EXPECT_EQ(n2.publishes().size(), 1u);
  EXPECT_TRUE(n1.publishes().empty());
  EXPECT_FALSE(router->drained());
  finish();
  const auto sent = n1.publishes();
  ASSERT_EQ(sent.size(), 1u);
  confirm("n1", sent[0].publish.batch_id());
  EXPECT_EQ(text_of(busy->next_confirm().confirmed()), "1-200");
}

TEST_F(RoutingTurnsTest, KeepsTheOrderOfASessionsPublishesAndRequests) {
  busy->publish(1, expensive_batch());
  busy->publish_to("busy", kMessages + 1);
  v1::Request purge;
  purge.mutable_queue_purge()->set_name("busy");
  busy->request(1, purge);
  EXPECT_TRUE(n1.publishes().empty());
  EXPECT_TRUE(n1.requests().empty());
  finish();
  const auto sent = n1.publishes();
  ASSERT_EQ(sent.size(), 2u);
  EXPECT_EQ(sent[0].publish.first_seq(), 1u);
  EXPECT_EQ(sent[1].publish.first_seq(), kMessages + 1u);
  EXPECT_EQ(n1.requests().size(), 1u);
}

TEST_F(RoutingTurnsTest, AnEmptyGetWaitsOnlyForEarlierPublishes) {
  const auto get = [&](const std::string& queue) {
    v1::Request request;
    request.mutable_get()->set_queue(queue);
    busy->request(1, request);
  };
  const auto answer_get = [&](const std::string& name, FakeNode& node) {
    v1::NodeFrame frame;
    frame.mutable_queue_replies()->add_replies()->set_request_id(
        node.requests().at(0).request_id());
    from_node(name, frame);
  };
  busy->publish(1, expensive_batch());
  get("busy");
  get("other");
  busy->publish_to("other", kMessages + 1);
  finish();
  answer_get("n1", n1);
  EXPECT_TRUE(busy->quiet());
  answer_get("n2", n2);
  EXPECT_FALSE(busy->next_reply().has_error());
}

TEST_F(RoutingTurnsTest, DropsTheWorkOfAClosedSession) {
  busy->publish(1, expensive_batch());
  ASSERT_TRUE(router->has_pending_work());
  v1::ClientFrame close;
  close.mutable_close();
  busy->send(close);
  finish();
  EXPECT_TRUE(n1.publishes().empty());
  EXPECT_EQ(router->session_count(), 0u);
}

TEST_F(RoutingTurnsTest, SendsABatchForVeryManyQueuesInChunks) {
  for (int i = 0; i < 512; ++i) {
    create_queue(std::to_string(i), 0);
    create_binding("amq.fanout", std::to_string(i), "");
  }
  create_binding("amq.fanout", "other", "");
  busy->publish(1, std::vector<TestClient::Message>(1500, {"amq.fanout", ""}));
  finish();
  const auto sent = n1.publishes();
  ASSERT_EQ(sent.size(), 2u);
  EXPECT_EQ(sent[1].publish.first_seq(), 1025u);
  EXPECT_EQ(sent[1].publish.targets_size(), 512);
  for (const auto& part : n2.publishes()) confirm("n2", part.publish.batch_id());
  confirm("n1", sent[0].publish.batch_id());
  EXPECT_EQ(text_of(busy->next_confirm().confirmed()), "1-1024");
  confirm("n1", sent[1].publish.batch_id());
  EXPECT_EQ(text_of(busy->next_confirm().confirmed()), "1025-1500");
}

TEST_F(RoutingTurnsTest, RejectsARoutingKeyWithTooManyWords) {
  busy->publish(1, {{"amq.topic", std::string(256, '.')}});
  EXPECT_EQ(busy->next_confirm().rejected().at(0).error().code(), number(Code::kContentTooLarge));
}

}  // namespace
}  // namespace segue::router
