#include "common/config/automatic_moves.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <chrono>
#include <string>

#include "common/config/config_reloader.h"
#include "tests/common/config/config_text.h"

namespace segue {
namespace {

using namespace std::chrono_literals;

std::string config_with(const std::string& value) {
  return std::string(kSmallest) + "moves:\n  automatic: " + value + "\n";
}

TEST(AutomaticMoves, DependOnTheReplicasUnlessSet) {
  const AutomaticMoves moves = automatic_moves(parse_config(kSmallest).value());
  EXPECT_EQ(moves.is_on, std::nullopt);
  EXPECT_EQ(moves.period, 5min);
}

TEST(AutomaticMoves, AcceptASwitchOrAPeriod) {
  const struct {
    const char* text;
    bool is_on;
    std::chrono::milliseconds period;
  } cases[] = {{"on", true, 5min},     {"true", true, 5min}, {"off", false, 5min},
               {"false", false, 5min}, {"1s", true, 1s},     {"1d", true, 24h}};
  for (const auto& [text, is_on, period] : cases) {
    const Result<ClusterConfig> config = parse_config(config_with(text));
    ASSERT_TRUE(config) << config.status().message();
    EXPECT_EQ(automatic_moves(*config).is_on, is_on) << text;
    EXPECT_EQ(automatic_moves(*config).period, period) << text;
  }
}

TEST(AutomaticMoves, AreReloadedByRoutersAndNodes) {
  const ClusterConfig running = *parse_config(kSmallest);
  for (const char* id : {"r1", "n1"}) {
    const ReloadPlan plan =
        plan_reload(running, *parse_config(config_with("10s")), running.limits, id);
    EXPECT_THAT(plan.applied, testing::ElementsAre("moves.automatic")) << id;
    EXPECT_EQ(automatic_moves(plan.config).period, 10s) << id;
  }
}

TEST(AutomaticMoves, RefuseOtherValues) {
  for (const char* text : {"999ms", "25h", "0", "5", "-5m", "yes", "On", "on off"}) {
    EXPECT_EQ(parse_automatic_moves(text).status().code(), Code::kInvalidConfig) << text;
    EXPECT_THAT(error_of(config_with(text)),
                testing::AllOf(testing::HasSubstr("moves.automatic"),
                               testing::HasSubstr("on, off, or a duration from 1s to 1d")));
  }
}

}  // namespace
}  // namespace segue
