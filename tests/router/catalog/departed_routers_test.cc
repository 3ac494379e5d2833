#include "tests/router/requests/request_path_fixture.h"

namespace segue::router {
namespace {

/// Router r2 owns an exclusive queue, and both nodes have a link to it.
class DepartedRoutersTest : public RequestPathTest {
 protected:
  static constexpr std::uint64_t kIncarnation = 7;
  static constexpr auto kClosed = v1::LostRouter::ENDING_CLOSED;

  void SetUp() override {
    RequestPathTest::SetUp();
    (*next_entry().add_changes()->mutable_routers_set()->mutable_endpoints())["r2"] = "tcp://r2:1";
    feed();
    v1::SessionOwner owner;
    owner.set_router_id("r2");
    owner.set_router_incarnation(kIncarnation);
    create_queue("theirs", 0, &owner);
    report("n1", std::nullopt);
    report("n2", std::nullopt);
  }

  /// Makes `node` report how its link to r2 has just ended, or that it has one.
  void report(const std::string& node, std::optional<v1::LostRouter::Ending> ending) {
    v1::NodeFrame frame;
    v1::NodeState& state = *frame.mutable_state();
    state.set_leads_catalog(node == "n1");
    if (ending) {
      v1::LostRouter& lost = *state.add_lost_routers();
      lost.set_id("r2");
      lost.set_incarnation(kIncarnation);
      lost.set_ending(*ending);
    } else {
      state.add_routers("r2");
    }
    from_node(node, frame);
  }
  /// Returns what the router sends to the catalog leader within `time`.
  std::string verdict_after(seconds time) {
    advance(time);
    const auto sent = n1.catalog_requests();
    return sent.empty() ? "" : sent[0].operation().router_gone().ShortDebugString();
  }
  /// Returns true if a list of all routers' connections names r2 as missing after `time`.
  bool is_missing_after(seconds time) {
    advance(time);
    TestClient asker(*router, clients, "asker" + std::to_string(++request_id));
    asker.open();
    v1::Request request;
    request.mutable_list_sessions()->set_all_routers(true);
    asker.request(1, request);
    return std::ranges::count(asker.next_reply().missing_routers(), "r2") == 1;
  }
};

TEST_F(DepartedRoutersTest, ReportsADeathOnceAllConnectionsHaveStayedClosed) {
  report("n1", kClosed);
  report("n2", kClosed);
  EXPECT_EQ(verdict_after(seconds(4)), "");
  EXPECT_EQ(verdict_after(seconds(1)), "router: \"r2\" incarnation: 7");
}

TEST_F(DepartedRoutersTest, ReportsALeaveAtOnce) {
  report("n1", kClosed);
  report("n2", v1::LostRouter::ENDING_LEFT);
  EXPECT_EQ(verdict_after(seconds(1)), "router: \"r2\"");
}

TEST_F(DepartedRoutersTest, ALinkOrSilenceAtAnyNodeKeepsTheRouter) {
  report("n1", kClosed);
  EXPECT_EQ(verdict_after(seconds(6)), "");
  report("n2", v1::LostRouter::ENDING_INTERRUPTED);
  EXPECT_EQ(verdict_after(seconds(6)), "");
}

TEST_F(DepartedRoutersTest, AConnectionThatTheRouterHasOutlivedProvesNothing) {
  report("n1", kClosed);
  advance(seconds(6));
  report("n2", std::nullopt);
  down("n2");
  EXPECT_EQ(verdict_after(seconds(6)), "");
}

TEST_F(DepartedRoutersTest, WaitsForTheRouterToReachARestartedNode) {
  report("n1", kClosed);
  down("n2");
  advance(seconds(4));
  up("n2");
  EXPECT_EQ(verdict_after(seconds(4)), "");
  EXPECT_NE(verdict_after(seconds(1)), "");
}

TEST_F(DepartedRoutersTest, ListsNameASilentRouterAsMissing) {
  report("n1", v1::LostRouter::ENDING_INTERRUPTED);
  report("n2", kClosed);
  EXPECT_TRUE(is_missing_after(seconds(60)));
}

TEST_F(DepartedRoutersTest, ListsNameARouterUntilItsConnectionsHaveStayedClosed) {
  report("n1", kClosed);
  report("n2", kClosed);
  EXPECT_TRUE(is_missing_after(seconds(4)));
  EXPECT_FALSE(is_missing_after(seconds(1)));
}

TEST_F(DepartedRoutersTest, ListsDoNotNameARouterThatHasLeft) {
  report("n1", v1::LostRouter::ENDING_LEFT);
  report("n2", kClosed);
  EXPECT_FALSE(is_missing_after(seconds(0)));
}

TEST_F(DepartedRoutersTest, ListsNameARouterThatHasNotReachedRestartedNodes) {
  for (const char* node : {"n1", "n2"}) {
    down(node);
    up(node);
  }
  EXPECT_TRUE(is_missing_after(seconds(60)));
}

}  // namespace
}  // namespace segue::router
