#include "router/nodes/node_table.h"

#include <gtest/gtest.h>

namespace segue::router {
namespace {

TEST(NodeTable, NamesAnUnreachableNodeOnlyOnce) {
  Node node;
  node.id = "n3";
  node.endpoint = "ipc://n3";
  const auto because = [&](const char* reason) {
    node.down_reason = reason;
    return node.unreachable();
  };
  EXPECT_EQ(node.unreachable(), "node n3 is not reachable: not connected yet");
  EXPECT_EQ(because("node n3 at ipc://n3 is gone: the connection ended"),
            "node n3 is not reachable: the connection ended (ipc://n3)");
  EXPECT_EQ(because("node n3 at ipc://n3 cannot be reached: no such name"),
            "node n3 is not reachable: no such name (ipc://n3)");
  EXPECT_EQ(because("node n3 at ipc://n3 does not answer"),
            "node n3 is not reachable: it does not answer (ipc://n3)");
  EXPECT_EQ(because("node n3 ended the link: it stops"),
            "node n3 is not reachable: it ended the link: it stops");
}

TEST(NodeTable, ReportsLastingClockSkewOnce) {
  struct Idle final : NodeChannel {
    void reset(const Status&) override {}
    void send(v1::PeerFrame, const std::vector<SharedBytes>&) override {}
  } channel;
  NodeTable nodes;
  Node& node = nodes.add("n1", "ipc://n1", channel);
  node.state.set_wall_ms(10'000);
  EXPECT_FALSE(node.measure_clock_skew(15'000));
  EXPECT_EQ(node.clock_skew_ms, 0);
  int reports = 0;
  for (int i = 0; i < 20; ++i) reports += node.measure_clock_skew(15'000);
  EXPECT_EQ(reports, 1);
  EXPECT_EQ(node.clock_skew_ms, -5000);
  node.measure_clock_skew(10'500);
  EXPECT_EQ(node.clock_skew_ms, 0);
}

}  // namespace
}  // namespace segue::router
