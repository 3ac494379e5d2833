#include "node/catalog/catalog_feed.h"

#include <gtest/gtest.h>

#include "tests/fakes/fake_peer_output.h"

namespace segue::node {
namespace {

class CatalogFeedTest : public testing::Test {
 protected:
  CatalogFeedTest() : feed_(options(true), state_, output_) {}

  static CatalogFeed::Options options(bool leads) {
    CatalogFeed::Options result;
    result.tail_bytes = 200;
    result.leads = leads;
    return result;
  }
  void add_queue(CatalogFeed& feed) {
    v1::CatalogEntry entry;
    entry.set_index(state_.index().value + 1);
    v1::QueueDefinition* queue = entry.add_changes()->mutable_queue_created();
    queue->set_id(entry.index());
    queue->set_vhost("/");
    queue->set_name("queue-" + std::to_string(entry.index()));
    state_.apply(entry);
    feed.on_entry(entry);
  }
  /// Queues the reply to an operation that committed at `index`.
  void reply_when_applied(PeerId to, std::uint64_t request, std::uint64_t index) {
    v1::CatalogReply reply;
    reply.set_request_id(request);
    reply.mutable_outcome()->set_index(index);
    feed_.reply_when_applied(to, std::move(reply));
  }
  std::vector<std::uint64_t> replied(PeerId peer) {
    std::vector<std::uint64_t> requests;
    for (const auto& reply : output_.catalog_replies[peer]) requests.push_back(reply.request_id());
    return requests;
  }
  std::vector<v1::CatalogFeed> take(PeerId peer) { return std::exchange(output_.feeds[peer], {}); }

