#include "router/publish/inflight_publishes.h"

#include <gtest/gtest.h>

#include "tests/router/router_fixture.h"

namespace segue::router {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;

// Tests buffering, retries and timeouts of publishes, as observed by a client and a node.
class InflightPublishesTest : public RouterFixture {
 protected:
  void SetUp() override {
    begin();
    create_queue("a", 0);
    create_queue("b", 1);
    create_queue("c", 2);
    client.emplace(*router, clients, "c1");
    client->open("producer");
  }
  std::vector<std::uint64_t> first_seqs(FakeNode& node) {
    std::vector<std::uint64_t> seqs;
    for (const auto& sent : node.publishes()) {
      seqs.push_back(sent.publish.first_seq());
      ids[sent.publish.first_seq()] = sent.publish.batch_id();
    }
    return seqs;
  }
  // Advances the clock while sending client heartbeats and discarding the router's.
  void elapse(Duration time) {
    for (; time > Duration::zero(); time -= seconds(1)) {
      v1::ClientFrame heartbeat;
      heartbeat.mutable_heartbeat();
      client->send(heartbeat);
      advance(seconds(1));
      auto& frames = clients.frames[client->peer()];
      std::erase_if(frames, [](const auto& sent) { return sent.frame.has_heartbeat(); });
    }
  }
  using Seqs = std::vector<std::uint64_t>;

