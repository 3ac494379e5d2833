#include "node/shards/failure_reasons.h"

#include <gtest/gtest.h>

#include <map>
#include <random>

namespace segue::node {
namespace {

TEST(FailureReasonsTest, MatchesAMapOfSingleMessages) {
  constexpr std::uint64_t kMessages = 40;
  for (unsigned seed = 1; seed <= 20; ++seed) {
    SCOPED_TRACE(seed);
    std::mt19937 random(seed);
    FailureReasons reasons;
    std::map<std::pair<QueueId, std::uint64_t>, std::string> model;
    for (int step = 0; step < 200; ++step) {
      const QueueId lane(1 + random() % 2);
      const std::uint64_t first = 1 + random() % kMessages;
      const NumberRange range{first, first + random() % 6};
      const std::string reason = random() % 3 == 0 ? "" : std::to_string(step);
      if (reason.empty()) {
        reasons.erase(lane, range);
      } else {
        reasons.set(lane, range, reason);
      }
      for (std::uint64_t at = range.first; at <= range.last; ++at) model[{lane, at}] = reason;
      for (std::uint64_t at = 1; at <= kMessages;) {
        const FailureReasons::Entry found = reasons.first_of(lane, {at, kMessages});
        ASSERT_EQ(found.sequences.first, at);
        for (; at <= found.sequences.last; ++at) ASSERT_EQ(found.reason, (model[{lane, at}]));
      }
    }
  }
}

TEST(FailureReasonsTest, ForgetsTheOldestReason) {
  FailureReasons reasons;
  for (std::uint64_t at = FailureReasons::kMaxEntries + 1; at > 0; --at)
    reasons.set(QueueId(1), {at, at}, "failed");
  constexpr std::uint64_t kOldest = FailureReasons::kMaxEntries + 1;
  EXPECT_EQ(reasons.first_of(QueueId(1), {kOldest, kOldest}).reason, "");
  EXPECT_EQ(reasons.first_of(QueueId(1), {kOldest - 1, kOldest}).reason, "failed");
}

}  // namespace
}  // namespace segue::node
