#include "router/flow/delivery_memory.h"

#include <gtest/gtest.h>

#include <deque>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "tests/router/delivery/delivery_path_fixture.h"

namespace segue::router {
namespace {

constexpr std::uint64_t kOneMiB = 1 << 20;

/// The delivery memory of a router with default settings, and eight nodes.
class DeliveryMemoryTest : public testing::Test {
 protected:
  static constexpr std::uint64_t kBudget = 256 * kOneMiB;
  struct Link {
    Node node;
    FakeNode channel;
    std::map<std::string, v1::CreditGrant> standing;  // by virtual host, with the sum of the bytes
    std::deque<v1::CreditGrant> grants;
  };

  DeliveryMemoryTest() {
    for (int i = 0; i < 8; ++i) {
      Node& node = links_.emplace_back().node;
      node.id = std::to_string(i);
      node.up = true;
    }
  }

  /// Ends a loop iteration, and lets the nodes receive their grants and answer their recalls.
  void flush() {
    memory_.end_iteration();
    for (Link& link : links_) {
      link.node.outbox.flush(link.channel, catalog_);
      for (const FakeNode::Sent& sent : std::exchange(link.channel.frames, {})) {
        for (const v1::CreditGrant& grant : sent.frame.consumers().grants()) receive(link, grant);
        for (const v1::CreditRecall& recall : sent.frame.consumers().recalls()) {
          v1::CreditGrant& credit = link.standing.at(recall.vhost());
          credit.set_bytes(credit.bytes() - recall.bytes());
          EXPECT_EQ(give_back(link, credit.id(), recall.bytes()), Status::ok());
        }
      }
    }
  }
  static void receive(Link& link, v1::CreditGrant grant) {
    if (grant.has_demand()) return link.grants.push_back(grant);
    v1::CreditGrant& credit = link.standing[grant.vhost()];
    grant.set_bytes(credit.bytes() + grant.bytes());
    credit = grant;
  }
  Status give_back(Link& link, std::uint64_t grant, std::uint64_t bytes) {
    v1::ConsumerEvent event;
    event.mutable_returned_credit()->set_grant(grant);
    event.mutable_returned_credit()->set_bytes(bytes);
    return memory_.on_event(link.node, event);
  }
  void demand(Link& link, std::uint64_t bytes, const std::string& vhost = "/",
              std::optional<SizeClass> size_class = {}) {
    v1::ConsumerEvent event;
    event.mutable_demand()->set_vhost(vhost);
    event.mutable_demand()->set_size_class(size_class.value_or(size_class_of(bytes)));
    event.mutable_demand()->set_bytes(bytes);
    EXPECT_EQ(memory_.on_event(link.node, event), Status::ok());
    flush();
  }
  Reservation spend(Link& link, v1::CreditGrant& credit, std::uint64_t bytes) {
    v1::NodeDelivery delivery;
    delivery.set_grant(credit.id());
    delivery.set_credit_bytes(bytes);
    credit.set_bytes(credit.bytes() - bytes);
    return std::move(memory_.receive(link.node, delivery).value());
  }
  /// Sends messages that nobody reads until one has to wait, and withdraws that one.
  std::deque<Reservation> fill(std::uint64_t bytes, const std::string& vhost = "/") {
    Link& link = links_.back();
    std::deque<Reservation> held;
    for (demand(link, bytes, vhost); !link.grants.empty(); demand(link, bytes, vhost)) {
      held.push_back(spend(link, link.grants.front(), bytes));
      link.grants.pop_front();
    }
    demand(link, 0, vhost, size_class_of(bytes));
    return held;
  }
  void pass(Duration duration) {
    time_.now += duration;
    memory_.on_tick();
    flush();
  }

