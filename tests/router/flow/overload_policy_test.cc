#include "router/flow/overload_policy.h"

#include <gtest/gtest.h>

#include <map>
#include <vector>

namespace segue::router {
namespace {

class OverloadPolicyTest : public testing::Test {
 protected:
  using Reason = Closure::Reason;
  using Closed = std::map<std::uint64_t, Reason>;

  /// Adds a session. The first has the id 1.
  SessionLoad& add(std::string_view vhost, std::uint64_t bytes) {
    return sessions_.emplace_back(
        SessionLoad{.id = SessionId(sessions_.size() + 1), .vhost = vhost, .own_bytes = bytes});
  }
  SessionLoad& add_blocked(std::string_view vhost, std::uint64_t bytes, int age) {
    SessionLoad& session = add(vhost, bytes);
    session.blocked_since = ago(age);
    return session;
  }
  TimePoint ago(int age) const { return limits_.now - std::chrono::seconds(age); }
  Closed closed() const {
    Closed result;
    for (const Closure& closure : choose_sessions_to_close(sessions_, limits_))
      EXPECT_TRUE(result.emplace(closure.session->id.value, closure.reason).second);
    return result;
  }

  OverloadLimits limits_{.now = TimePoint(std::chrono::hours(1)),
                         .block_timeout = std::chrono::seconds(30)};
  std::vector<SessionLoad> sessions_;
};

TEST_F(OverloadPolicyTest, ClosesNobodyForItsSizeOrAgeAlone) {
  add("/", 1 << 30).has_stopped_reading = true;
  add_blocked("/", 1 << 30, 600);
  EXPECT_EQ(closed(), Closed());
}

TEST_F(OverloadPolicyTest, ShortageClosesTheLargestSessionsOfTheLargestVirtualHost) {
  add("shop", 500);
  for (const std::uint64_t bytes : {300u, 200u, 300u, 100u}) add("fleet", bytes);
  limits_.excess_bytes = 400;
  EXPECT_EQ(closed(), (Closed{{2, Reason::kUsesTheMost}, {4, Reason::kUsesTheMost}}));
}

TEST_F(OverloadPolicyTest, TheLimitsOnBlockedPublishersSpareTheSmallerVirtualHost) {
  for (const int age : {9, 8, 7}) add_blocked("fleet", 100, age);
  add_blocked("shop", 100, 1);
  limits_.blocked_bytes = 300;
  EXPECT_EQ(closed(), (Closed{{3, Reason::kTooManyBlocked}}));
  limits_.blocked_sessions = 2;
  EXPECT_EQ(closed(), (Closed{{2, Reason::kTooManyBlocked}, {3, Reason::kTooManyBlocked}}));
}

TEST_F(OverloadPolicyTest, AStalledReaderGoesOnlyIfItHoldsMuchOfWhatOthersWaitFor) {
  for (const std::uint64_t bytes : {1000u, 1000u, 10u}) add("/", 1000).awaited_bytes = bytes;
  sessions_[1].has_stopped_reading = sessions_[2].has_stopped_reading = true;
  EXPECT_EQ(closed(), (Closed{{2, Reason::kStoppedReading}}));
}

TEST_F(OverloadPolicyTest, ClosingAStalledUploadCanEndTheShortage) {
  add("/", 1000);
  add("/", 500).has_stalled_upload = true;
  limits_.excess_bytes = 400;
  EXPECT_EQ(closed(), (Closed{{2, Reason::kStalledUpload}}));
}

TEST_F(OverloadPolicyTest, ABlockedConnectionHasTheTimeoutToSettleItsDeliveries) {
  add_blocked("/", 0, 60).blockage = {.stuck_since = ago(29)};
  add_blocked("/", 0, 60).blockage = {.stuck_since = ago(30)};
  add_blocked("/", 0, 60).blockage = {.stuck_since = ago(30), .has_failed = true};
  add_blocked("/", 0, 29).blockage = {.is_abandoned = true};
  add_blocked("/", 0, 30).blockage = {.is_abandoned = true};
  EXPECT_EQ(closed(),
            (Closed{{2, Reason::kCannotSettle}, {3, Reason::kAbandoned}, {5, Reason::kAbandoned}}));
}

TEST_F(OverloadPolicyTest, TheLimitOnBlockedBytesSparesASessionThatHoldsLittle) {
  for (const int age : {9, 8}) add_blocked("/", 1000, age);
  add_blocked("/", 10, 1);
  limits_.blocked_bytes = 1500;
  EXPECT_EQ(closed(), (Closed{{2, Reason::kTooManyBlocked}}));
}

TEST_F(OverloadPolicyTest, AHeldSessionCountsTowardsNoLimit) {
  using enum SessionLoad::Client;
  SessionLoad& held = add_blocked("/", 0, 600);
  held.blockage = {.is_abandoned = true};
  held.client = kLeftAndHeld;
  add_blocked("/", 100, 1);
  add_blocked("/", 100, 2).client = kLeft;
  add("/", 100).client = kLeft;
  limits_.blocked_sessions = 2;
  EXPECT_EQ(closed(), Closed());
  limits_.blocked_sessions = 1;
  EXPECT_EQ(closed(), (Closed{{4, Reason::kAbandoned}}));
  limits_.blocked_bytes = 100;
  EXPECT_EQ(closed(), (Closed{{3, Reason::kTooManyBlocked}}));
}

}  // namespace
}  // namespace segue::router
