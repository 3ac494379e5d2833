#include "node/reactor.h"

#include <gtest/gtest.h>

#include <csignal>
#include <memory>

#include "node/peer_dispatch.h"
#include "tests/fakes/fake_catalog_db.h"
#include "tests/fakes/fake_network.h"
#include "tests/node/host/memory_data_center_fixture.h"

namespace segue::node {
namespace {

/// Drives a Reactor with a frozen clock, so that no timer can hide a lost wake-up.
class ReactorTest : public MemoryDataCenterTest, public NodeLink::Events {
 protected:
  // ShutdownSignals blocks SIGTERM and SIGINT, which must not carry over to other tests.
  ReactorTest() { ::pthread_sigmask(SIG_SETMASK, nullptr, &signal_mask_); }
  ~ReactorTest() override { ::pthread_sigmask(SIG_SETMASK, &signal_mask_, nullptr); }

  void on_up(const v1::PeerHelloOk&) override {}
  void on_down(const Status& reason) override { ADD_FAILURE() << reason.message(); }
  void on_frame(v1::NodeFrame&, SharedBytes) override {}

 private:
  sigset_t signal_mask_{};
};

TEST_F(ReactorTest, RefusesAPublishRoutedWithAnotherCatalogEpoch) {
  CatalogState state;
  v1::CatalogEntry entry;
  entry.add_changes()->mutable_epoch_started()->set_id(5);
  state.reset({entry}, CatalogIndex(1));
  CatalogFeed feed({}, state, *output);
  PeerDispatch dispatch({*center, feed, nullptr, nullptr, clock, "n1"});
  v1::PeerFrame frame;
  frame.set_catalog_index(1);
  frame.mutable_publishes();
  EXPECT_TRUE(dispatch.on_peer_frame(PeerId(1), frame, {}));
  frame.set_catalog_epoch(7);
  EXPECT_EQ(dispatch.on_peer_frame(PeerId(1), frame, {}).code(), Code::kStaleEpoch);
}

TEST_F(ReactorTest, ConfirmsPublishThatWaitedForCatalogBeforeSleeping) {
  Logger& log = logger.logger();
  SeededRandom random(1);
  FakeNetwork network;
  LinkServer::Options server;
  server.node_id = "n2";
  server.router_ids = {"r1"};
  LinkServer links(server, network, log);

  // The catalog is at index 1, which the link server learns during the first loop iteration.
  CatalogState stored;
  stored.reset({}, CatalogIndex(1));
  FakeNetwork leader_network;
  FakeNetwork::Client to_leader(leader_network);
  NodeCatalog::Options follower;
  follower.node_id = "n2";
  follower.link.node_id = "n1";
  NodeCatalog catalog(follower, {disk, *center, links, to_leader, clock, random, log});
  ASSERT_TRUE(catalog.load(std::make_unique<storage::FakeCatalogDb>(stored), {}, LogIndex(0)));
  PeerDispatch dispatch({*center, catalog.feed(), nullptr, nullptr, clock, "n1"});
  links.set_handler(dispatch);
  declare(1);

  NodeLink::Options client;
  client.node_id = "n2";
  client.hello.set_protocol_version(1);
  client.hello.set_kind(v1::PEER_KIND_ROUTER);
  client.hello.set_id("r1");
  FakeNetwork::Client transport(network);
  NodeLink router(client, transport, *this, random, log);
  router.poll(clock.now());
  links.poll(clock.now());
  router.poll(clock.now());
  v1::PeerFrame frame;
  frame.set_catalog_index(1);
  *frame.mutable_publishes()->add_publishes() = publish_of({"a"}, {1});
  ASSERT_TRUE(router.send(frame, {joined({"a"})}, clock.now()));

  DeadLetterLinks dead_letters({}, stored, center->dead_letter_listener(), {}, random, log);
  Poller poller;
  Wakeup wakeup;
  ShutdownSignals signals;
  Reactor reactor(
      {disk, *center, catalog, dead_letters, links, poller, wakeup, signals, clock, log},
      std::chrono::seconds(1));
  for (int i = 0; reactor.run_iteration(); ++i) ASSERT_LT(i, 100);
  EXPECT_EQ(disk.unflushed(), 0u);
  ASSERT_EQ(output->confirms.size(), 1u);
  EXPECT_FALSE(output->confirms[0].has_error());
}

}  // namespace
}  // namespace segue::node
