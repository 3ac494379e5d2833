#include "cli/admin/change_report.h"

#include <gtest/gtest.h>

#include <nlohmann/json.hpp>

#include "tests/fakes/text_proto.h"

namespace segue::cli {
namespace {

TEST(ChangeReport, ShowsTheLoadsAlsoIfNoMoveHelps) {
  const auto change = text_proto<v1::ClusterChange>("rebalance: true");
  auto plan = text_proto<v1::ClusterChangeOk>(R"(
      moves {shard: 3 source: 'n1' target: 'n2'}
      loads {node: 'n1' before: 0.9 after: 0.5} loads {node: 'n2' before: 0.035 after: 0.44})");
  const std::string table =
      "\n\nNODE  LOAD BEFORE  LOAD AFTER\n"
      "n1            90%         50%\n"
      "n2           3.5%         44%\n\n";
  EXPECT_TRUE(change_text(change, plan).ends_with(table)) << change_text(change, plan);
  EXPECT_EQ(nlohmann::json::parse(change_json(change, plan, "planned"))["loads"][0],
            (nlohmann::json{{"node", "n1"}, {"before", 0.9}, {"after", 0.5}}));
  plan.clear_moves();
  EXPECT_EQ(change_text(change, plan), "Nothing to do for the nodes and shards." + table);
}

TEST(ChangeReport, ReportsAPinWithoutAMove) {
  EXPECT_EQ(change_text(text_proto<v1::ClusterChange>("move {target: 'n1'}"), {}),
            "pin shard 0 to node n1, until `segue shard release 0`\n");
}

}  // namespace
}  // namespace segue::cli
