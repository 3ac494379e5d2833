#include "tests/router/router_fixture.h"

namespace segue::router {
namespace {

using CatalogFollowerTest = RouterFixture;
using Indexes = std::vector<std::uint64_t>;

TEST_F(CatalogFollowerTest, ReportsTheAppliedIndexToTheLeader) {
  begin();
  EXPECT_EQ(last_applied, Indexes{1});
  create_queue("q", 0);
  EXPECT_EQ(last_applied, Indexes{2});
  // The router also acknowledges a catalog update that contains no entries.
  v1::NodeFrame frame;
  frame.mutable_catalog_feed();
  from_node("n1", frame);
  EXPECT_EQ(n1.applied(), Indexes{2});
  EXPECT_EQ(n2.applied(), Indexes{});
}

TEST_F(CatalogFollowerTest, AcknowledgesASnapshotOnlyWhenComplete) {
  begin();
  v1::NodeFrame frame;
  v1::CatalogFeed& feed = *frame.mutable_catalog_feed();
  feed.set_snapshot(true);
  feed.add_entries()->set_index(9);
  from_node("n1", frame);
  EXPECT_EQ(n1.applied(), Indexes{1});
  feed.set_snapshot_end(true);
  from_node("n1", frame);
  EXPECT_EQ(n1.applied(), Indexes{9});
}

// A router that still reaches the leader withdraws the index each time, and the node then reports
// its state to all routers. Without a delay, the two would keep each other busy.
TEST_F(CatalogFollowerTest, ReportsItsIndexAgainOnlyAfterADelay) {
  begin();
  down("n1");
  v1::NodeFrame frame;
  frame.mutable_catalog_feed()->set_index(1);
  from_node("n2", frame);
  n2.applied();
  for (int withdrawal = 0; withdrawal < 10; ++withdrawal) node_state("n2", "");
  EXPECT_EQ(n2.applied(), Indexes{});
  advance(std::chrono::milliseconds(100));
  EXPECT_EQ(n2.applied(), Indexes{1});
}

TEST_F(CatalogFollowerTest, ResendsRequestsInOrderAfterAHandover) {
  begin();
  TestClient client(*router, clients, "c1");
  client.open();
  v1::Request request;
  request.mutable_exchange_declare()->set_name("first");
  client.request(1, request);
  v1::NodeFrame role;
  role.mutable_state()->set_catalog_term(2);
  from_node("n1", role);
  role.mutable_state()->set_leads_catalog(true);
  from_node("n2", role);
  EXPECT_EQ(n2.follows(), Indexes{1});
  request.mutable_exchange_declare()->set_name("second");
  client.request(2, request);

  v1::NodeFrame refusal;
  v1::CatalogReply& reply = *refusal.mutable_catalog_replies()->add_replies();
  reply.set_request_id(n1.catalog_requests().at(0).request_id());
  reply.set_not_leader(true);
  from_node("n1", refusal);
  router->on_tick();
  router->end_iteration();
  const auto resent = n2.catalog_requests();
  ASSERT_EQ(resent.size(), 2u);
  EXPECT_EQ(resent[0].operation().declare_exchange().exchange().name(), "first");
}

/// Tests how the router treats clients when the catalog leader is stale or not yet verified.
class StaleLeaderTest : public RouterFixture {
 protected:
  void leader_reports(v1::CatalogFreshness freshness) {
    v1::NodeFrame frame;
    frame.mutable_catalog_feed()->set_freshness(freshness);
    from_node("n1", frame);
  }
  /// Publishes through the default exchange to a queue that the router does not know.
  v1::Confirm publish_to_unknown(TestClient& client) {
    client.publish_to("unknown", ++seq_);
    return client.next_confirm();
  }
  bool catalog_available(TestClient& client) {
    v1::Request request;
    request.mutable_cluster_status();
    client.request(1, std::move(request));
    return client.next_reply().cluster_status_ok().catalog_available();
  }

