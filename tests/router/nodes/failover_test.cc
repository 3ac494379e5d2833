#include <fmt/format.h>
#include <gmock/gmock.h>
#include <google/protobuf/text_format.h>

#include "tests/router/delivery/delivery_path_fixture.h"

namespace segue::router {
namespace {

using std::chrono::milliseconds;
using testing::HasSubstr;

/// Replicates shard 0, which holds queue `a` and the catalog. n1 leads it in epoch 1.
class FailoverTest : public DeliveryPathTest {
 protected:
  void SetUp() override {
    DeliveryPathTest::SetUp();
    place("n1", 1);
    announce("n1", 1, "catalog_term: 1 leads_catalog: true");
  }

  template <typename Proto>
  static Proto parse(const std::string& text) {
    Proto proto;
    EXPECT_TRUE(google::protobuf::TextFormat::ParseFromString(text, &proto)) << text;
    return proto;
  }
  void node_sends(const std::string& node, const std::string& text) {
    from_node(node, parse<v1::NodeFrame>(text));
  }
  void place(const std::string& node, int epoch) {
    *next_entry().add_changes() = parse<v1::CatalogChange>(
        fmt::format("shard_assigned {{mode: MODE_REPLICATED node: '{}' epoch: {}}}", node, epoch));
    feed();
  }
  void announce(const std::string& node, int epoch, const std::string& more = "") {
    node_sends(node, fmt::format("state {{shards {{epoch: {} leads: true}} {}}}", epoch, more));
  }
  void n2_takes_the_catalog() { announce("n2", 2, "catalog_term: 1 leads_catalog: true"); }
  void ask(const std::string& request) { client->request(9, parse<v1::Request>(request)); }
  /// Answers the node's latest request, which must be `step`, and discards the earlier ones.
  void answer(const std::string& node, v1::ShardAttach::Step step, bool kept = false) {
    const auto requests = (node == "n1" ? n1 : n2).requests();
    ASSERT_FALSE(requests.empty());
    ASSERT_TRUE(requests.back().has_attach());
    EXPECT_EQ(requests.back().attach().step(), step);
    node_sends(node, fmt::format("queue_replies {{replies {{request_id: {} consumers_kept: {}}}}}",
                                 requests.back().request_id(), kept));
  }
  void join(const std::string& node) { answer(node, v1::ShardAttach::STEP_JOIN); }
  void return_as_unknown(const FakeNode::Publish& sent) {
    node_sends("n1", fmt::format("confirms {{confirms {{batch_id: {} not_leader: true "
                                 "outcome_unknown: true error {{code: {}}}}}}}",
                                 sent.publish.batch_id(), number(Code::kShardUnavailable)));
  }
  void allow_reset_of_n1() {
    n1.on_reset = [this] { router->on_node_down("n1", "reset"); };
  }
  std::string client_frames() {
    std::string frames;
    while (!client->quiet()) frames += client->next().ShortDebugString();
    return frames;
  }
  v1::ClusterStatusOk status() {
    ask("cluster_status {}");
    return client->next_reply().cluster_status_ok();
  }
};

TEST_F(FailoverTest, ReplacesADeadLeaderWithoutTheCatalog) {
  const std::uint64_t consumer = start_consumer(1);
  deliver(consumer, 1, 1);
  settle(1, 1, 1, 7);
  client->publish_to("a", 1);
  ask("get {queue: 'a'}");
  down("n1");
  client->publish_to("a", 2);
  EXPECT_THAT(client_frames(), HasSubstr("may be redelivered"));
  announce("n2", 2);
  EXPECT_TRUE(n2.publishes().empty());
  join("n2");
  const auto resent = n2.publishes();
  ASSERT_EQ(resent.size(), 2u);
  EXPECT_EQ(resent[0].publish.first_seq(), 1u);
  EXPECT_EQ(n2.commands().at(0).subscribe().queue_id(), a);
  EXPECT_TRUE(n2.requests().back().has_get());
  EXPECT_THAT(client_frames(), testing::Not(HasSubstr("error")));
}

TEST_F(FailoverTest, TheLeaderNeverGoesBack) {
  announce("n2", 3);
  announce("n1", 2, "leads_catalog: true");
  place("n1", 2);
  node_sends("n2", "state {}");
  down("n2");
  EXPECT_EQ(status().shards(0).node(), "n2");
  ask("list_queues {names_only: true}");
  EXPECT_EQ(client->next_reply().list_queues_ok().queues(0).node(), "n2");
  place("n1", 4);
  EXPECT_EQ(status().shards(0).node(), "n1");
}

TEST_F(FailoverTest, ReadsAnnouncementsFromTheHandshake) {
  client->publish_to("a", 1);
  down("n1");
  down("n2");
  router->on_node_up("n2", parse<v1::PeerHelloOk>("state {shards {epoch: 2 leads: true}}"));
  router->end_iteration();
  join("n2");
  EXPECT_EQ(n2.publishes().size(), 1u);
}

TEST_F(FailoverTest, WaitsOnlyBrieflyForAFrozenLeader) {
  client->publish_to("a", 1);
  announce("n2", 2);
  advance(milliseconds(450));
  EXPECT_TRUE(n2.requests().empty());
  allow_reset_of_n1();
  advance(milliseconds(50));
  join("n2");
  EXPECT_EQ(n2.publishes().size(), 1u);
}

TEST_F(FailoverTest, KeepsWaitingForABusyLeaderThatStillAnswers) {
  client->publish_to("a", 1);
  announce("n2", 2);
  for (int step = 0; step < 5; ++step) {
    advance(milliseconds(400));
    node_sends("n1", "confirms {}");
  }
  EXPECT_TRUE(n2.requests().empty());
  advance(milliseconds(400));
  announce("n1", 1);
  allow_reset_of_n1();
  advance(milliseconds(100));
  join("n2");
}

TEST_F(FailoverTest, ANewEpochOnTheSameNodeResendsOnlyWhatWasReturned) {
  client->publish_to("a", 1);
  client->publish_to("a", 2);
  const auto sent = n1.publishes();
  announce("n1", 2, "leads_catalog: true");
  client->publish_to("a", 3);
  return_as_unknown(sent.at(0));
  join("n1");
  const auto resent = n1.publishes();
  ASSERT_EQ(resent.size(), 2u);
  EXPECT_EQ(resent[0].publish.first_seq(), 1u);
  EXPECT_EQ(resent[1].publish.first_seq(), 3u);
}

TEST_F(FailoverTest, ALeaderThatRegainsItsLeaseGetsItsConsumersBack) {
  deliver(start_consumer(1), 1, 1);
  settle(1, 1, 1, 7);
  node_sends("n1", "consumer_events {events {returned_command {shard: 0}}}");
  join("n1");
  EXPECT_THAT(client_frames(), HasSubstr("may be redelivered"));
  EXPECT_TRUE(n1.commands().at(0).has_subscribe());
}

TEST_F(FailoverTest, NoRejectionHidesAnEarlierAttempt) {
  client->publish_to("a", 1);
  client->publish_to("a", 2);
  for (const auto& sent : n1.publishes()) return_as_unknown(sent);
  join("n1");
  const auto resent = n1.publishes();
  refuse("n1", resent.at(0).publish.batch_id(), Code::kQueueFull, "full");
  EXPECT_THAT(client_frames(), HasSubstr("may have been stored"));
  confirm_part("n1", resent.at(1).publish.batch_id(), a, {0});
  EXPECT_THAT(client_frames(), HasSubstr("may have been stored"));
}

TEST_F(FailoverTest, RepeatsAQueryButReportsAPurgeAsUnknown) {
  ask("queue_purge {name: 'a'}");
  ask("list_segments {queue: 'a'}");
  announce("n2", 2);
  answer("n1", v1::ShardAttach::STEP_LEAVE);
  EXPECT_THAT(client->next_reply().error().text(), HasSubstr("may have been executed"));
  join("n2");
  const auto resent = n2.requests();
  ASSERT_EQ(resent.size(), 2u);
  EXPECT_TRUE(resent[1].has_list_segments());
}

TEST_F(FailoverTest, QueriesWaitForAFailoverButNotForAnOutage) {
  ask("list_segments {queue: 'a'}");
  down("n1");
  ask("list_segments {queue: 'a'}");
  advance(seconds(4));
  EXPECT_TRUE(client->quiet());
  node_sends("n2", "state {shards {epoch: 1 problem: 'too few replicas'}}");
  advance(seconds(1));
  ask("list_segments {queue: 'a'}");
  for (int i = 0; i < 3; ++i) {
    EXPECT_THAT(client->next_reply().error().text(), HasSubstr("too few replicas"));
  }
}

TEST_F(FailoverTest, OnlyTheLeadersOwnProblemMakesItsShardUnavailable) {
  node_sends("n2", "state {shards {epoch: 1 problem: 'no leader'}}");
  EXPECT_TRUE(status().shards(0).available());
  node_sends("n1", "state {shards {epoch: 1 leads: true problem: 'too few replicas'}}");
  EXPECT_FALSE(status().shards(0).available());
  client->publish_to("a", 1);
  return_as_unknown(n1.publishes().at(0));
  advance(seconds(1));
  EXPECT_THAT(client->next().blocked().reason(), HasSubstr("too few replicas"));
}

TEST_F(FailoverTest, CatalogRequestsOutlastAFailover) {
  down("n1");
  ask("exchange_declare {name: 'x' type: 'direct'}");
  advance(seconds(5));
  n2.follows();
  n2_takes_the_catalog();
  EXPECT_EQ(n2.follows().size(), 1u);
  EXPECT_EQ(n2.catalog_requests().size(), 1u);
  EXPECT_THAT(client_frames(), testing::Not(HasSubstr("reply")));
}

TEST_F(FailoverTest, AFrozenCatalogLeaderDoesNotBlockRequests) {
  ask("exchange_declare {name: 'first' type: 'direct'}");
  n2_takes_the_catalog();
  ask("exchange_declare {name: 'second' type: 'direct'}");
  advance(milliseconds(50));
  EXPECT_TRUE(n2.catalog_requests().empty());
  allow_reset_of_n1();
  advance(milliseconds(500));
  const auto resent = n2.catalog_requests();
  ASSERT_EQ(resent.size(), 2u);
  EXPECT_EQ(resent[0].operation().declare_exchange().exchange().name(), "first");
}

TEST_F(FailoverTest, ACutOffCatalogLeaderIsNeitherUsedNorReportedAsStale) {
  n2_takes_the_catalog();
  announce("n1", 1, "catalog_term: 1 leads_catalog: true");
  node_sends("n1", "catalog_feed {freshness: CATALOG_FRESHNESS_STALE}");
  EXPECT_EQ(status().catalog_leader(), "n2");
  EXPECT_TRUE(status().catalog_available());
  ask("exchange_declare {name: 'x' type: 'direct'}");
  EXPECT_EQ(n2.catalog_requests().size(), 1u);
}

TEST_F(FailoverTest, FollowsTheOtherNodesWhileNoneLeadsTheCatalog) {
  n2.follows();
  node_sends("n1", "state {catalog_term: 1}");
  EXPECT_EQ(n2.follows().size(), 1u);
}

TEST_F(FailoverTest, OverridesAPlacementWithoutACatalogLeader) {
  down("n1");
  ask("override_placement {node: 'n2' force_leader: 0}");
  const v1::QueueRequest forwarded = n2.requests().at(0);
  EXPECT_TRUE(forwarded.override_placement().has_force_leader());
  EXPECT_FALSE(forwarded.has_shard());
  node_sends("n2",
             fmt::format("queue_replies {{replies {{request_id: {}}}}}", forwarded.request_id()));
  EXPECT_FALSE(client->next_reply().has_error());
}

}  // namespace
}  // namespace segue::router