  std::optional<TestClient> client;
  // Maps the first sequence number of each publish to the batch id that the router gave it.
  std::map<std::uint64_t, std::uint64_t> ids;
};

TEST_F(InflightPublishesTest, KeepsPublishesOfADownNodeAndSendsThemInOrderOnItsReturn) {
  down("n1");
  client->publish_to("a", 1);
  client->publish_to("a", 2, 3);
  const auto blocked = client->next();
  ASSERT_TRUE(blocked.has_blocked());
  EXPECT_EQ(blocked.blocked().shards(0), 0u);
  EXPECT_NE(blocked.blocked().reason().find("n1"), std::string::npos);
  EXPECT_TRUE(client->quiet());  // Blocked is sent only once
  client->publish_to("c", 5);
  EXPECT_EQ(first_seqs(n2), Seqs{5});  // other shards are unaffected
  EXPECT_TRUE(first_seqs(n1).empty());

  up("n1");
  EXPECT_EQ(first_seqs(n1), (Seqs{1, 2}));
  const auto unblocked = client->next();
  ASSERT_TRUE(unblocked.has_unblocked());
  EXPECT_EQ(unblocked.unblocked().shards(0), 0u);
  confirm("n1", ids[1]);
  confirm("n1", ids[2]);
  EXPECT_EQ(text_of(client->next_confirm().confirmed()), "1");
  EXPECT_EQ(text_of(client->next_confirm().confirmed()), "2-4");
}

TEST_F(InflightPublishesTest, KeepsToTheRateThatANodeAsksFor) {
  node_state("n1", "", /*publish_limit_bytes_per_second=*/100'000);
  for (std::uint64_t seq = 1; seq <= 4; ++seq)
    client->publish_to("a", seq, 1, std::string(20'000, 'x'));
  client->publish_to("c", 5);
  EXPECT_EQ(first_seqs(n1), Seqs{1});
  EXPECT_EQ(first_seqs(n2), Seqs{5});
  advance(milliseconds(100));
  EXPECT_EQ(first_seqs(n1), Seqs{});
  advance(milliseconds(100));
  EXPECT_EQ(first_seqs(n1), Seqs{2});
  node_state("n1", "");
  advance(milliseconds(200));
  EXPECT_EQ(first_seqs(n1), (Seqs{3, 4}));
  EXPECT_TRUE(client->quiet());  // a slowed client is not told that it is blocked
}

TEST_F(InflightPublishesTest, StopsPacingAsSoonAsTheNodeLiftsItsLimit) {
  node_state("n1", "", /*publish_limit_bytes_per_second=*/1000);
  client->publish_to("a", 1, 1, std::string(20'000, 'x'));
  client->publish_to("a", 2);
  EXPECT_EQ(first_seqs(n1), Seqs{1});
  node_state("n1", "");
  advance(milliseconds(50));
  EXPECT_EQ(first_seqs(n1), Seqs{2});
}

TEST_F(InflightPublishesTest, ALargeMessageDelaysOthersByAtMostASecond) {
  node_state("n1", "", /*publish_limit_bytes_per_second=*/1000);
  client->publish_to("a", 1, 1, std::string(20'000, 'x'));
  client->publish_to("a", 2);
  EXPECT_EQ(first_seqs(n1), Seqs{1});
  advance(milliseconds(1000));
  EXPECT_EQ(first_seqs(n1), Seqs{2});
}

TEST_F(InflightPublishesTest, SendsPacedPublishesBeforeTheRouterStops) {
  node_state("n1", "", /*publish_limit_bytes_per_second=*/1000);
  for (std::uint64_t seq = 1; seq <= 3; ++seq)
    client->publish_to("a", seq, 1, std::string(500, 'x'));
  EXPECT_EQ(first_seqs(n1), Seqs{1});
  router->begin_drain();
  router->end_iteration();
  EXPECT_EQ(first_seqs(n1), (Seqs{2, 3}));
}

TEST_F(InflightPublishesTest, SendsAStreamOfSingleMessagesInPairs) {
  const auto publish_after = [&](int microseconds, std::uint64_t seq) {
    advance(std::chrono::microseconds(microseconds));
    client->publish_to("a", seq);
    return first_seqs(n1);
  };
  EXPECT_EQ(publish_after(400, 1), Seqs{1});
  EXPECT_EQ(publish_after(400, 2), Seqs{});
  EXPECT_EQ(publish_after(400, 3), (Seqs{2, 3}));
  EXPECT_EQ(publish_after(400, 4), Seqs{});
  EXPECT_EQ(router->next_timer(), clock.now() + milliseconds(1));
  advance(milliseconds(1));
  EXPECT_EQ(first_seqs(n1), Seqs{4});
  EXPECT_EQ(publish_after(400, 5), Seqs{5});  // the stream has ended
}

TEST_F(InflightPublishesTest, NeverDelaysAClientThatWaitsForEachConfirm) {
  for (std::uint64_t seq = 1; seq <= 5; ++seq) {
    advance(std::chrono::microseconds(400));
    client->publish_to("a", seq);
    ASSERT_EQ(first_seqs(n1), Seqs{seq});
    confirm("n1", ids[seq]);
  }
}

TEST_F(InflightPublishesTest, ReportsAFailedSendWithoutWaitingForATick) {
  n1.fail_send = [&] { router->on_node_down("n1", "send failed"); };
  client->publish_to("a", 1);
  EXPECT_TRUE(client->next().has_blocked());
}

TEST_F(InflightPublishesTest, SendsTheUnconfirmedAgainAfterAResetBeforeAnythingNewer) {
  for (std::uint64_t seq = 1; seq <= 4; ++seq) client->publish_to("a", seq);
  auto first = n1.publishes();
  ASSERT_EQ(first.size(), 4u);
  confirm("n1", first[1].publish.batch_id());
  EXPECT_EQ(text_of(client->next_confirm().confirmed()), "2");
  down("n1");
  client->publish_to("a", 5);
  up("n1");
  const auto again = n1.publishes();
  ASSERT_EQ(again.size(), 4u);
  EXPECT_EQ(again[0].publish.first_seq(), 1u);
  EXPECT_EQ(again[1].publish.first_seq(), 3u);
  EXPECT_EQ(again[2].publish.first_seq(), 4u);
  EXPECT_EQ(again[3].publish.first_seq(), 5u);
  v1::ShardPublish repeat = first[0].publish;
  repeat.set_is_resent(true);
  EXPECT_EQ(again[0].publish.SerializeAsString(), repeat.SerializeAsString());
  EXPECT_FALSE(again[3].publish.is_resent());
  EXPECT_EQ(again[0].bodies, first[0].bodies);
}

TEST_F(InflightPublishesTest, RejectsOnlyPublishesThatHaveTimedOut) {
  client->publish_to("a", 1);
  EXPECT_EQ(first_seqs(n1), Seqs{1});
  elapse(seconds(4));
  down("n1");
  ASSERT_TRUE(client->next().has_blocked());
  elapse(seconds(5));
  client->publish_to("a", 2);
  elapse(seconds(24));
  EXPECT_TRUE(client->quiet());
  elapse(seconds(1));  // 30 s after the link went down
  const v1::Confirm result = client->next_confirm();
  ASSERT_EQ(result.rejected_size(), 1);
  EXPECT_EQ(result.rejected(0).seqs().first(), 1u);
  EXPECT_EQ(result.rejected(0).error().code(), number(Code::kShardUnavailable));
  EXPECT_NE(result.rejected(0).error().text().find("may have been stored"), std::string::npos);
  EXPECT_EQ(result.rejected(0).queues(0), "a");
  up("n1");
  EXPECT_EQ(first_seqs(n1), Seqs{2});
}

// A node may repeatedly accept the connection and then drop it. Waiting publishes must still time
// out.
TEST_F(InflightPublishesTest, ABriefReconnectDoesNotRestartTheTimeout) {
  client->publish_to("a", 1);
  down("n1");
  elapse(seconds(20));
  up("n1");
  EXPECT_EQ(first_seqs(n1), (Seqs{1, 1}));
  down("n1");
  auto& frames = clients.frames[client->peer()];
  std::erase_if(frames, [](const auto& sent) { return !sent.frame.has_confirm(); });
  elapse(seconds(9));
  EXPECT_TRUE(client->quiet());
  elapse(seconds(1));
  EXPECT_EQ(client->next_confirm().rejected(0).error().code(), number(Code::kShardUnavailable));
}

TEST_F(InflightPublishesTest, AConfirmBetweenOutagesRestartsTheTimeout) {
  client->publish_to("a", 1);
  client->publish_to("a", 2);
  down("n1");
  elapse(seconds(20));
  up("n1");
  EXPECT_EQ(first_seqs(n1), (Seqs{1, 2, 1, 2}));
  confirm("n1", ids[1]);
  down("n1");
  auto& frames = clients.frames[client->peer()];
  frames.clear();
  elapse(seconds(29));
  EXPECT_TRUE(client->quiet());
  elapse(seconds(1));
  EXPECT_EQ(client->next_confirm().rejected(0).seqs().first(), 2u);
}

TEST_F(InflightPublishesTest, DefersPublishesWhileANodeIsShortOfMemory) {
  node_state("n1", "memory limit reached");
  client->publish_to("a", 1);
  EXPECT_TRUE(first_seqs(n1).empty());
  const auto blocked = client->next();
  ASSERT_TRUE(blocked.has_blocked());
  EXPECT_NE(blocked.blocked().reason().find("memory limit reached"), std::string::npos);
  node_state("n1", "");
  EXPECT_EQ(first_seqs(n1), Seqs{1});
  EXPECT_TRUE(client->next().has_unblocked());
}

TEST_F(InflightPublishesTest, RejectsAPublishToABlockedNodeAfterTheTimeout) {
  up("n1", "memory limit reached");
  client->publish_to("a", 1);
  ASSERT_TRUE(client->next().has_blocked());
  elapse(seconds(29));
  EXPECT_TRUE(client->quiet());
  elapse(seconds(1));
  EXPECT_EQ(client->next_confirm().rejected(0).error().code(), number(Code::kShardBlocked));
}

TEST_F(InflightPublishesTest, RejectsAtOnceWhileADiskIsFull) {
  down("n1");
  client->publish_to("a", 1);
  ASSERT_TRUE(client->next().has_blocked());
  up("n1", "disk: no space left", true);
  EXPECT_EQ(client->next_confirm().rejected(0).error().code(), number(Code::kShardBlocked));
  client->publish_to("a", 2);
  const v1::Confirm result = client->next_confirm();
  EXPECT_EQ(result.rejected(0).seqs().first(), 2u);
  EXPECT_NE(result.rejected(0).error().text().find("disk: no space left"), std::string::npos);
  node_state("n1", "");
  client->publish_to("a", 3);
  EXPECT_EQ(first_seqs(n1), Seqs{3});
}

TEST_F(InflightPublishesTest, RetriesARefusedPublishOnceNothingIsInFlight) {
  client->publish_to("a", 1);
  client->publish_to("a", 2);
  EXPECT_EQ(first_seqs(n1), (Seqs{1, 2}));
  refuse("n1", ids[1], Code::kShardBlocked, "memory");
  ASSERT_TRUE(client->next().has_blocked());
  client->publish_to("a", 3);
  advance(seconds(2));
  EXPECT_TRUE(first_seqs(n1).empty());  // nothing is resent until n1 has answered publish 2
  refuse("n1", ids[2], Code::kShardBlocked, "memory");
  EXPECT_EQ(first_seqs(n1), (Seqs{1, 2, 3}));
  EXPECT_TRUE(client->next().has_unblocked());
}

TEST_F(InflightPublishesTest, RetriesWithExponentialBackoff) {
  client->publish_to("a", 1);
  EXPECT_EQ(first_seqs(n1), Seqs{1});
  refuse("n1", ids[1], Code::kShardBlocked, "memory");
  EXPECT_TRUE(first_seqs(n1).empty());
  advance(milliseconds(50));
  EXPECT_EQ(first_seqs(n1), Seqs{1});
  refuse("n1", ids[1], Code::kShardBlocked, "memory");
  advance(milliseconds(50));
  EXPECT_TRUE(first_seqs(n1).empty());
  advance(milliseconds(50));
  EXPECT_EQ(first_seqs(n1), Seqs{1});
}

TEST_F(InflightPublishesTest, RejectsARefusedPublishOnceANewerOneIsStored) {
  TestClient other(*router, clients, "c2", 5);
  other.open("other");
  client->publish_to("a", 1);
  other.publish_to("a", 100);
  client->publish_to("a", 2);
  EXPECT_EQ(first_seqs(n1), (Seqs{1, 100, 2}));
  refuse("n1", ids[1], Code::kShardBlocked, "memory");
  refuse("n1", ids[100], Code::kShardBlocked, "memory");
  ASSERT_TRUE(client->next().has_blocked());
  confirm("n1", ids[2]);
  const v1::Confirm result = client->next_confirm();
  EXPECT_EQ(text_of(result.confirmed()), "2");
  ASSERT_EQ(result.rejected_size(), 1);
  EXPECT_EQ(result.rejected(0).seqs().first(), 1u);
  EXPECT_EQ(result.rejected(0).error().code(), number(Code::kShardBlocked));
  advance(milliseconds(50));
  EXPECT_EQ(first_seqs(n1), Seqs{100});
}

TEST_F(InflightPublishesTest, KeepsWithinTheNodesWindow) {
  window_bytes = 1000;
  down("n1");
  up("n1");
  client->publish_to("a", 1, 1, std::string(400, 'x'));
  client->publish_to("b", 2, 1, std::string(400, 'x'));
  client->publish_to("a", 3, 1, std::string(400, 'x'));
  client->publish_to("a", 4, 1, std::string(400, 'x'));
  client->publish_to("b", 5, 1, std::string(400, 'x'));
  EXPECT_EQ(first_seqs(n1), (Seqs{1, 2}));
  // The other publishes wait for room in n1's 1000-byte window. The client gets no Blocked frame.
  EXPECT_TRUE(client->quiet());
  confirm("n1", ids[1]);
  EXPECT_EQ(first_seqs(n1), Seqs{3});
  confirm("n1", ids[2]);
  // Publish 5 is sent before publish 4, because the router alternates between their two shards.
  EXPECT_EQ(first_seqs(n1), Seqs{5});
  confirm("n1", ids[3]);
  EXPECT_EQ(first_seqs(n1), Seqs{4});
}

TEST_F(InflightPublishesTest, SendsABatchLargerThanTheWindowAlone) {
  window_bytes = 1000;
  down("n1");
  up("n1");
  client->publish_to("a", 1, 1, std::string(5000, 'x'));
  client->publish_to("a", 2);
  EXPECT_EQ(first_seqs(n1), Seqs{1});
  confirm("n1", ids[1]);
  EXPECT_EQ(first_seqs(n1), Seqs{2});
}

TEST_F(InflightPublishesTest, DropsUnsentPublishesOfAClosedSession) {
  client->publish_to("b", 1);
  EXPECT_EQ(first_seqs(n1), Seqs{1});
  node_state("n1", "memory");
  client->publish_to("a", 2);
  clients.disconnected.insert("c1");
  v1::ClientFrame close;
  close.mutable_close();
  client->send(close);
  EXPECT_EQ(router->session_count(), 0u);
  EXPECT_EQ(router->retained_count(), 1u);  // the in-flight publish is kept
  node_state("n1", "");
  EXPECT_TRUE(first_seqs(n1).empty());
  confirm("n1", ids[1]);
  EXPECT_EQ(router->retained_count(), 0u);
}

TEST_F(InflightPublishesTest, DoesNotResendForAClosedSession) {
  client->publish_to("a", 1);
  EXPECT_EQ(first_seqs(n1), Seqs{1});
  v1::ClientFrame close;
  close.mutable_close();
  client->send(close);
  down("n1");
  up("n1");
  EXPECT_TRUE(first_seqs(n1).empty());
  EXPECT_EQ(router->retained_count(), 0u);
}

TEST_F(InflightPublishesTest, IgnoresConfirmsForPublishesNotInFlight) {
  client->publish_to("a", 1);
  EXPECT_EQ(first_seqs(n1), Seqs{1});
  confirm("n2", ids[1]);  // from the wrong node
  confirm("n1", 0);
  confirm("n1", ids[1] + (1 << 12));
  EXPECT_TRUE(client->quiet());
  down("n1");
  v1::NodeFrame late;
  late.mutable_confirms()->add_confirms()->set_batch_id(ids[1]);
  from_node("n1", late);
  EXPECT_TRUE(client->next().has_blocked());
  EXPECT_TRUE(client->quiet());
}

}  // namespace
}  // namespace segue::router
