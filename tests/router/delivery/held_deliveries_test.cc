#include "router/delivery/held_deliveries.h"

#include <gtest/gtest.h>

#include <chrono>
#include <cstdint>
#include <map>
#include <random>
#include <string>
#include <tuple>
#include <utility>
#include <vector>

#include "common/base/ranges_within.h"
#include "tests/fakes/text_proto.h"

namespace segue::router {
namespace {

using std::chrono::milliseconds;

class HeldDeliveriesTest : public ::testing::Test {
 protected:
  /// Adds the next `count` deliveries. Each has a key of its own, and therefore needs a run.
  void add_keyed(std::uint32_t count, bool commits_stall = false) {
    v1::NodeDelivery delivery;
    delivery.set_first_number(delivered + 1);
    delivery.set_count(count);
    delivery.set_lane(1);
    delivery.set_first_sequence(delivered + 1);
    delivery.set_generation(1);
    delivery.set_commits_stall(commits_stall);
    for (std::uint32_t i = 0; i < count; ++i) delivery.add_keys(++delivered);
    held.add(delivery, settled, now);
  }
  void add(const std::string& text) { held.add(text_proto<v1::NodeDelivery>(text), settled, now); }

  HeldDeliveries held;
  RangeSet settled;
  std::uint64_t delivered = 0;
  TimePoint now = TimePoint() + std::chrono::hours(1);
};

TEST_F(HeldDeliveriesTest, ConsecutiveDeliveriesNeedOneRun) {
  add("first_number: 1 count: 2 lane: 3 first_sequence: 11 generation: 7");
  add("first_number: 3 count: 4 lane: 3 first_sequence: 13 generation: 7");
  EXPECT_EQ(held.report(settled).ShortDebugString(),
            "runs { first_number: 1 count: 6 lane: 3 first_sequence: 11 } generation: 7");
}

TEST_F(HeldDeliveriesTest, IgnoresDeliveriesWithoutAPosition) {
  add("first_number: 1 count: 2");
  held.forget({1, 2});
  EXPECT_TRUE(held.numbers().empty());
  EXPECT_EQ(held.bytes(), 0u);
}

TEST_F(HeldDeliveriesTest, MalformedJumpsAndKeysStillNumberEachDeliveryOnce) {
  add("first_number: 1 count: 4 lane: 3 first_sequence: 11 keys: [1] "
      "jumps: [2, 4, 20, 1, 5, 30, 99, 6, 40, 3]");
  std::uint64_t next = 1;
  const v1::Reclaim reclaim = held.report(settled);
  for (const v1::HeldRun& run : reclaim.runs())
    EXPECT_EQ(run.first_number(), std::exchange(next, next + run.count()));
  EXPECT_EQ(next, 5u);
}

TEST_F(HeldDeliveriesTest, AcknowledgementsStayWhileCommitsStall) {
  add_keyed(1);
  settled.add({1, 1});
  for (int i = 0; i < 5; ++i, now += milliseconds(600)) add_keyed(1, /*commits_stall=*/true);
  EXPECT_TRUE(held.numbers().contains(1));
  for (int i = 0; i < 2; ++i, now += milliseconds(600)) add_keyed(1);
  EXPECT_EQ(held.numbers().front(), (NumberRange{2, delivered}));
}

TEST_F(HeldDeliveriesTest, AnIdleSubscriptionFreesItsAcknowledgementsLate) {
  add_keyed(100);
  settled.add({1, 100});
  EXPECT_FALSE(held.trim_idle(settled, now + std::chrono::seconds(4)));
  EXPECT_TRUE(held.trim_idle(settled, now + std::chrono::seconds(5)));
  EXPECT_EQ(held.numbers().count(), 100u);
  EXPECT_TRUE(held.trim_idle(settled, now + std::chrono::seconds(10)));
  EXPECT_EQ(held.bytes(), 0u);
}

TEST_F(HeldDeliveriesTest, RemembersAtMostItsLimitOfRuns) {
  add_keyed(HeldDeliveries::kMaxRuns + 10);
  EXPECT_EQ(held.numbers().front(), (NumberRange{1, HeldDeliveries::kMaxRuns}));
  EXPECT_EQ(held.numbers().count(), HeldDeliveries::kMaxRuns);
}

TEST_F(HeldDeliveriesTest, OldAcknowledgementsNeverCrowdOutUnsettledDeliveries) {
  constexpr std::uint32_t kPrefetch = 10'000;
  constexpr std::uint32_t kBatch = 2'000;
  add_keyed(kPrefetch);
  while (delivered < 3 * HeldDeliveries::kMaxRuns) {
    settled.add({1, delivered - kPrefetch + kBatch});
    add_keyed(kBatch);
    ASSERT_TRUE(ranges_outside(held.numbers(), {settled.highest() + 1, delivered}).empty())
        << "after " << delivered << " deliveries";
  }
}

TEST_F(HeldDeliveriesTest, ARevocationMayOvertakeItsDeliveryButNotOutliveItsLink) {
  add_keyed(1);
  held.forget({2, 2});
  held.forget({4, 4});
  held.on_cancelled({5, 5});
  now += milliseconds(600);
  add_keyed(2);
  held.on_link_ended(delivered);
  add_keyed(2);
  const v1::Reclaim reclaim = held.report(settled);
  std::vector<std::uint64_t> unsettled;
  for (const v1::HeldRun& run : reclaim.runs()) {
    if (run.state() == v1::HeldRun::STATE_UNSETTLED) unsettled.push_back(run.first_number());
  }
  EXPECT_EQ(unsettled, (std::vector<std::uint64_t>{1, 3, 4, 5}));
}

TEST_F(HeldDeliveriesTest, TheAnswerGivesClaimedDeliveriesTheirPositionsButAddsNone) {
  held.add_claimed(3);
  EXPECT_TRUE(held.awaits_positions());
  EXPECT_EQ(held.report(settled).ShortDebugString(), "runs { first_number: 1 count: 3 }");
  held.restore(text_proto<v1::Reclaimed>(
                   "generation: 8 runs { first_number: 2 count: 9 lane: 4 first_sequence: 20 } "
                   "runs { first_number: 1 count: 3 lane: 5 first_sequence: 30 }"),
               now);
  EXPECT_FALSE(held.awaits_positions());
  EXPECT_EQ(held.report(settled).ShortDebugString(),
            "runs { first_number: 2 count: 2 lane: 4 first_sequence: 20 } generation: 8");
}

/// Applies random events to HeldDeliveries and to a model with one entry for each delivery.
class HeldDeliveriesModel {
 public:
  explicit HeldDeliveriesModel(std::uint64_t seed) : random_(seed), has_keys_(seed % 2 == 0) {}

