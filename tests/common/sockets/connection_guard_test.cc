#include "common/sockets/connection_guard.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <map>

namespace segue {
namespace {

using namespace std::chrono_literals;
using testing::ElementsAre;
using testing::HasSubstr;
using testing::IsEmpty;

class ConnectionGuardTest : public testing::Test, public ConnectionGuard::Host {
 protected:
  using Id = ConnectionGuard::Id;
  static constexpr Id kMaxConnections = 2000;

  std::uint64_t arrived_bytes(Id id) override {
    ++measurements_;
    return arrived_[id];
  }
  std::uint64_t resident_bytes() override { return resident_; }
  void evict(Id id, std::string_view reason) override {
    evicted_.push_back(id);
    reason_ = reason;
  }
  /// Adds a connection on which `bytes` have arrived. Ids count from 1.
  Id connect(std::uint64_t bytes = 0, const std::string& address = "10.0.0.1") {
    guard_.add(++last_id_, address, now_);
    arrived_[last_id_] = bytes;
    return last_id_;
  }
  Id log_in(std::uint64_t bytes = 0) {
    EXPECT_TRUE(guard_.log_in(connect(bytes)));
    return last_id_;
  }
  /// Advances the time and returns the connections evicted since the previous call.
  std::vector<Id> evicted_after(Duration elapsed) {
    guard_.check(now_ += elapsed);
    return std::exchange(evicted_, {});
  }

