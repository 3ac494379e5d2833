#include "router/nodes/node_table.h"

#include <gtest/gtest.h>

namespace segue::router {
namespace {

TEST(NodeTable, ExplainsWhyANodeIsUnreachable) {
  Node node;
  node.id = "n3";
  EXPECT_EQ(node.unreachable(), "node n3 is not reachable: not connected yet");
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