  void step() {
    now_ += milliseconds(below(120));
    const std::uint64_t choice = below(100);
    if (choice < 2) change_generation();
    if (choice < 1) return held_.move_to(generation_, settled_);
    if (choice < 45 || delivered_ == 0) return deliver();
    if (choice < 80) return end_some(/*is_ack=*/true);
    if (choice < 90) return end_some(/*is_ack=*/false);
    if (choice < 98) return cancel_one();
    reclaim_some();
  }

  /// Checks that the report has every unsettled delivery and young acknowledgement, and no other
  /// deliveries except older acknowledgements.
  void check() {
    const v1::Reclaim reclaim = held_.report(settled_);
    RangeSet reported;
    for (const v1::HeldRun& run : reclaim.runs()) {
      ASSERT_GT(run.first_number(), reported.empty() ? 0 : reported.highest());
      ASSERT_EQ(reclaim.generation(), generation_);
      for (std::uint64_t i = 0; i < run.count(); ++i) {
        const auto found = entries_.find(run.first_number() + i);
        ASSERT_NE(found, entries_.end()) << run.ShortDebugString();
        const Entry& entry = found->second;
        ASSERT_EQ(std::tuple(run.lane(), run.first_sequence() + i, run.key(), run.state()),
                  std::tuple(entry.lane, entry.sequence, entry.key, entry.state));
        reported.add({found->first, found->first});
      }
    }
    ASSERT_EQ(held_.numbers().ranges(), reported.ranges());
    std::erase_if(entries_, [&](const auto& one) {
      const auto& [number, entry] = one;
      const bool is_acked = entry.state == v1::HeldRun::STATE_ACKED;
      if (reported.contains(number)) {
        EXPECT_FALSE(is_acked && entry.slow_deliveries >= 2) << number << " was never trimmed";
        return false;
      }
      EXPECT_TRUE(is_acked && now_ - entry.acked_at >= kMinAge) << number << " was dropped";
      return true;
    });
  }

 private:
  static constexpr Duration kMinAge = milliseconds(500);
  struct Entry {
    std::uint64_t lane;
    std::uint64_t sequence;
    std::uint64_t key;
    v1::HeldRun::State state = v1::HeldRun::STATE_UNSETTLED;
    TimePoint acked_at{};
    /// Counts the deliveries since `acked_at` that are kMinAge apart. Each one implies a trim.
    int slow_deliveries = 0;
    TimePoint counted_at{};
  };

