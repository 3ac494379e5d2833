#include "router/nodes/node_outbox.h"

#include <gtest/gtest.h>

#include "tests/router/router_fixture.h"

namespace segue::router {
namespace {

using Kinds = std::vector<v1::PeerFrame::BodyCase>;

class NodeOutboxTest : public ::testing::Test {
 protected:
  void publish(std::size_t bytes, std::uint64_t required_index = 0) {
    v1::ShardPublish publish_message;
    publish_message.set_batch_id(++last_id);
    publish_message.set_body_bytes(bytes);
    outbox.publish(publish_message, SharedBytes::from(std::string(bytes, 'x')),
                   CatalogIndex(required_index));
  }
  void settle() { outbox.settle({}); }
  void command() { outbox.consumer_command({}); }
  void request() { outbox.queue_request({}, {}); }
  void catalog() { outbox.catalog_request({}); }
  Kinds flush() {
    node.frames.clear();
    outbox.flush(node, CatalogState());
    Kinds kinds;
    for (const auto& sent : node.frames) kinds.push_back(sent.frame.body_case());
    return kinds;
  }

  NodeOutbox outbox;
  FakeNode node;
  std::uint64_t last_id = 0;
};

TEST_F(NodeOutboxTest, AFewAcksWaitBrieflyForOtherOutput) {
  using std::chrono::milliseconds;
  const TimePoint now = TimePoint() + std::chrono::hours(1);
  v1::PeerSettle ack;
  ack.add_settled()->mutable_tags();
  outbox.settle(ack, 2);
  EXPECT_FALSE(outbox.release_due(now));
  outbox.settle(ack, 2);
  EXPECT_FALSE(outbox.release_due(now + milliseconds(9)));
  EXPECT_EQ(outbox.next_timer(), now + milliseconds(10));
  EXPECT_TRUE(outbox.release_due(outbox.next_timer()));
  flush();
  EXPECT_EQ(outbox.next_timer(), TimePoint::max());

  for (int i = 0; i < 3; ++i) outbox.settle(ack, 2);
  EXPECT_TRUE(outbox.release_due(now));
  flush();

  outbox.settle(ack, 2);
  publish(1);
  EXPECT_TRUE(outbox.release_due(now));
  EXPECT_EQ(flush(), (Kinds{v1::PeerFrame::kPublishes}));
  publish(1);
  EXPECT_TRUE(outbox.release_due(now + milliseconds(3)));
  EXPECT_EQ(flush(), (Kinds{v1::PeerFrame::kPublishes, v1::PeerFrame::kSettles}));

  outbox.settle(ack, 2);
  request();
  EXPECT_TRUE(outbox.release_due(now));
  EXPECT_EQ(flush(), (Kinds{v1::PeerFrame::kSettles, v1::PeerFrame::kQueueRequests}));
}

TEST_F(NodeOutboxTest, PutsEachKindIntoOneFrame) {
  for (int i = 0; i < 3; ++i) {
    publish(10, static_cast<std::uint64_t>(i) + 5);
    settle();
    catalog();
  }
  EXPECT_EQ(flush(), (Kinds{v1::PeerFrame::kPublishes, v1::PeerFrame::kSettles,
                            v1::PeerFrame::kCatalogRequests}));
  EXPECT_EQ(node.frames[0].frame.publishes().publishes_size(), 3);
  EXPECT_EQ(node.frames[0].frame.catalog_index(), 7u);
  EXPECT_EQ(node.frames[0].bodies.size(), 30u);
  EXPECT_EQ(node.frames[1].frame.catalog_index(), 0u);
  EXPECT_TRUE(outbox.empty());
}

TEST_F(NodeOutboxTest, PreservesTheOrderOfDependentItems) {
  settle();
  command();
  settle();
  EXPECT_EQ(flush(),
            (Kinds{v1::PeerFrame::kSettles, v1::PeerFrame::kConsumers, v1::PeerFrame::kSettles}));
  publish(1);
  request();
  publish(1);
  command();
  EXPECT_EQ(flush(), (Kinds{v1::PeerFrame::kPublishes, v1::PeerFrame::kQueueRequests,
                            v1::PeerFrame::kPublishes, v1::PeerFrame::kConsumers}));
}

// A node serves such a frame ahead of those that wait for the catalog.
TEST_F(NodeOutboxTest, SendsARecoveryRequestInAFrameOfItsOwn) {
  v1::QueueRequest recovery;
  recovery.mutable_report_shards();
  request();
  outbox.queue_request(recovery, {});
  request();
  request();
  ASSERT_EQ(flush().size(), 3u);
  const v1::PeerFrame& frame = node.frames[1].frame;
  ASSERT_EQ(frame.queue_requests().requests_size(), 1);
  EXPECT_TRUE(frame.queue_requests().requests(0).has_report_shards());
}

TEST_F(NodeOutboxTest, SplitsLargeFrames) {
  for (int i = 0; i < 40; ++i) publish(60'000);
  EXPECT_EQ(flush().size(), 3u);
  std::uint64_t id = 0;
  for (const auto& sent : node.frames) {
    EXPECT_LE(sent.bodies.size(), 1u << 20);
    for (const auto& one : sent.frame.publishes().publishes()) EXPECT_EQ(one.batch_id(), ++id);
  }
}

TEST_F(NodeOutboxTest, SendsLargeBodiesAloneSoThatTheyNeedNotBeCopied) {
  publish(10);
  publish(100'000);
  publish(10);
  EXPECT_EQ(flush().size(), 3u);
}

}  // namespace
}  // namespace segue::router
