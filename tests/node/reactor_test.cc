#include "node/reactor.h"

#include <gtest/gtest.h>

#include <cstdlib>
#include <memory>
#include <optional>

#include "common/zmq/cluster_protocol.h"
#include "node/cluster/single_copy/catalog_placement.h"
#include "node/peer_dispatch.h"
#include "tests/fakes/fake_catalog_db.h"
#include "tests/fakes/fake_network.h"
#include "tests/fakes/faulty_file_system.h"
#include "tests/node/shards/host/memory_data_center_fixture.h"

namespace segue::node {
namespace {

class UnusedHeldLog final : public storage::HeldLog {
 public:
  LogIndex hold(ShardId, LogIndex after) override { return after; }
  void set_limit(std::uint64_t) override {}
  std::unique_ptr<storage::HeldLogReader> open_reader() override { return nullptr; }
};

/// Reports no load. A Reactor calls none of the other functions.
class IdlePlatform final : public NodePlatform {
 public:
  ProcessLoad take_load() override { return {}; }
  ServerTransport& server() override { std::abort(); }
  std::unique_ptr<LinkTransport> connect(const std::string&) override { std::abort(); }
  Result<storage::OpenedDisk> open_disk(storage::DiskOptions, const ShardsReady&,
                                        const Replay&) override {
    std::abort();
  }
  Result<PackedEntries> peek_catalog(const std::string&) override { std::abort(); }
  Result<std::unique_ptr<storage::CatalogDb>> open_catalog(const std::string&) override {
    std::abort();
  }
  std::unique_ptr<RecordStore> open_record_store(const ClusterConfig&) override { std::abort(); }
};

/// Drives a Reactor with a frozen clock, so that no timer can hide a lost wake-up.
class ReactorTest : public MemoryDataCenterTest, public NodeLink::Events {
 protected:
  void on_up(const v1::PeerHelloOk&) override {}
  void on_down(const Status& reason) override { ADD_FAILURE() << reason.message(); }
  void on_frame(v1::NodeFrame& frame, SharedBytes) override {
    if (frame.has_state()) states_.push_back(frame.state());
  }

  /// Returns the catalog of node n2, whose leader never answers. Also creates `placement_`.
  std::unique_ptr<NodeCatalog> load_follower(CatalogState& stored, PeerOutput& peers) {
    NodeCatalog::Options follower;
    follower.leadership.leader.node_id = "n2";
    follower.leadership.members.catalog_leader = "n1";
    const LinkConnector connect = [this](const std::string&) {
      return std::make_unique<FakeNetwork::Client>(leader_network_);
    };
    auto catalog = std::make_unique<NodeCatalog>(
        follower,
        NodeCatalog::Parts{disk, *center, peers, connect, clock, catalog_random_, logger.logger()});
    EXPECT_TRUE(catalog->load(std::make_unique<storage::FakeCatalogDb>(stored), {}, LogIndex(0)));
    placement_.emplace(SingleCopyContext{{{},
                                          center->shards(),
                                          disk.copies(),
                                          disk,
                                          {},
                                          {},
                                          clock,
                                          catalog_random_,
                                          logger.logger()},
                                         placement_store_.emplace(*catalog, clock)},
                       etcd_records_);
    return catalog;
  }

  std::vector<v1::NodeState> states_;  // that the routers have received
  UnusedHeldLog held_log_;
  LoadMeter load_;
  storage::FaultyFileSystem files_;
  NodeHistory history_{"n2", "/", 0, files_, disk, clock, logger.logger()};
  FakeNetwork leader_network_;
  SeededRandom catalog_random_{2};
  PlacementRecords etcd_records_{clock, catalog_random_, logger.logger()};
  std::optional<CatalogPlacement> placement_store_;
  std::optional<PlacementController> placement_;
};

TEST_F(ReactorTest, RefusesAPublishRoutedWithAnotherCatalogEpoch) {
  CatalogState state;
  v1::CatalogEntry entry;
  entry.add_changes()->mutable_epoch_started()->set_id(5);
  state.reset({entry}, CatalogIndex(1));
  const auto catalog = load_follower(state, *output);
  FakeNetwork network;
  LinkServer links({}, network, logger.logger());
  Replicator replicator({placement_->context(),
                         etcd_records_,
                         {},
                         {},
                         center->replicas(),
                         held_log_,
                         *catalog,
                         links,
                         clock,
                         disk});
  FenceKeeper fences(clock, 100);
  PeerDispatch dispatch(
      {*center, *catalog, *placement_, replicator, history_, *output, fences, load_});
  v1::PeerFrame frame;
  frame.set_catalog_index(1);
  frame.mutable_publishes();
  EXPECT_TRUE(dispatch.on_peer_frame(PeerId(1), frame, {}));
  frame.set_catalog_epoch(7);
  EXPECT_EQ(dispatch.on_peer_frame(PeerId(1), frame, {}).code(), Code::kStaleEpoch);
}

TEST_F(ReactorTest, ConfirmsAWaitingPublishAndReportsANewRouterBeforeSleeping) {
  Logger& log = logger.logger();
  SeededRandom random(1);
  FakeNetwork network;
  LinkServer::Options server;
  server.node_id = "n2";
  LinkServer links(server, network, log);

  // The catalog is at index 1, which the link server learns during the first loop iteration.
  CatalogState stored;
  stored.reset({}, CatalogIndex(1));
  const auto catalog = load_follower(stored, links);
  Replicator replicator({placement_->context(),
                         etcd_records_,
                         {},
                         {},
                         center->replicas(),
                         held_log_,
                         *catalog,
                         links,
                         clock,
                         disk});
  FenceKeeper fences(clock, 100);
  PeerDispatch dispatch(
      {*center, *catalog, *placement_, replicator, history_, links, fences, load_});
  links.set_handler(dispatch);
  declare(1);

  NodeLink::Options client;
  client.node_id = "n2";
  client.hello.set_protocol_version(kClusterProtocolVersion);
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
  IdlePlatform platform;
  Reactor reactor({disk, *center, *catalog, dead_letters, *placement_, replicator, history_, load_,
                   platform, links, fences.cluster_clock(), clock, log},
                  std::chrono::seconds(1));
  for (int i = 0; reactor.run_iteration(); ++i) ASSERT_LT(i, 100);
  EXPECT_EQ(disk.unflushed(), 0u);
  ASSERT_EQ(output->confirms.size(), 1u);
  EXPECT_FALSE(output->confirms[0].has_error());

  // The first router learns of a second one without waiting for a tick.
  client.hello.set_id("r2");
  FakeNetwork::Client second_transport(network);
  NodeLink second(client, second_transport, *this, random, log);
  second.poll(clock.now());
  reactor.run_iteration();
  router.poll(clock.now());
  ASSERT_FALSE(states_.empty());
  EXPECT_EQ(states_.back().routers_size(), 2);
}

}  // namespace
}  // namespace segue::node