  std::uint64_t below(std::uint64_t limit) { return random_() % limit; }
  void deliver() {
    v1::NodeDelivery delivery;
    delivery.set_first_number(delivered_ + 1);
    delivery.set_count(static_cast<std::uint32_t>(1 + below(6)));
    delivery.set_generation(generation_);
    for (std::uint32_t i = 0; i < delivery.count(); ++i) {
      const bool jumps = below(4) == 0;
      if (jumps) lane_ = 1 + below(2);
      sequence_ = jumps ? 1 + below(1000) : sequence_ + 1;
      if (i == 0) {
        delivery.set_lane(lane_);
        delivery.set_first_sequence(sequence_);
      } else if (jumps) {
        for (const std::uint64_t value : {std::uint64_t{i}, lane_, sequence_})
          delivery.add_jumps(value);
      }
      const std::uint64_t key = has_keys_ ? below(3) : 0;
      if (has_keys_) delivery.add_keys(key);
      entries_[++delivered_] = {lane_, sequence_, key};
    }
    held_.add(delivery, settled_, now_);
    for (auto& [number, entry] : entries_) {
      if (entry.state != v1::HeldRun::STATE_ACKED || now_ < entry.counted_at + kMinAge) continue;
      ++entry.slow_deliveries;
      entry.counted_at = now_;
    }
  }
  /// Returns a random unsettled delivery, which is usually the oldest, or 0.
  std::uint64_t pick() {
    for (auto at = entries_.lower_bound(below(2) * below(delivered_)); at != entries_.end(); ++at) {
      if (at->second.state != v1::HeldRun::STATE_ACKED) return at->first;
    }
    return 0;
  }
  void end_some(bool is_ack) {
    for (std::uint64_t left = 1 + below(7); left > 0; --left) {
      const std::uint64_t number = pick();
      if (number == 0) return;
      settled_.add({number, number});
      Entry& entry = entries_.at(number);
      entry.state = v1::HeldRun::STATE_ACKED;
      entry.acked_at = entry.counted_at = now_;
      if (is_ack) continue;
      held_.forget({number, number});
      entries_.erase(number);
    }
  }
  void cancel_one() {
    const std::uint64_t number = pick();
    if (number == 0) return;
    held_.on_cancelled({number, number});
    entries_.at(number).state = v1::HeldRun::STATE_CANCELLED;
  }
  void change_generation() {
    ++generation_;
    std::erase_if(entries_, [this](const auto& entry) { return settled_.contains(entry.first); });
  }
  /// Answers a report as a node with a new generation would, if it knew only some of the runs.
  void reclaim_some() {
    v1::Reclaimed answer;
    answer.set_generation(++generation_);
    const v1::Reclaim reclaim = held_.report(settled_);
    for (const v1::HeldRun& run : reclaim.runs()) {
      if (below(3) > 0) {
        *answer.add_runs() = run;
        continue;
      }
      settled_.add({run.first_number(), run.first_number() + run.count() - 1});
      for (std::uint64_t i = 0; i < run.count(); ++i) entries_.erase(run.first_number() + i);
    }
    held_.restore(answer, now_);
    for (auto& [number, entry] : entries_) {
      // The node reports the cancelled deliveries again.
      if (entry.state == v1::HeldRun::STATE_CANCELLED) held_.on_cancelled({number, number});
      entry.slow_deliveries = 0;
      entry.counted_at = now_;
    }
  }

  std::mt19937_64 random_;
  const bool has_keys_;
  HeldDeliveries held_;
  std::map<std::uint64_t, Entry> entries_;  // by number; the deliveries that may be reported
  RangeSet settled_;
  TimePoint now_ = TimePoint() + std::chrono::hours(1);
  std::uint64_t delivered_ = 0;
  std::uint64_t generation_ = 1;
  std::uint64_t lane_ = 1;
  std::uint64_t sequence_ = 0;
};

TEST(HeldDeliveriesProperty, MatchesModel) {
  for (std::uint64_t seed = 1; seed <= 40; ++seed) {
    HeldDeliveriesModel model(seed);
    for (int step = 0; step < 300; ++step) {
      model.step();
      model.check();
      ASSERT_FALSE(HasFailure()) << "seed " << seed << ", step " << step;
    }
  }
}

}  // namespace
}  // namespace segue::router