 private:
  std::uint64_t seq_ = 0;
};

TEST_F(StaleLeaderTest, SessionsWaitUntilANewLeaderIsVerified) {
  up("n1");
  entry_freshness = v1::CATALOG_FRESHNESS_UNKNOWN;
  create_cluster();
  TestClient client(*router, clients, "c1");
  client.hello();
  EXPECT_TRUE(client.quiet());
  leader_reports(v1::CATALOG_FRESHNESS_CURRENT);
  EXPECT_TRUE(client.next().has_hello_ok());
  EXPECT_TRUE(catalog_available(client));
  // A restarted leader reports UNSURE. The router still trusts the catalog that it already has, so
  // it reports an unknown queue as unroutable.
  leader_reports(v1::CATALOG_FRESHNESS_UNKNOWN);
  EXPECT_EQ(text_of(publish_to_unknown(client).unroutable()), "1");
}

TEST_F(StaleLeaderTest, RejectsPublishesToUnknownQueuesWhileTheLeaderIsStale) {
  begin();
  TestClient client(*router, clients, "c1");
  client.open();
  EXPECT_EQ(text_of(publish_to_unknown(client).unroutable()), "1");
  EXPECT_TRUE(n2.follows().empty());

  leader_reports(v1::CATALOG_FRESHNESS_STALE);
  EXPECT_EQ(n2.follows(), Indexes{1});
  EXPECT_FALSE(catalog_available(client));
  const v1::Confirm refused = publish_to_unknown(client);
  ASSERT_EQ(refused.rejected_size(), 1);
  EXPECT_EQ(refused.rejected(0).error().code(), number(Code::kCatalogUnavailable));
  // The leader now claims to be up to date. The router ignores this until the link is reconnected.
  leader_reports(v1::CATALOG_FRESHNESS_CURRENT);
  EXPECT_FALSE(catalog_available(client));

  feeding_node = "n2";
  create_queue("unknown", 2);
  client.publish_to("unknown", 3);
  EXPECT_EQ(n2.publishes().size(), 1u);

  down("n1");
  up("n1");
  leader_reports(v1::CATALOG_FRESHNESS_CURRENT);
  EXPECT_TRUE(catalog_available(client));
}

TEST_F(StaleLeaderTest, IgnoresALeaderWithADifferentCatalogId) {
  begin();
  create_queue("q", 2);
  v1::NodeFrame frame;
  v1::CatalogFeed& feed = *frame.mutable_catalog_feed();
  feed.set_catalog_id(7);
  feed.add_entries()->set_index(3);
  feed.mutable_entries(0)->add_changes()->set_queue_deleted(1);
  from_node("n1", frame);
  EXPECT_EQ(n2.follows(), Indexes{2});
  TestClient client(*router, clients, "c1");
  client.open();
  EXPECT_FALSE(catalog_available(client));
  // The router still trusts its own catalog, so it reports an unknown queue as unroutable.
  EXPECT_EQ(text_of(publish_to_unknown(client).unroutable()), "1");
  // The router also ignores the unrelated catalog when n2 relays it, so "q" is not deleted.
  from_node("n2", frame);
  client.publish_to("q", 2);
  EXPECT_EQ(n2.publishes().size(), 1u);
}

TEST_F(StaleLeaderTest, IgnoresEntriesOfADivergedCatalog) {
  begin();
  create_queue("q", 2);
  v1::NodeFrame frame;
  v1::CatalogFeed& feed = *frame.mutable_catalog_feed();
  feed.add_entries()->set_index(3);
  feed.mutable_entries(0)->add_changes()->mutable_epoch_started()->set_id(5);
  from_node("n1", frame);
  feed.Clear();
  feed.set_index(4);
  feed.add_epochs()->set_id(7);
  feed.add_entries()->set_index(4);
  feed.mutable_entries(0)->add_changes()->set_queue_deleted(1);
  from_node("n1", frame);
  from_node("n2", frame);
  TestClient client(*router, clients, "c1");
  client.open();
  EXPECT_FALSE(catalog_available(client));
  client.publish_to("q", 1);
  EXPECT_EQ(n2.publishes().size(), 1u);
}

TEST_F(StaleLeaderTest, ALeaderOlderThanOtherNodesNeverCompletesTheView) {
  up("n2");
  feeding_node = "n2";
  create_cluster();
  create_queue("c", 2);
  up("n1");
  v1::NodeFrame frame;
  v1::CatalogFeed& feed = *frame.mutable_catalog_feed();
  feed.set_snapshot(true);
  feed.set_snapshot_end(true);
  feed.add_entries()->set_index(1);
  from_node("n1", frame);
  leader_reports(v1::CATALOG_FRESHNESS_CURRENT);
  TestClient client(*router, clients, "c1");
  client.open();
  EXPECT_FALSE(catalog_available(client));
  EXPECT_EQ(publish_to_unknown(client).rejected_size(), 1);
}

TEST_F(StaleLeaderTest, AnotherNodeMayOvertakeTheSnapshotOfTheLeader) {
  up("n2");
  up("n1");
  feeding_node = "n2";
  create_cluster();
  create_queue("c", 2);
  v1::NodeFrame frame;
  v1::CatalogFeed& feed = *frame.mutable_catalog_feed();
  feed.set_snapshot(true);
  feed.set_snapshot_end(true);
  feed.add_entries()->set_index(1);
  from_node("n1", frame);
  TestClient client(*router, clients, "c1");
  client.open();
  EXPECT_TRUE(catalog_available(client));
}

TEST_F(StaleLeaderTest, SkipsASnapshotWhileAnotherLoadsAndThenAsksAgain) {
  up("n2");
  up("n1");
  const auto send = [&](const char* node, std::uint64_t index, bool snapshot, bool end) {
    v1::NodeFrame frame;
    v1::CatalogFeed& feed = *frame.mutable_catalog_feed();
    feed.set_snapshot(snapshot);
    feed.set_snapshot_end(end);
    feed.set_index(index);
    feed.add_entries()->set_index(index);
    from_node(node, frame);
  };
  EXPECT_EQ(n1.follows(), Indexes{0});
  send("n2", 5, true, false);
  send("n1", 9, true, false);
  send("n2", 5, true, true);
  send("n1", 9, true, true);
  EXPECT_EQ(n1.follows(), Indexes{5});
  send("n1", 10, false, false);  // was sent before the new subscription arrived
  EXPECT_EQ(n1.applied().back(), 5u);
  send("n1", 6, false, false);
  EXPECT_EQ(n1.applied().back(), 6u);
}

TEST_F(StaleLeaderTest, AnotherNodeMayOvertakeTheEmptyFeedOfANewLeader) {
  up("n2");
  up("n1");
  v1::NodeFrame frame;
  v1::CatalogFeed& feed = *frame.mutable_catalog_feed();
  feed.set_catalog_id(7);
  feed.set_index(1);
  feed.add_entries()->set_index(1);
  v1::ClusterCreated& created = *feed.mutable_entries(0)->add_changes()->mutable_cluster_created();
  created.set_shard_count(kShards);
  created.set_catalog_id(7);
  from_node("n2", frame);
  leader_reports(v1::CATALOG_FRESHNESS_CURRENT);
  from_node("n1", frame);
  TestClient client(*router, clients, "c1");
  client.open();
  EXPECT_TRUE(catalog_available(client));
}

}  // namespace
}  // namespace segue::router
