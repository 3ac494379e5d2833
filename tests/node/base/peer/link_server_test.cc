#include "node/base/peer/link_server.h"

#include <gtest/gtest.h>

#include <functional>
#include <memory>
#include <optional>

#include <iostream>

#include "common/base/random.h"
#include "common/zmq/cluster_protocol.h"
#include "tests/fakes/capture_logger.h"
#include "tests/fakes/fake_network.h"

namespace segue::node {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;

/// Records the peer events and frames that the server dispatches.
class Handler final : public PeerHandler {
 public:
  std::vector<std::string> events;  // peer connects and disconnects, such as "up r1" or "lost r1"
  std::vector<v1::PeerFrame> frames;
  std::vector<std::string> bodies;
  PeerId last;
  Step prepared = Step::kDone;
  std::function<Status()> on_frame = [] { return Status::ok(); };

  void on_peer_up(PeerId peer, const PeerIdentity& identity) override {
    last = peer;
    events.push_back("up " + identity.id);
  }
  void on_peer_lost(PeerId, const PeerIdentity& identity) override {
    events.push_back("lost " + identity.id);
  }
  Step prepare(const v1::PeerFrame&) override { return prepared; }
  Status on_peer_frame(PeerId, v1::PeerFrame& frame, SharedBytes body) override {
    frames.push_back(frame);
    bodies.emplace_back(body.view());
    return on_frame();
  }
};

/// A router's end of a link.
struct Router final : NodeLink::Events {
  Router(FakeNetwork& network, const v1::PeerHello& hello, std::uint64_t seed)
      : random(seed), transport(network), link(options(hello), transport, *this, random, log) {}

  static NodeLink::Options options(const v1::PeerHello& hello) {
    NodeLink::Options result;
    result.node_id = "n1";
    result.endpoint = "memory";
    result.hello = hello;
    return result;
  }
  void on_up(const v1::PeerHelloOk& ok) override { incarnations.push_back(ok.incarnation()); }
  void on_down(const Status& reason) override { downs.push_back(reason); }
  void on_frame(v1::NodeFrame& frame, SharedBytes body) override {
    frames.push_back(frame);
    bodies.emplace_back(body.view());
  }

  SeededRandom random;
  NullLogger log;
  FakeNetwork::Client transport;
  std::vector<std::uint64_t> incarnations;
  std::vector<Status> downs;
  std::vector<v1::NodeFrame> frames;
  std::vector<std::string> bodies;
  NodeLink link;
};

v1::PeerHello hello(const std::string& id = "r1") {
  v1::PeerHello result;
  result.set_protocol_version(kClusterProtocolVersion);
  result.set_cluster("c");
  result.set_kind(v1::PEER_KIND_ROUTER);
  result.set_id(id);
  result.set_incarnation(77);
  return result;
}

class LinkServerTest : public testing::Test {
 protected:
  LinkServerTest() { start_server(100); }

  void start_server(std::uint64_t incarnation, bool leads = false) {
    LinkServer::Options options;
    options.cluster = "c";
    options.node_id = "n1";
    options.incarnation = incarnation;
    options.deferred_bytes = 4096;
    network_.restart_server();
    server_ = std::make_unique<LinkServer>(options, network_, log_);
    server_->set_handler(handler_);
    v1::NodeState role;
    role.set_leads_catalog(leads);
    server_->set_state(role, clock_.now());
  }
  void run(Router& router) {
    for (int i = 0; i < 4; ++i) {
      router.link.poll(clock_.now());
      server_->poll(clock_.now());
      server_->on_timers(clock_.now());
      server_->flush(clock_.now());
    }
    router.link.poll(clock_.now());
  }
  void bring_up(Router& router) {
    run(router);
    ASSERT_TRUE(router.link.is_up());
  }
  /// Connects with the given hello and returns the reason it was refused.
  std::string refusal(const v1::PeerHello& of) {
    Router router(network_, of, 5);
    run(router);
    EXPECT_FALSE(router.link.is_up());
    return router.link.last_error().message();
  }
  v1::PeerFrame publishes(std::uint64_t batch, std::uint64_t catalog_index = 0) {
    v1::PeerFrame frame;
    frame.set_catalog_index(catalog_index);
    frame.mutable_publishes()->add_publishes()->set_batch_id(batch);
    return frame;
  }

