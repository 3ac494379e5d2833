#include "tests/bench/matrix/report.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <fstream>
#include <iterator>

namespace segue::bench {
namespace {

std::string read_bench_file(const std::string& name) {
  std::ifstream file(SEGUE_SOURCE_DIR "/tests/bench/" + name);
  return std::string(std::istreambuf_iterator<char>(file), {});
}

TEST(Report, VerdictRequiresThreeRoundsThatAgree) {
  EXPECT_EQ(verdict({"ratio", at_most(1.5), {1.0, 1.5, 1.2}}), "met");
  EXPECT_EQ(verdict({"ratio", at_most(1.5), {1.6, 2.0, 1.7}}), "missed");
  EXPECT_EQ(verdict({"ratio", at_most(1.5), {1.0, 1.44, 2.41}}), "inconclusive");
  EXPECT_EQ(verdict({"ratio", at_most(1.5), {1.0, 1.0}}), "inconclusive");
  EXPECT_EQ(verdict({"rate", at_least(10), {10, 11, 12}}), "met");
  EXPECT_EQ(verdict({"rate", at_least(10), {7, 8, 9}}), "missed");
  EXPECT_EQ(verdict({"rate", {}, {7, 8, 9}}), "");
}

TEST(Report, PrintsEveryRoundAndListsBenchmarksThatWereNotRun) {
  Report report{{{"garbage", "", "", {}}, {"churn", "", "", {}}}};
  for (const double value : {2.41, 1.0, 1.44})
    report.benchmarks[0].record("ratio", value, at_most(1.5));
  const std::string text = report_to_markdown(report);
  EXPECT_THAT(text, testing::HasSubstr("| ratio | 1.44 | 2.41; 1; 1.44 | <= 1.5 | inconclusive |"));
  EXPECT_THAT(text, testing::EndsWith("- `churn`\n"));
}

TEST(Report, KeepsEarlierResultsOnlyOfBenchmarksThatWereNotRun) {
  const Metric metric{"ratio", {}, {1}};
  const Report earlier{{{"removed", "", "old", {metric}},
                        {"garbage", "", "old", {metric}},
                        {"churn", "", "old", {metric}}}};
  Report report{{{"garbage", "", "new", {metric}}, {"churn", "", "", {}}}};
  report.complete_from(earlier);
  ASSERT_EQ(report.benchmarks.size(), 2u);
  EXPECT_EQ(report.benchmarks[0].origin, "new");
  EXPECT_EQ(report.benchmarks[1].origin, "old");
}

TEST(Report, PublishedResultsMatchTheRawData) {
  const auto report = report_from_json(read_bench_file("results.json"));
  ASSERT_TRUE(report.is_ok()) << report.status().message();
  EXPECT_EQ(report_to_markdown(*report), read_bench_file("RESULTS.md"));
}

}  // namespace
}  // namespace segue::bench
