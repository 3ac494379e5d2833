#include "node/catalog/member_keeper.h"

#include <gtest/gtest.h>

#include "tests/fakes/capture_logger.h"
#include "tests/fakes/fake_command_log.h"
#include "tests/fakes/fake_peer_output.h"

namespace segue::node {
namespace {

/// Node n1 leads a new catalog of three nodes.
class MemberKeeperTest : public testing::Test {
 protected:
  MemberKeeperTest() {
    EXPECT_TRUE(leader_.start(state_, now_));
    tick();
  }

  void connect(std::uint64_t peer, const std::string& id) {
    peers_[PeerId(peer)] = {.kind = id[0] == 'r' ? v1::PEER_KIND_ROUTER : v1::PEER_KIND_NODE,
                            .id = id};
    feed_.follow(PeerId(peer), state_.position());
  }
  void tick(Duration elapsed = {}) {
    now_ += elapsed;
    for (const auto& [id, peer] : peers_) {
      if (peer.id != lagging_) feed_.on_applied(id, state_.index());
    }
    if (const auto successor = keeper_.on_tick(now_)) leader_.hand_over(*successor);
    leader_.end_iteration();
    leader_.on_committed(log_.last_index());
  }
  void connect_nodes() {
    connect(2, "n2");
    connect(3, "n3");
    tick();
    tick();
  }
  void drain(const std::string& id) {
    v1::CatalogChange change;
    *change.mutable_node_set() = *state_.find_member(id);
    change.mutable_node_set()->set_state(v1::NodeMember::STATE_DRAINING);
    leader_.record({change});
    leader_.end_iteration();
  }

  TimePoint now_{};
  std::string lagging_;
  NullLogger lines_;
  SeededRandom random_{1};
  FakeCommandLog log_;
  FakePeerOutput output_;
  CatalogState state_;
  CatalogPeers peers_;
  CatalogFeed feed_{{}, state_, output_};
  const MemberKeeper::Options configured_{.nodes = {{"n1", "a"}, {"n2", "b"}, {"n3", "c"}},
                                          .routers = {{"r1", "d"}},
                                          .catalog_leader = "n1"};
  CatalogLeader leader_{{.cluster = "c",
                         .node_ids = {"n1", "n2", "n3"},
                         .first_members = MemberKeeper::first_members(configured_)},
                        log_,
                        random_,
                        lines_,
                        [this](const v1::CatalogEntry& entry) { state_.apply(entry); }};
  MemberKeeper keeper_{configured_, leader_, feed_, peers_};
};

TEST_F(MemberKeeperTest, ANewCatalogHasTheConfiguredMembers) {
  EXPECT_EQ(member_nodes(state_, {{"n2", "moved"}, {"n9", "seed"}}),
            (EndpointMap{{"n1", "a"}, {"n2", "moved"}, {"n3", "c"}}));
  EXPECT_EQ(catalog_leader_id(state_, "n2"), "n1");
}

TEST_F(MemberKeeperTest, HandsOverOnlyToAnActiveNodeThatHasCaughtUp) {
  lagging_ = "n3";
  connect_nodes();
  drain("n2");
  tick();  // commits a change that n3 does not apply
  tick();
  drain("n1");
  tick();
  EXPECT_FALSE(leader_.has_resigned());
  lagging_.clear();
  tick();
  EXPECT_TRUE(leader_.is_finished());
  EXPECT_EQ(state_.leader().id(), "n3");
}

TEST_F(MemberKeeperTest, KeepsLeadingUntilTheHandoverIsLogged) {
  connect_nodes();
  drain("n1");
  log_.broken = true;
  tick();
  EXPECT_FALSE(leader_.has_resigned());
  log_.broken = false;
  log_.full = true;
  tick();
  EXPECT_EQ(state_.leader().id(), "n2");
  EXPECT_EQ(state_.leader().catalog_term(), 2u);
}

TEST_F(MemberKeeperTest, ForgetsAnAbsentRouterOnlyWhileAnotherIsConnected) {
  connect_nodes();
  tick(std::chrono::hours(1));
  connect(4, "r2");
  tick();
  tick(std::chrono::minutes(14));
  EXPECT_EQ(state_.routers().endpoints().size(), 2u);
  tick(std::chrono::minutes(1));
  EXPECT_FALSE(state_.routers().endpoints().contains("r1"));
}

}  // namespace
}  // namespace segue::node