  ManualClock clock_;
  NullLogger log_;
  FakeNetwork network_;
  Handler handler_;
  std::unique_ptr<LinkServer> server_;
};

TEST_F(LinkServerTest, AcceptsRouterAndCarriesFramesBothWays) {
  Router router(network_, hello(), 1);
  bring_up(router);
  EXPECT_EQ(router.incarnations, std::vector<std::uint64_t>{100});
  router.link.send(publishes(4), {SharedBytes::from("ab"), SharedBytes::from("c")}, clock_.now());
  run(router);
  ASSERT_EQ(handler_.frames.size(), 1u);
  EXPECT_EQ(handler_.frames[0].publishes().publishes(0).batch_id(), 4u);
  EXPECT_EQ(handler_.bodies[0], "abc");
  v1::ShardConfirm confirm;
  confirm.set_batch_id(4);
  server_->confirm(handler_.last, confirm);
  EXPECT_TRUE(server_->has_output());
  run(router);
  EXPECT_FALSE(server_->has_output());
  ASSERT_EQ(router.frames.size(), 1u);
  EXPECT_EQ(router.frames[0].confirms().confirms(0).batch_id(), 4u);
}

TEST_F(LinkServerTest, ReportsALightPublisherToTheOtherRoutersOnce) {
  Router bulk(network_, hello("r1"), 1);
  bring_up(bulk);
  const PeerId bulk_id = handler_.last;
  Router light(network_, hello("r2"), 2);
  bring_up(light);
  v1::PeerFrame frame = publishes(1);
  frame.mutable_publishes()->mutable_publishes(0)->set_has_light_publisher(true);
  light.link.send(frame, {}, clock_.now());
  run(light);
  for (const PeerId peer : {bulk_id, bulk_id, handler_.last}) server_->confirm(peer, {});
  run(bulk);
  run(light);
  EXPECT_TRUE(bulk.frames.back().confirms().confirms(0).beside_light_publisher());
  EXPECT_FALSE(bulk.frames.back().confirms().confirms(1).beside_light_publisher());
  EXPECT_FALSE(light.frames.back().confirms().confirms(0).beside_light_publisher());
}

TEST_F(LinkServerTest, SendsOneFramePerKindPerIteration) {
  Router router(network_, hello(), 1);
  bring_up(router);
  for (int i = 0; i < 10; ++i) {
    server_->confirm(handler_.last, {});
    v1::NodeDelivery delivery;
    delivery.set_body_bytes(2);
    server_->deliver(handler_.last, delivery, {SharedBytes::from("x"), SharedBytes::from("y")});
    server_->consumer_event(handler_.last, {});
    server_->catalog_reply(handler_.last, {});
  }
  run(router);
  ASSERT_EQ(router.frames.size(), 4u);
  EXPECT_TRUE(router.frames[0].has_catalog_replies());
  EXPECT_EQ(router.frames[1].confirms().confirms_size(), 10);
  EXPECT_EQ(router.frames[2].consumer_events().events_size(), 10);
  EXPECT_EQ(router.frames[3].deliveries().deliveries_size(), 10);
  EXPECT_EQ(router.bodies[3], "xyxyxyxyxyxyxyxyxyxy");
}

TEST_F(LinkServerTest, SplitsLargeOutput) {
  Router router(network_, hello(), 1);
  bring_up(router);
  const SharedBytes body = SharedBytes::from(std::string(3 << 20, 'x'));
  for (int i = 0; i < 3; ++i) {
    v1::NodeDelivery delivery;
    delivery.set_body_bytes(body.size());
    server_->deliver(handler_.last, delivery, {body.slice(0, 1), body.slice(1, body.size() - 1)});
  }
  run(router);
  ASSERT_EQ(router.frames.size(), 2u);
  EXPECT_EQ(router.frames[0].deliveries().deliveries_size(), 2);
  EXPECT_EQ(router.bodies[1].size(), body.size());
}

TEST_F(LinkServerTest, GivesASharedBodyAFrameOfItsOwn) {
  Router router(network_, hello(), 1);
  bring_up(router);
  const std::vector<std::string> bodies{"a", std::string(kMinSharedBytes, 'x'), "b"};
  for (const std::string& body : bodies) {
    v1::NodeDelivery delivery;
    delivery.set_body_bytes(body.size());
    server_->deliver(handler_.last, delivery, {SharedBytes::from(body)});
  }
  run(router);
  EXPECT_TRUE(router.bodies == bodies);
}

TEST_F(LinkServerTest, RefusesMisconfiguredPeersWithReason) {
  v1::PeerHello other = hello();
  other.set_cluster("d");
  EXPECT_NE(refusal(other).find("belongs to cluster 'd', but node n1 belongs to cluster 'c'"),
            std::string::npos);
  other = hello();
  other.set_protocol_version(1);
  EXPECT_NE(refusal(other).find("uses protocol version 1"), std::string::npos);
  EXPECT_NE(refusal(hello("")).find("an empty id"), std::string::npos);
  other = hello("n1");
  other.set_kind(v1::PEER_KIND_NODE);
  EXPECT_NE(refusal(other).find("node 'n1' has the id of the node"), std::string::npos);
  EXPECT_TRUE(handler_.events.empty());
}

TEST_F(LinkServerTest, AcceptsSeparateDeadLetterLinksIncludingFromItself) {
  v1::PeerHello node = hello("n2");
  node.set_kind(v1::PEER_KIND_NODE);
  v1::PeerHello letters = hello("n2");
  letters.set_kind(v1::PEER_KIND_DEAD_LETTERS);
  v1::PeerHello own = hello("n1");
  own.set_kind(v1::PEER_KIND_DEAD_LETTERS);
  Router follower(network_, node, 1);
  Router of_other(network_, letters, 2);
  Router of_self(network_, own, 3);
  bring_up(follower);
  bring_up(of_other);
  bring_up(of_self);
  EXPECT_TRUE(follower.link.is_up());
  EXPECT_TRUE(of_other.link.is_up());
}

TEST_F(LinkServerTest, ALateHelloOfAnAbandonedSocketDoesNotReplaceTheLink) {
  Router current(network_, hello(), 1);
  bring_up(current);
  Router abandoned(network_, hello(), 2);
  abandoned.link.poll(clock_.now() - seconds(2));
  run(current);
  EXPECT_TRUE(current.link.is_up());
  EXPECT_EQ(handler_.events, std::vector<std::string>{"up r1"});

  clock_.advance(milliseconds(1));
  Router next(network_, hello(), 3);
  bring_up(next);
  EXPECT_EQ(handler_.events, (std::vector<std::string>{"up r1", "lost r1", "up r1"}));
}

TEST_F(LinkServerTest, ARestartedPeerReplacesItsLinkEvenIfItsClockIsEarlier) {
  Router before(network_, hello(), 1);
  bring_up(before);
  v1::PeerHello restarted = hello();
  restarted.set_incarnation(78);
  Router after(network_, restarted, 2);
  after.link.poll(clock_.now() - seconds(2));
  run(before);
  EXPECT_EQ(handler_.events, (std::vector<std::string>{"up r1", "lost r1", "up r1"}));
}

TEST_F(LinkServerTest, LostFrameResetsLink) {
  Router router(network_, hello(), 1);
  bring_up(router);
  router.transport.lose_to_server = 1;
  router.link.send(publishes(1), {}, clock_.now());
  router.link.send(publishes(2), {}, clock_.now());
  run(router);
  EXPECT_TRUE(handler_.frames.empty());
  EXPECT_EQ(handler_.events, (std::vector<std::string>{"up r1", "lost r1"}));
  ASSERT_EQ(router.downs.size(), 1u);
  clock_.advance(milliseconds(100));
  run(router);
  EXPECT_TRUE(router.link.is_up());
  EXPECT_EQ(handler_.events.back(), "up r1");
}

TEST_F(LinkServerTest, RouterDetectsLostFrames) {
  Router router(network_, hello(), 1);
  bring_up(router);
  router.transport.lose_to_client = 1;
  server_->confirm(handler_.last, {});
  run(router);
  server_->confirm(handler_.last, {});
  run(router);
  EXPECT_EQ(router.downs.size(), 1u);
  EXPECT_TRUE(router.frames.empty());
  clock_.advance(milliseconds(100));
  run(router);
  EXPECT_EQ(handler_.events, (std::vector<std::string>{"up r1", "lost r1", "up r1"}));
}

TEST_F(LinkServerTest, ARestartedNodeIsNoticedAtTheNextFrame) {
  Router router(network_, hello(), 1);
  bring_up(router);
  start_server(200);
  clock_.advance(milliseconds(500));
  run(router);
  EXPECT_EQ(router.downs.size(), 1u);
  EXPECT_EQ(router.downs[0].code(), Code::kStaleEpoch);
  clock_.advance(milliseconds(100));
  run(router);
  EXPECT_EQ(router.incarnations, (std::vector<std::uint64_t>{100, 200}));
}

TEST_F(LinkServerTest, TransportReconnectResetsLink) {
  Router router(network_, hello(), 1);
  bring_up(router);
  router.transport.reconnect();
  router.link.send(publishes(1), {}, clock_.now());
  run(router);
  EXPECT_EQ(router.downs.size(), 1u);
  EXPECT_TRUE(handler_.frames.empty());
  clock_.advance(milliseconds(100));
  run(router);
  EXPECT_TRUE(router.link.is_up());
  EXPECT_EQ(handler_.events, (std::vector<std::string>{"up r1", "lost r1", "up r1"}));
}

TEST_F(LinkServerTest, ASilentRouterIsLost) {
  Router router(network_, hello(), 1);
  bring_up(router);
  clock_.advance(seconds(1));
  run(router);
  EXPECT_TRUE(router.link.is_up());
  clock_.advance(seconds(2));
  server_->on_timers(clock_.now());
  EXPECT_EQ(handler_.events, (std::vector<std::string>{"up r1", "lost r1"}));
}

TEST_F(LinkServerTest, DropsStalledRouterWithoutAffectingOthers) {
  Router slow(network_, hello("r1"), 1);
  bring_up(slow);
  const PeerId slow_peer = handler_.last;
  Router other(network_, hello("r2"), 2);
  bring_up(other);
  slow.transport.full = true;
  server_->confirm(slow_peer, {});
  server_->confirm(handler_.last, {});
  run(other);
  EXPECT_EQ(handler_.events.back(), "lost r1");
  EXPECT_EQ(other.frames.size(), 1u);
  server_->confirm(slow_peer, {});
  EXPECT_FALSE(server_->has_output());
}

// After a restart of all nodes, a router can have an entry that no node knows to be committed. If
// shard 0 then needs `segue cluster recover`, that command must not wait for the entry.
TEST_F(LinkServerTest, RequestsForRecoveryOvertakeFramesThatWaitForTheCatalog) {
  Router router(network_, hello(), 1);
  bring_up(router);
  router.link.send(publishes(1, 5), {}, clock_.now());
  v1::PeerFrame recover;
  recover.mutable_queue_requests()->add_requests()->mutable_override_placement();
  router.link.send(recover, {}, clock_.now());
  run(router);
  ASSERT_EQ(handler_.frames.size(), 1u);
  EXPECT_TRUE(handler_.frames[0].has_queue_requests());
}

TEST_F(LinkServerTest, FramesWaitInOrderForTheCatalog) {
  Router router(network_, hello(), 1);
  bring_up(router);
  router.link.send(publishes(1, 5), {}, clock_.now());
  router.link.send(publishes(2, 0), {}, clock_.now());
  router.link.send(publishes(3, 6), {}, clock_.now());
  run(router);
  EXPECT_TRUE(handler_.frames.empty());
  v1::PeerFrame follow;
  follow.mutable_catalog_follow();
  router.link.send(follow, {}, clock_.now());
  run(router);
  EXPECT_EQ(handler_.frames.size(), 1u);
  server_->set_catalog({0, CatalogIndex(5)}, clock_.now());
  ASSERT_EQ(handler_.frames.size(), 3u);
  EXPECT_EQ(handler_.frames[1].publishes().publishes(0).batch_id(), 1u);
  EXPECT_EQ(handler_.frames[2].publishes().publishes(0).batch_id(), 2u);
  server_->set_catalog({0, CatalogIndex(6)}, clock_.now());
  EXPECT_EQ(handler_.frames.size(), 4u);
  EXPECT_TRUE(router.link.is_up());
}

TEST_F(LinkServerTest, FramesWaitInOrderUntilTheHandlerIsPrepared) {
  Router router(network_, hello(), 1);
  bring_up(router);
  handler_.prepared = Step::kRetryLater;
  router.link.send(publishes(1, 0), {}, clock_.now());
  run(router);
  EXPECT_TRUE(server_->set_catalog({}, clock_.now()));
  handler_.prepared = Step::kDone;
  router.link.send(publishes(2, 0), {}, clock_.now());
  run(router);
  EXPECT_TRUE(handler_.frames.empty());
  EXPECT_TRUE(server_->set_catalog({}, clock_.now()));
  ASSERT_EQ(handler_.frames.size(), 2u);
  EXPECT_EQ(handler_.frames[0].publishes().publishes(0).batch_id(), 1u);
  EXPECT_FALSE(server_->set_catalog({}, clock_.now()));
}

TEST_F(LinkServerTest, LimitsFramesWaitingForCatalog) {
  Router router(network_, hello(), 1);
  bring_up(router);
  for (int i = 0; i < 20; ++i) {
    router.link.send(publishes(1, 5), {SharedBytes::from(std::string(512, 'x'))}, clock_.now());
  }
  run(router);
  EXPECT_EQ(handler_.events.back(), "lost r1");
  EXPECT_EQ(router.downs.size(), 1u);
}

TEST_F(LinkServerTest, TheLeaderRefusesARouterThatIsAheadOfIt) {
  start_server(100, true);
  Router router(network_, hello(), 1);
  bring_up(router);
  router.link.send(publishes(1, 5), {}, clock_.now());
  run(router);
  ASSERT_EQ(router.downs.size(), 1u);
  EXPECT_TRUE(handler_.frames.empty());
}

TEST_F(LinkServerTest, RefusesPeerWithDifferentCatalogId) {
  Router router(network_, hello(), 1);
  bring_up(router);
  v1::PeerFrame of_this = publishes(1, 5);
  of_this.set_catalog_id(7);
  v1::PeerFrame of_another = publishes(2, 1);
  of_another.set_catalog_id(8);
  router.link.send(of_this, {}, clock_.now());
  router.link.send(of_another, {}, clock_.now());
  run(router);
  // The link stays up, because the node has no catalog yet to compare with the router's.
  EXPECT_TRUE(router.downs.empty());
  server_->set_catalog({7, CatalogIndex(5)}, clock_.now());
  run(router);
  ASSERT_EQ(router.downs.size(), 1u);
  EXPECT_NE(router.downs[0].message().find("different catalogs"), std::string::npos)
      << router.downs[0].to_string();
  ASSERT_EQ(handler_.frames.size(), 1u);
  EXPECT_EQ(handler_.frames[0].publishes().publishes(0).batch_id(), 1u);
}

TEST_F(LinkServerTest, ARefusedFrameEndsThatLinkOnly) {
  Router router(network_, hello("r1"), 1);
  bring_up(router);
  Router other(network_, hello("r2"), 2);
  bring_up(other);
  handler_.on_frame = [] { return Status(Code::kFrameError, "nonsense"); };
  router.link.send(publishes(1), {}, clock_.now());
  run(router);
  EXPECT_EQ(router.downs.at(0).code(), Code::kFrameError);
  run(other);
  EXPECT_TRUE(other.link.is_up());
}

TEST_F(LinkServerTest, ASecondProcessOfTheSameIdTakesTheLinkOver) {
  Router first(network_, hello(), 1);
  bring_up(first);
  Router second(network_, hello(), 2);
  bring_up(second);
  first.link.poll(clock_.now());
  EXPECT_EQ(first.downs.size(), 1u);
  EXPECT_EQ(handler_.events, (std::vector<std::string>{"up r1", "lost r1", "up r1"}));
}

TEST_F(LinkServerTest, PeerCloseEndsLink) {
  Router router(network_, hello(), 1);
  bring_up(router);
  router.link.close(clock_.now());
  server_->poll(clock_.now());
  // The clock stands still, so the heartbeat timeout cannot be the cause.
  EXPECT_EQ(handler_.events.back(), "lost r1");
}

TEST_F(LinkServerTest, ReportsBlockingImmediatelyAndStateInHeartbeats) {
  Router router(network_, hello(), 1);
  bring_up(router);
  v1::NodeState state;
  state.set_queues(3);
  server_->set_state(state, clock_.now());
  run(router);
  EXPECT_TRUE(router.frames.empty());
  state.set_blocked_reason("the disk is full");
  server_->set_state(state, clock_.now());
  run(router);
  ASSERT_EQ(router.frames.size(), 1u);
  EXPECT_EQ(router.frames[0].state().blocked_reason(), "the disk is full");
  clock_.advance(milliseconds(500));
  run(router);
  EXPECT_EQ(router.frames.size(), 2u);
}

TEST_F(LinkServerTest, ReportsStateWhileTrafficSuppressesHeartbeats) {
  Router router(network_, hello(), 1);
  bring_up(router);
  v1::NodeState state;
  std::uint64_t reports = 0;
  for (int i = 0; i < 100; ++i) {
    clock_.advance(milliseconds(100));
    server_->confirm(PeerId{1}, {});
    server_->flush(clock_.now());
    state.set_queues(static_cast<std::uint64_t>(i));
    server_->set_state(state, clock_.now());
    run(router);
    for (const v1::NodeFrame& frame : std::exchange(router.frames, {})) {
      if (!frame.has_state()) continue;
      EXPECT_EQ(frame.state().queues(), static_cast<std::uint64_t>(i));
      ++reports;
    }
  }
  EXPECT_GE(reports, 9u);
}

TEST_F(LinkServerTest, ShutdownNotifiesPeers) {
  Router router(network_, hello(), 1);
  bring_up(router);
  server_->close_all(clock_.now());
  router.link.poll(clock_.now());
  ASSERT_EQ(router.downs.size(), 1u);
  EXPECT_EQ(router.downs[0].code(), Code::kConnectionForced);
}

TEST_F(LinkServerTest, MalformedFramesDoNotAffectOtherPeers) {
  Router router(network_, hello(), 1);
  bring_up(router);
  v1::PeerFrame sample = publishes(7, 3);
  sample.mutable_link()->set_epoch(99);
  sample.mutable_link()->set_sequence(1);
  *sample.mutable_hello() = hello("r2");
  const std::string valid = sample.SerializeAsString();
  SeededRandom random(42);
  for (int i = 0; i < 5000; ++i) {
    std::string bytes = valid.substr(0, random.below(valid.size() + 1));
    for (std::uint64_t flips = random.below(4); flips > 0 && !bytes.empty(); --flips) {
      bytes[random.below(bytes.size())] = static_cast<char>(random.next_u64());
    }
    WireMessage message;
    message.peer = "unknown-" + std::to_string(random.below(5));
    message.header = SharedBytes::from(std::move(bytes));
    message.malformed = random.below(10) == 0;
    network_.inject(std::move(message));
    server_->poll(clock_.now());
  }
  router.link.send(publishes(1), {}, clock_.now());
  run(router);
  EXPECT_TRUE(router.link.is_up());
  EXPECT_EQ(handler_.frames.back().publishes().publishes(0).batch_id(), 1u);
}

// Despite random frame loss and restarts, frames arrive in order and the link eventually recovers.
TEST_F(LinkServerTest, RecoversFromRandomFaults) {
  for (std::uint64_t seed = 1; seed <= 30; ++seed) {
    std::cout << "seed " << seed << std::endl;
    SCOPED_TRACE(seed);
    SeededRandom random(seed);
    start_server(seed * 1000);
    Router router(network_, hello(), seed);
    std::uint64_t batch = 0;
    for (int step = 0; step < 200; ++step) {
      clock_.advance(milliseconds(random.below(400)));
      switch (random.below(12)) {
        case 0:
          router.transport.lose_to_server = 1;
          break;
        case 1:
          router.transport.lose_to_client = 1;
          break;
        case 2:
          if (router.link.is_up()) router.transport.reconnect();
          break;
        case 3:
          start_server(seed * 1000 + static_cast<std::uint64_t>(step) + 1);
          break;
        default:
          router.link.send(publishes(++batch), {}, clock_.now());
          server_->confirm(handler_.last, {});
      }
      run(router);
    }
    std::uint64_t last = 0;
    for (const v1::PeerFrame& frame : handler_.frames) {
      EXPECT_GT(frame.publishes().publishes(0).batch_id(), last);
      last = frame.publishes().publishes(0).batch_id();
    }
    handler_.frames.clear();
    router.transport.lose_to_client = router.transport.lose_to_server = 0;
    for (int i = 0; i < 20; ++i) {
      clock_.advance(milliseconds(300));
      run(router);
    }
    EXPECT_TRUE(router.link.is_up());
    router.link.close(clock_.now());
    run(router);
  }
}

}  // namespace
}  // namespace segue::node
