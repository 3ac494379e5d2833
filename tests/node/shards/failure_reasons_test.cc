#include "node/shards/failure_reasons.h"

#include <gtest/gtest.h>

#include <map>
#include <random>
#include <string>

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
      const std::string reason = random() % 3 == 0 ? "" : std::to_string(step % 7);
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

std::string reason_at(const FailureReasons& reasons, std::uint64_t lane, std::uint64_t sequence) {
  return reasons.first_of(QueueId(lane), {sequence, sequence}).reason;
}

/// Gives each of `count` messages a long reason of its own.
void fail_messages(FailureReasons& reasons, std::uint64_t lane, std::uint64_t count) {
  for (std::uint64_t at = 1; at <= count; ++at)
    reasons.set(QueueId(lane), {at, at}, std::string(490, 'x') + std::to_string(at));
}

TEST(FailureReasonsTest, StoresEqualTextsOnce) {
  FailureReasons reasons;
  for (std::uint64_t at = 1; at <= 5000; ++at)
    reasons.set(QueueId(1), {at, at}, std::string(500, 'x'));
  EXPECT_EQ(reason_at(reasons, 1, 1).size(), 500U);
  EXPECT_LT(reasons.bytes(), 5000U * 100);
  reasons.erase(QueueId(1), {1, 5000});
  EXPECT_EQ(reasons.bytes(), 0U);
}

TEST(FailureReasonsTest, TheLargestLaneForgetsItsOldestReasons) {
  constexpr std::uint64_t kMany = FailureReasons::kMaxBytes / 500;
  FailureReasons reasons;
  fail_messages(reasons, 1, 100);
  fail_messages(reasons, 2, kMany);
  EXPECT_LE(reasons.bytes(), FailureReasons::kMaxBytes);
  EXPECT_NE(reason_at(reasons, 1, 1), "");
  EXPECT_EQ(reason_at(reasons, 2, 1), "");
  EXPECT_NE(reason_at(reasons, 2, kMany), "");
}

TEST(FailureReasonsTest, TheLargestShardGivesUpMemory) {
  FailureReasons small;
  FailureReasons large;
  fail_messages(small, 1, 10);
  fail_messages(large, 2, 1000);
  const std::uint64_t small_bytes = small.bytes();
  FailureReasons::share_memory({&large, &small}, 100'000);
  EXPECT_EQ(small.bytes(), small_bytes);
  EXPECT_LE(small.bytes() + large.bytes(), 100'000U);
  EXPECT_GT(small.bytes() + large.bytes(), 99'000U);
}

TEST(FailureReasonsTest, ForgetsDeletedLanes) {
  FailureReasons reasons;
  fail_messages(reasons, 100, 2);
  const std::uint64_t kept_bytes = reasons.bytes();
  for (std::uint64_t lane = 1; lane <= 200; ++lane) fail_messages(reasons, lane, 2);
  for (int tick = 0; tick < 10; ++tick)
    reasons.forget_deleted([](QueueId lane) { return lane == QueueId(100); });
  EXPECT_EQ(reasons.bytes(), kept_bytes);
  EXPECT_NE(reason_at(reasons, 100, 2), "");
}

}  // namespace
}  // namespace segue::node
