#include "node/catalog/catalog_follower.h"

#include <gtest/gtest.h>

#include <memory>

#include "common/zmq/cluster_protocol.h"
#include "node/catalog/catalog_feed.h"
#include "tests/fakes/capture_logger.h"
#include "tests/fakes/fake_catalog_db.h"
#include "tests/fakes/fake_disk_data_center.h"
#include "tests/fakes/fake_network.h"

namespace segue::node {
namespace {

using std::chrono::milliseconds;

/// A minimal catalog leader. It accepts connections from followers and sends them its catalog.
struct Leader final : PeerHandler {
  Leader(FakeNetwork& network, Logger& log, bool leads = true) {
    LinkServer::Options options;
    options.cluster = "c";
    options.node_id = "n1";
    links = std::make_unique<LinkServer>(options, network, log);
    links->set_handler(*this);
    v1::NodeState role;
    role.set_leads_catalog(leads);
    links->set_state(role, {});
    CatalogFeed::Options feed_options;
    feed_options.leads = true;
    feed_options.tail_bytes = 500;
    feed = std::make_unique<CatalogFeed>(feed_options, state, *links);
  }

  void on_peer_up(PeerId, const PeerIdentity&) override {}
  void on_peer_lost(PeerId peer, const PeerIdentity&) override { feed->on_peer_lost(peer); }
  Status on_peer_frame(PeerId peer, v1::PeerFrame& frame, SharedBytes) override {
    if (frame.has_catalog_follow()) {
      feed->follow(peer, {frame.catalog_follow().catalog_id(),
                          CatalogIndex(frame.catalog_follow().after_index())});
    }
    if (frame.has_catalog_applied()) applied = frame.catalog_applied().index();
    for (const auto& request : frame.catalog_requests().requests()) {
      requested.push_back(request.operation());
    }
    return {};
  }
  void add_queue() {
    v1::CatalogEntry entry;
    entry.set_index(state.index().value + 1);
    v1::QueueDefinition* queue = entry.add_changes()->mutable_queue_created();
    queue->set_id(entry.index());
    queue->set_vhost("/");
    queue->set_name("queue-" + std::to_string(entry.index()));
    state.apply(entry);
    feed->on_entry(entry);
  }

  CatalogState state;
  std::unique_ptr<LinkServer> links;
  std::unique_ptr<CatalogFeed> feed;
  std::vector<v1::CatalogOperation> requested;
  std::uint64_t applied = 0;  // the last catalog index that the follower reported as applied
};

class CatalogFollowerTest : public testing::Test {
 protected:
  CatalogFollowerTest()
      : leader_(std::make_unique<Leader>(network_, log_.logger())),
        copy_(disk_, *leader_->links, log_.logger(), [] {}),
        transport_(new FakeNetwork::Client(network_)),
        follower_({options()}, std::unique_ptr<LinkTransport>(transport_), copy_, clock_, random_,
                  log_.logger(), [this] { ++caught_up_; }) {
    EXPECT_TRUE(copy_.load(std::make_unique<storage::FakeCatalogDb>(stored_), {}, LogIndex()));
  }

  static NodeLink::Options options() {
    NodeLink::Options result;
    result.node_id = "n1";
    result.hello.set_protocol_version(kClusterProtocolVersion);
    result.hello.set_cluster("c");
    result.hello.set_kind(v1::PEER_KIND_NODE);
    result.hello.set_id("n2");
    return result;
  }
  void run() {
    for (int i = 0; i < 5; ++i) {
      link_.poll(clock_.now());
      leader_->links->poll(clock_.now());
      leader_->feed->end_iteration();
      leader_->links->flush(clock_.now());
    }
    link_.poll(clock_.now());
  }
  void restart_leader(bool leads = true) {
    network_.restart_server();
    leader_ = std::make_unique<Leader>(network_, log_.logger(), leads);
  }

  ManualClock clock_;
  CaptureLogger log_;
  SeededRandom random_{1};
  FakeNetwork network_;
  std::unique_ptr<Leader> leader_;
  CatalogState stored_;
  storage::FakeDiskDataCenter disk_;
  CatalogCopy copy_;
  const CatalogState& state_ = copy_.state();
  int caught_up_ = 0;
  FakeNetwork::Client* transport_;  // owned by `follower_`
  CatalogFollower follower_;
  NodeLink& link_ = follower_.link();
};

TEST_F(CatalogFollowerTest, TakesASnapshotThenEntries) {
  for (int i = 0; i < 100; ++i) leader_->add_queue();
  run();
  EXPECT_EQ(state_.queue_count(), 100u);
  EXPECT_EQ(caught_up_, 1);
  EXPECT_EQ(leader_->applied, 100u);
  leader_->add_queue();
  run();
  EXPECT_EQ(leader_->applied, 101u);
  EXPECT_EQ(state_.queue_count(), 101u);
  EXPECT_EQ(state_.index(), leader_->state.index());
  EXPECT_FALSE(copy_.is_saved());
}

TEST_F(CatalogFollowerTest, CatchesUpWhenNothingChanged) {
  run();
  EXPECT_EQ(caught_up_, 1);
}

TEST_F(CatalogFollowerTest, ResumesAfterLostFrame) {
  run();
  leader_->add_queue();
  transport_->lose_to_client = 1;
  run();
  leader_->add_queue();
  run();
  EXPECT_FALSE(link_.is_up());
  clock_.advance(milliseconds(100));
  run();
  EXPECT_EQ(state_.index(), CatalogIndex(2));
}

TEST_F(CatalogFollowerTest, IsNotRolledBackByStaleLeader) {
  for (int i = 0; i < 3; ++i) leader_->add_queue();
  run();
  EXPECT_EQ(state_.queue_count(), 3u);
  restart_leader();
  leader_->add_queue();
  for (int i = 0; i < 10; ++i) {
    clock_.advance(milliseconds(500));
    run();
  }
  EXPECT_EQ(state_.queue_count(), 3u);
  EXPECT_TRUE(log_.contains("event=catalog_leader_is_behind"));
}

TEST_F(CatalogFollowerTest, DoesNotFollowANodeThatDoesNotLead) {
  restart_leader(false);
  run();
  EXPECT_FALSE(link_.is_up());
  EXPECT_EQ(caught_up_, 0);
  EXPECT_NE(link_.last_error().message().find("catalog.leader"), std::string::npos);
}

TEST_F(CatalogFollowerTest, ForwardsRequestsToLeader) {
  v1::CatalogOperation operation;
  operation.mutable_delete_queue()->set_id(7);
  int failed = 0;
  const auto count_failure = [&](const v1::CatalogOutcome& outcome) {
    failed += outcome.has_error();
  };
  follower_.request(operation, count_failure);  // fails, because the link is not up yet
  run();
  follower_.request(operation, count_failure);
  EXPECT_EQ(failed, 1);
  run();
  ASSERT_EQ(leader_->requested.size(), 1u);
  EXPECT_EQ(leader_->requested[0].delete_queue().id(), 7u);
}

}  // namespace
}  // namespace segue::node