  LoopTime time_{};
  CatalogState catalog_;
  std::deque<Link> links_;
  DeliveryMemory memory_{kBudget, time_};
};

TEST_F(DeliveryMemoryTest, SmallerMessagesHaveMemoryThatLargerOnesCannotTake) {
  const auto large = fill(5 * kOneMiB);
  EXPECT_EQ(large.size(), 17u);
  const auto medium = fill(kOneMiB);
  EXPECT_GE(medium.size(), 8u);
  EXPECT_GE(fill((64 << 10) + 100).size(), 256u);
}

TEST_F(DeliveryMemoryTest, SmallerMessagesUseTheLargePoolUnlessALargeOneWaits) {
  auto medium = fill(kOneMiB);
  EXPECT_GT(medium.size(), 80u);
  demand(links_[0], 100 * kOneMiB, "shop");
  medium.pop_back();
  demand(links_[1], kOneMiB);
  EXPECT_TRUE(links_[1].grants.empty());
  medium.resize(60);
  flush();
  EXPECT_EQ(links_[0].grants.size(), 1u);
}

TEST_F(DeliveryMemoryTest, AMessageAwaitsEveryPoolThatCouldServeIt) {
  const auto medium = fill(kOneMiB);
  ASSERT_NE(medium.front().pool(), medium.back().pool());
  demand(links_[0], kOneMiB);
  pass(seconds(1));
  for (const Reservation& held : medium) EXPECT_TRUE(memory_.is_awaited(held.pool(), "/"));
  memory_.expect_deliveries(links_[1].node, "shop");
  flush();
  const Reservation other = spend(links_[1], links_[1].standing.at("shop"), 1000);
  EXPECT_TRUE(memory_.is_awaited(other.pool(), "/"));
  EXPECT_FALSE(memory_.is_awaited("shop"));
}

TEST_F(DeliveryMemoryTest, NodesAreServedInOrderAndKeepTheirPositionWhenADemandChanges) {
  auto held = fill(5 * kOneMiB);
  demand(links_[0], 16 * kOneMiB);
  demand(links_[1], 2 * kOneMiB);
  demand(links_[0], 12 * kOneMiB);
  held.pop_back();
  flush();
  ASSERT_EQ(links_[0].grants.size(), 1u);
  EXPECT_EQ(links_[0].grants[0].bytes(), 12 * kOneMiB);
  EXPECT_TRUE(links_[1].grants.empty());
  EXPECT_EQ(give_back(links_[0], links_[0].grants[0].id(), 12 * kOneMiB), Status::ok());
  flush();
  EXPECT_EQ(links_[1].grants.size(), 1u);
}

TEST_F(DeliveryMemoryTest, AVirtualHostWaitsOnlyForItsOwnSessions) {
  const auto held = fill(5 * kOneMiB, "fleet");
  demand(links_[0], 5 * kOneMiB, "fleet");
  demand(links_[1], 16 * kOneMiB, "shop");
  EXPECT_EQ(links_[1].grants.size(), 1u);
  EXPECT_FALSE(memory_.has_waiters());
  pass(seconds(1));
  EXPECT_EQ(memory_.longest_wait(), seconds(1));
  EXPECT_TRUE(memory_.is_awaited("fleet"));
  EXPECT_FALSE(memory_.is_awaited("shop"));
}

TEST_F(DeliveryMemoryTest, MessagesLargerThanThePoolPassOneAtATime) {
  EXPECT_EQ(fill(2 * kBudget).size(), 1u);
}

TEST_F(DeliveryMemoryTest, IdleNodesTakeAlmostNothingFromABusyOne) {
  for (Link& link : links_) {
    for (int i = 0; i < 50; ++i) memory_.expect_deliveries(link.node, std::to_string(i));
  }
  flush();
  EXPECT_LE(memory_.standing_bytes(), kBudget / 8);
  pass(seconds(1));
  demand(links_[7], 100);
  v1::CreditGrant& credit = links_[7].standing.at("/");
  for (int i = 0; i < 20; ++i) {
    spend(links_[7], credit, credit.bytes());
    flush();
  }
  EXPECT_GE(credit.bytes(), 3 * kOneMiB);
  EXPECT_GE(credit.session_bytes(), 3 * kOneMiB);
}

TEST_F(DeliveryMemoryTest, SessionsThatStopReadingLowerTheCapAndLeaveSomeCredit) {
  memory_.expect_deliveries(links_[0].node, "/");
  flush();
  v1::CreditGrant& credit = links_[0].standing.at("/");
  std::vector<Reservation> held;
  for (int i = 0; i < 15; ++i) {
    held.push_back(spend(links_[0], credit, std::min(credit.bytes(), credit.session_bytes())));
    flush();
  }
  EXPECT_LT(credit.session_bytes(), kOneMiB / 2);
  EXPECT_GT(credit.bytes(), 64u << 10);
  held.clear();
  pass(seconds(1));
  EXPECT_EQ(credit.session_bytes(), 6 * kOneMiB);
}

TEST_F(DeliveryMemoryTest, CreditEndsWithTheLinkOrAfterALongTimeWithoutUse) {
  demand(links_[0], 12 * kOneMiB);
  memory_.expect_deliveries(links_[1].node, "/");
  flush();
  memory_.on_node_down(links_[0].node);
  EXPECT_EQ(memory_.used_bytes(), 0u);
  EXPECT_EQ(give_back(links_[0], links_[0].grants[0].id(), 1).code(), Code::kFrameError);
  pass(std::chrono::minutes(11));
  EXPECT_EQ(memory_.standing_bytes(), 0u);
}

TEST_F(DeliveryMemoryTest, RefusesCreditThatTheNodeDoesNotHave) {
  demand(links_[0], 1000);
  v1::NodeDelivery delivery;
  delivery.set_grant(links_[0].grants[0].id());
  delivery.set_credit_bytes(1000);
  EXPECT_FALSE(memory_.receive(links_[1].node, delivery));
  delivery.set_credit_bytes(1001);
  EXPECT_FALSE(memory_.receive(links_[0].node, delivery));
}

/// Follows the memory of one delivery through a router.
class DeliveryReservation : public DeliveryPathTest {
 protected:
  void SetUp() override {
    DeliveryPathTest::SetUp();
    consume(1);
    const v1::ConsumerCommands sent = n1.frames.back().frame.consumers();
    n1.frames.clear();
    ASSERT_EQ(sent.grants_size(), 1) << "the credit must accompany the subscription";
    v1::NodeFrame frame = delivery(sent.commands(0).consumer(), 1, 2, "ab");
    frame.mutable_deliveries()->mutable_deliveries(0)->set_grant(sent.grants(0).id());
    frame.mutable_deliveries()->mutable_deliveries(0)->set_credit_bytes(130);
    clients.unsent["c1"] = 130;
    from_node("n1", frame, "ab");
    advance(seconds(1));
    ASSERT_EQ(router->delivery_bytes(), 130u);
  }
};

TEST_F(DeliveryReservation, EndsWhenTheClientHasReceivedAllOfIt) {
  settle(1, 1, 1);
  EXPECT_EQ(router->delivery_bytes(), 130u);
  v1::ClientFrame frame;
  frame.mutable_received()->set_consumer(1);
  frame.mutable_received()->set_tag(2);
  client->send(frame);
  EXPECT_EQ(router->delivery_bytes(), 0u);
}

TEST_F(DeliveryReservation, EndsWithoutAReceiptOnceTheOutputIsEmpty) {
  clients.unsent["c1"] = 0;
  advance({});
  EXPECT_EQ(router->delivery_bytes(), 0u);
  EXPECT_EQ(n1.commands().at(0).forwarded(), 2u);
}

TEST_F(DeliveryReservation, EndsWithTheSession) {
  v1::ClientFrame frame;
  frame.mutable_close();
  client->send(frame);
  EXPECT_EQ(router->delivery_bytes(), 0u);
}

}  // namespace
}  // namespace segue::router
