#include "node/base/peer/local_links.h"

#include <gtest/gtest.h>

#include "common/base/memory_account.h"
#include "tests/fakes/fake_network.h"

namespace segue::node {
namespace {

class LocalLinksTest : public testing::Test {
 protected:
  LocalLinksTest() { EXPECT_TRUE(local_->open()); }

  /// Returns the next message for the node. Requires that there is one.
  WireMessage next_request() {
    WireMessage message;
    EXPECT_TRUE(links_.receive(message));
    return message;
  }

  FakeNetwork network_;
  LocalLinks links_{network_};
  std::unique_ptr<LinkTransport> local_ = links_.connect();
};

TEST_F(LocalLinksTest, PassesPublishesAsObjectsAndCopiesTheirBodies) {
  const SharedBytes buffer = SharedBytes::from("one, two");
  v1::PeerFrame frame;
  frame.mutable_publishes()->add_publishes()->set_batch_id(7);
  ASSERT_TRUE(local_->send_frame(frame, {buffer.slice(0, 3), buffer.slice(5, 3)}));
  const WireMessage message = next_request();
  EXPECT_EQ(static_cast<v1::PeerFrame&>(*message.frame).publishes().publishes(0).batch_id(), 7u);
  EXPECT_EQ(message.bodies.view(), "onetwo");
  EXPECT_EQ(buffer.owner().use_count(), 1);
  EXPECT_FALSE(links_.has_frames());
}

TEST_F(LocalLinksTest, PassesALargeBodyByReferenceWithoutItsCharge) {
  MemoryAccount sender;
  const SharedBytes buffer = SharedBytes::from(std::string(kMinSharedBytes, 'x'));
  v1::PeerFrame frame;
  frame.mutable_publishes()->add_publishes();
  ASSERT_TRUE(local_->send_frame(frame, {sender.charge(buffer)}));
  const WireMessage message = next_request();
  EXPECT_EQ(message.bodies.data(), buffer.data());
  EXPECT_EQ(sender.used(), 0u);
}

TEST_F(LocalLinksTest, SerializesRequestsThatTheNodeMayStore) {
  v1::PeerFrame frame;
  frame.mutable_queue_requests()->add_requests()->mutable_get();
  frame.mutable_queue_requests()->add_requests()->mutable_change_position();
  ASSERT_TRUE(local_->send_frame(frame, {}));
  const WireMessage message = next_request();
  EXPECT_EQ(message.frame, nullptr);
  EXPECT_EQ(message.header.view(), frame.SerializeAsString());
}

TEST_F(LocalLinksTest, ANewConnectionGetsNoRepliesOfTheOldOne) {
  local_->send("first", {});
  local_->send("last", {});
  const std::string old_route = next_request().peer;
  links_.send(old_route, "before the close", {});
  EXPECT_TRUE(links_.has_replies());
  ASSERT_TRUE(local_->open());
  EXPECT_TRUE(links_.send(old_route, "after the close", {}));
  EXPECT_FALSE(links_.has_replies());

  EXPECT_EQ(next_request().header.view(), "last");
  const WireMessage notice = next_request();
  EXPECT_TRUE(notice.disconnected);
  EXPECT_EQ(notice.peer, old_route);
}

TEST_F(LocalLinksTest, LocalAndRemotePeersTakeTurns) {
  FakeNetwork::Client remote(network_);
  ASSERT_TRUE(remote.open());
  for (int i = 0; i < 3; ++i) local_->send("L", {});
  for (int i = 0; i < 2; ++i) remote.send("R", {});
  std::string order;
  for (WireMessage message; links_.receive(message);) order += message.header.view();
  EXPECT_EQ(order, "LRLRL");
}

}  // namespace
}  // namespace segue::node