  const PeerId peer_{1};
  CatalogState state_;
  FakePeerOutput output_;
  CatalogFeed feed_;
};

TEST_F(CatalogFeedTest, RepliesImmediatelyToUpToDateFollower) {
  feed_.follow(peer_, {});
  feed_.end_iteration();
  const auto feeds = take(peer_);
  ASSERT_EQ(feeds.size(), 1u);
  EXPECT_EQ(feeds[0].entries_size(), 0);
  feed_.end_iteration();
  EXPECT_TRUE(take(peer_).empty());
}

TEST_F(CatalogFeedTest, BatchesEntriesOfOneIteration) {
  feed_.follow(peer_, {});
  feed_.end_iteration();
  take(peer_);
  add_queue(feed_);
  add_queue(feed_);
  feed_.end_iteration();
  const auto feeds = take(peer_);
  ASSERT_EQ(feeds.size(), 1u);
  EXPECT_EQ(feeds[0].entries_size(), 2);
  EXPECT_FALSE(feeds[0].snapshot());
}

TEST_F(CatalogFeedTest, LaggingFollowerGetsSnapshot) {
  for (int i = 0; i < 50; ++i) add_queue(feed_);
  feed_.follow(peer_, {0, CatalogIndex(3)});
  feed_.follow(PeerId(2), {0, CatalogIndex(48)});
  feed_.end_iteration();
  const auto feeds = take(peer_);
  ASSERT_FALSE(feeds.empty());
  EXPECT_TRUE(feeds.back().snapshot_end());
  const auto recent = take(PeerId(2));
  ASSERT_EQ(recent.size(), 1u);
  EXPECT_EQ(recent[0].entries(0).index(), 49u);
}

TEST_F(CatalogFeedTest, FollowerAheadOfLeaderGetsSnapshot) {
  add_queue(feed_);
  feed_.follow(peer_, {0, CatalogIndex(99)});
  feed_.end_iteration();
  EXPECT_TRUE(take(peer_).back().snapshot_end());
}

TEST_F(CatalogFeedTest, RepliesDoNotWaitForDivergedFollower) {
  add_queue(feed_);
  feed_.follow(peer_, {});
  const PeerId other{2};
  feed_.follow(other, {7, CatalogIndex(1)});
  feed_.follow(PeerId{3}, {0, CatalogIndex(99)});
  feed_.on_applied(other, CatalogIndex(0));
  v1::CatalogReply reply;
  reply.mutable_outcome()->set_index(1);
  feed_.reply_when_applied(peer_, reply);
  EXPECT_TRUE(output_.catalog_replies[peer_].empty());
  feed_.on_applied(peer_, CatalogIndex(1));
  EXPECT_EQ(output_.catalog_replies[peer_].size(), 1u);
}

TEST_F(CatalogFeedTest, AFollowerAheadOfAReplicaWaits) {
  CatalogFeed replica(options(false), state_, output_);
  replica.follow(peer_, {0, CatalogIndex(1)});
  replica.end_iteration();
  EXPECT_TRUE(take(peer_).empty());
  add_queue(replica);
  add_queue(replica);
  replica.end_iteration();
  const auto feeds = take(peer_);
  ASSERT_EQ(feeds.size(), 1u);
  EXPECT_EQ(feeds[0].entries(0).index(), 2u);
}

TEST_F(CatalogFeedTest, ResetSendsSnapshotToAllFollowers) {
  feed_.follow(peer_, {});
  feed_.end_iteration();
  take(peer_);
  state_.reset({}, CatalogIndex(7));
  feed_.on_reset();
  feed_.end_iteration();
  EXPECT_TRUE(take(peer_).back().snapshot_end());
}

TEST_F(CatalogFeedTest, ALostPeerGetsNothingMore) {
  feed_.follow(peer_, {});
  feed_.on_peer_lost(peer_);
  add_queue(feed_);
  feed_.end_iteration();
  EXPECT_TRUE(take(peer_).empty());
}

TEST_F(CatalogFeedTest, ReportsLeaderStalenessToAllFollowers) {
  feed_.set_freshness(v1::CATALOG_FRESHNESS_UNKNOWN);
  feed_.follow(peer_, {});
  feed_.end_iteration();
  EXPECT_EQ(take(peer_).at(0).freshness(), v1::CATALOG_FRESHNESS_UNKNOWN);
  add_queue(feed_);
  feed_.set_freshness(v1::CATALOG_FRESHNESS_STALE);
  feed_.end_iteration();
  EXPECT_EQ(take(peer_).at(0).freshness(), v1::CATALOG_FRESHNESS_STALE);
  feed_.set_freshness(v1::CATALOG_FRESHNESS_CURRENT);
  // This follower's position is not in the feed's entries, so it gets a snapshot.
  feed_.follow(PeerId(2), {0, CatalogIndex(99)});
  feed_.end_iteration();
  const auto feeds = take(peer_);
  // The leader reports that its catalog is up to date, even if it has no new entries to send.
  ASSERT_EQ(feeds.size(), 1u);
  EXPECT_EQ(feeds[0].freshness(), v1::CATALOG_FRESHNESS_CURRENT);
  EXPECT_EQ(take(PeerId(2)).back().freshness(), v1::CATALOG_FRESHNESS_CURRENT);
  feed_.set_freshness(v1::CATALOG_FRESHNESS_CURRENT);
  feed_.end_iteration();
  EXPECT_TRUE(take(peer_).empty());
}

TEST_F(CatalogFeedTest, OnlyLastChunkIsMarkedComplete) {
  CatalogFeed::Options small = options(true);
  small.tail_bytes = 10'000;
  small.feed_bytes = 1;
  CatalogFeed feed(small, state_, output_);
  for (int i = 0; i < 3; ++i) add_queue(feed);
  feed.follow(peer_, {0, CatalogIndex(0)});
  for (std::size_t sent = 1; sent <= 3; ++sent) {
    feed.end_iteration();
    ASSERT_EQ(output_.feeds[peer_].size(), sent);
    feed.on_applied(peer_, CatalogIndex(sent));
  }
  const auto feeds = take(peer_);
  EXPECT_EQ(feeds[1].freshness(), v1::CATALOG_FRESHNESS_UNKNOWN);
  EXPECT_EQ(feeds[2].freshness(), v1::CATALOG_FRESHNESS_CURRENT);
}

TEST_F(CatalogFeedTest, AFollowerGetsOnePartPerAnswerWhileTheCatalogChanges) {
  CatalogFeed::Options small = options(true);
  small.snapshot_changes = 10;
  CatalogFeed feed(small, state_, output_);
  for (int i = 0; i < 45; ++i) add_queue(feed);
  feed.follow(peer_, {});
  CatalogState loaded;
  for (int part = 1; part <= 5; ++part) {
    for (int i = 0; i < 3; ++i) feed.end_iteration();
    const auto feeds = take(peer_);
    ASSERT_EQ(feeds.size(), 1u);
    EXPECT_EQ(feeds[0].snapshot_end(), part == 5);
    EXPECT_EQ(feeds[0].freshness(), v1::CATALOG_FRESHNESS_UNKNOWN);
    loaded.load(feeds[0].entries(0), CatalogState());
    if (part == 1) add_queue(feed);
    if (part == 2) feed.follow(peer_, {});  // must not restart the snapshot
    feed.on_applied(peer_, loaded.index());
  }
  EXPECT_EQ(loaded.queue_count(), 45u);
  feed.end_iteration();
  const v1::CatalogFeed last = take(peer_).at(0);
  EXPECT_EQ(last.entries(0).index(), 46u);
  EXPECT_EQ(last.freshness(), v1::CATALOG_FRESHNESS_CURRENT);
}

using Requests = std::vector<std::uint64_t>;

TEST_F(CatalogFeedTest, RepliesWaitUntilAllFollowersHaveApplied) {
  const PeerId other{2};
  feed_.follow(peer_, {});
  feed_.follow(other, {0, CatalogIndex(0)});
  add_queue(feed_);
  reply_when_applied(peer_, 1, 1);
  add_queue(feed_);
  reply_when_applied(other, 2, 2);
  feed_.end_iteration();
  feed_.on_applied(peer_, CatalogIndex(2));
  EXPECT_EQ(replied(peer_), Requests{});
  feed_.on_applied(other, CatalogIndex(1));
  EXPECT_EQ(replied(peer_), Requests{1});
  EXPECT_EQ(replied(other), Requests{});
  feed_.on_applied(other, CatalogIndex(2));
  EXPECT_EQ(replied(other), Requests{2});
  // The reply is sent immediately if all followers have already applied the operation.
  reply_when_applied(peer_, 3, 2);
  EXPECT_EQ(replied(peer_), (Requests{1, 3}));
}

TEST_F(CatalogFeedTest, RepliesDoNotWaitForLostFollower) {
  const PeerId other{2};
  feed_.follow(peer_, {});
  feed_.follow(other, {0, CatalogIndex(0)});
  add_queue(feed_);
  reply_when_applied(peer_, 1, 1);
  feed_.on_applied(peer_, CatalogIndex(1));
  EXPECT_EQ(replied(peer_), Requests{});
  feed_.on_peer_lost(other);
  EXPECT_EQ(replied(peer_), Requests{1});
}

TEST_F(CatalogFeedTest, RepliesWaitForFollowerReceivingSnapshot) {
  for (int i = 0; i < 50; ++i) add_queue(feed_);
  feed_.follow(peer_, {0, CatalogIndex(3)});
  reply_when_applied(PeerId(2), 1, 50);
  feed_.end_iteration();
  EXPECT_EQ(replied(PeerId(2)), Requests{});
  feed_.on_applied(peer_, CatalogIndex(50));
  EXPECT_EQ(replied(PeerId(2)), Requests{1});
}

}  // namespace
}  // namespace segue::node