  TimePoint now_{1h};
  Id last_id_ = 0;
  std::uint64_t resident_ = 0;
  int measurements_ = 0;
  std::map<Id, std::uint64_t> arrived_;
  std::vector<Id> evicted_;
  std::string reason_;
  ConnectionGuard guard_{
      {.max_connections = kMaxConnections, .memory_limit = 100 << 20, .max_input_bytes = 40 << 20},
      *this};
};

TEST_F(ConnectionGuardTest, EvictsAtTheLoginDeadline) {
  const Id silent = connect();
  const Id extended = connect();
  const Id member = log_in();
  guard_.extend_login(extended, 2s);
  guard_.extend_login(extended, 1h);
  EXPECT_THAT(evicted_after(4s), IsEmpty());
  guard_.log_out(silent, now_);  // a failed login gains no time
  EXPECT_THAT(evicted_after(1s), ElementsAre(silent));
  EXPECT_THAT(evicted_after(2s), ElementsAre(extended));
  EXPECT_FALSE(guard_.needs_timer());
  guard_.log_out(member, now_);
  EXPECT_THAT(evicted_after(5s), ElementsAre(member));
}

TEST_F(ConnectionGuardTest, RestartsTheTimeoutOfAWaitingLogin) {
  const Id waiting = connect();
  EXPECT_THAT(evicted_after(4s), IsEmpty());
  guard_.renew_login(waiting, now_);
  EXPECT_THAT(evicted_after(4s), IsEmpty());
  EXPECT_THAT(evicted_after(1s), ElementsAre(waiting));
}

TEST_F(ConnectionGuardTest, LimitsInputBeforeLogin) {
  const Id chatty = connect();
  for (Id i = 0; i <= ConnectionGuard::kMaxPendingMessages; ++i) guard_.on_message(chatty, 0);
  const Id large = connect(ConnectionGuard::kMaxPendingBytes + 1);
  EXPECT_THAT(evicted_after(1s), ElementsAre(chatty, large));

  connect(500);
  const Id largest = connect(ConnectionGuard::kMaxPendingBytes);
  for (int i = 0; i < 31; ++i) connect(32 << 10);
  resident_ += 1 << 20;
  EXPECT_THAT(evicted_after(10ms), ElementsAre(largest));
}

TEST_F(ConnectionGuardTest, FloodFromOneAddressSparesOtherAddresses) {
  connect(0, "10.0.0.2");
  while (last_id_ <= ConnectionGuard::kMaxPendingConnections) connect();
  EXPECT_THAT(evicted_after(10ms), ElementsAre(last_id_));
  // The older half is spared, because it may be about to finish.
  connect(0, "10.0.0.3");
  EXPECT_THAT(evicted_after(1s), ElementsAre(ConnectionGuard::kMaxPendingConnections / 2 + 1));
}

TEST_F(ConnectionGuardTest, FloodOnOneListenerSparesOtherListeners) {
  while (last_id_ < ConnectionGuard::kMaxPendingConnections) connect();
  const Id newest_of_flood = last_id_;
  guard_.add(++last_id_, "10.0.0.1", now_, /*listener=*/1);
  EXPECT_THAT(evicted_after(10ms), ElementsAre(newest_of_flood));
}

TEST_F(ConnectionGuardTest, TheLoginTimeoutStartsAfterTheHandshake) {
  const Id slow = connect();
  const Id stalled = connect();
  for (const Id id : {slow, stalled}) guard_.await_handshake(id, now_);
  EXPECT_THAT(evicted_after(29s), IsEmpty());
  for (const Id id : {slow, stalled}) guard_.begin_handshake(id, now_);
  EXPECT_THAT(evicted_after(29s), IsEmpty());
  guard_.end_handshake(slow, now_);
  EXPECT_THAT(evicted_after(4s), ElementsAre(stalled));
  EXPECT_THAT(reason_, HasSubstr("TLS handshake"));
  EXPECT_THAT(evicted_after(1s), ElementsAre(slow));
}

TEST_F(ConnectionGuardTest, DescriptorLimitNeverEvictsASession) {
  while (last_id_ < kMaxConnections) log_in();
  const Id surplus = connect();
  EXPECT_THAT(evicted_after(0s), ElementsAre(surplus));
  EXPECT_THAT(reason_, HasSubstr("ulimit -n"));
}

TEST_F(ConnectionGuardTest, LimitsOnlyUnreadInputAfterLogin) {
  guard_.on_message(log_in(500 << 20), 500 << 20);
  log_in(16 << 20);  // a large message on a slow link
  const Id endless = log_in(41 << 20);
  resident_ = 1 << 20;
  EXPECT_THAT(evicted_after(1h), ElementsAre(endless));
}

TEST_F(ConnectionGuardTest, MeasuresSessionsOnlyAfterTheProcessHasGrown) {
  const Id session = log_in();
  for (int i = 0; i < 10; ++i) EXPECT_THAT(evicted_after(5s), IsEmpty());
  EXPECT_EQ(measurements_, 0);
  arrived_[session] = 41 << 20;
  resident_ += 4096;
  EXPECT_THAT(evicted_after(5s), ElementsAre(session));
}

TEST_F(ConnectionGuardTest, LargestMessageSurvivesWhenTotalInputIsTooLarge) {
  log_in(30 << 20);
  const Id second = log_in(20 << 20);
  log_in(10 << 20);
  resident_ = 1 << 20;
  EXPECT_THAT(evicted_after(1s), ElementsAre(second));
}

TEST_F(ConnectionGuardTest, EvictsUnreadInputWhenTheProcessGrowsToItsLimit) {
  log_in(100);
  const Id empty_frames = log_in(3 << 20);
  EXPECT_THAT(evicted_after(10ms), IsEmpty());
  resident_ = 96 << 20;
  EXPECT_THAT(evicted_after(10ms), ElementsAre(empty_frames));
  // Freed memory may stay resident. That alone must not evict anyone else.
  log_in(1 << 20);
  EXPECT_THAT(evicted_after(10s), IsEmpty());
}

TEST_F(ConnectionGuardTest, EvictsABurstBeforeItReachesTheLimit) {
  resident_ = 70 << 20;
  const Id sender = log_in();
  EXPECT_THAT(evicted_after(10ms), IsEmpty());
  resident_ += arrived_[sender] = 12 << 20;
  EXPECT_THAT(evicted_after(10ms), ElementsAre(sender));
}

}  // namespace
}  // namespace segue
