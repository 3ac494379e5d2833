#include "router/flow/upload_memory.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <bit>
#include <map>
#include <memory>
#include <vector>

#include "common/base/bytes.h"

namespace segue::router {
namespace {

using std::chrono::seconds;
using testing::ElementsAre;
using testing::IsEmpty;

/// Has the default budget, of which one virtual host may hold 96 MiB in large uploads.
class UploadMemoryTest : public testing::Test {
 protected:
  static constexpr std::uint64_t kKiB = 1 << 10;
  static constexpr std::uint64_t kMiB = 1 << 20;
  static constexpr std::uint64_t kBudget = 256 * kMiB;
  static constexpr std::uint64_t kLarge = 15 * kMiB;

  struct Client {
    std::unique_ptr<Upload> upload;
    std::uint64_t total;
  };

  void announce(std::uint64_t session, std::uint64_t total, const std::string& vhost = "/") {
    clients_[session] = {std::make_unique<Upload>(memory_, SessionId(session), vhost, total,
                                                  [this, session] { woken_.push_back(session); }),
                         total};
  }
  /// Reports the bytes that have arrived. Returns true if the socket may be read.
  bool receive(std::uint64_t session, std::uint64_t bytes, bool is_paused = false) {
    const auto& [upload, total] = clients_.at(session);
    const bool has_size = total != Upload::kAnySize;
    return upload->reserve(
        {.received = bytes,
         .held = bytes,
         .next = has_size ? capacity_towards(bytes + 1, total) : std::bit_ceil(bytes + 1),
         .whole = has_size ? total : 16 * kMiB,
         .has_size = has_size,
         .may_wait = bytes >= Upload::kUnreservedBytes},
        is_paused);
  }
  /// Starts an upload that has filled its read-ahead at once.
  bool start(std::uint64_t session, std::uint64_t total = kLarge, const std::string& vhost = "/") {
    announce(session, total, vhost);
    return receive(session, Upload::kUnreservedBytes);
  }
  /// Starts an upload that has taken half a second for that.
  bool start_slowly(std::uint64_t session) {
    announce(session, kLarge);
    time_.now += std::chrono::milliseconds(500);
    return receive(session, Upload::kUnreservedBytes);
  }
  /// Admits the sessions 1 to 7, which uses up the virtual host's share, and lets 8 exceed it. The
  /// session 9 waits. Each has sent `bytes`.
  void fill(std::uint64_t bytes = 4 * kMiB) {
    for (std::uint64_t session = 1; session <= 9; ++session) {
      announce(session, kLarge);
      ASSERT_EQ(receive(session, bytes), session <= 7);
      if (session == 8) {
        ASSERT_THAT(resumed(), ElementsAre(8));
      }
    }
    ASSERT_TRUE(receive(8, bytes));
  }
  std::vector<std::uint64_t> resumed() {
    memory_.end_iteration();
    return std::exchange(woken_, {});
  }
  std::uint64_t reserved(std::uint64_t session) {
    return clients_.at(session).upload->reserved_bytes();
  }

  LoopTime time_{};
  UploadMemory memory_{kBudget, time_};
  std::map<std::uint64_t, Client> clients_;
  std::vector<std::uint64_t> woken_;
};

TEST_F(UploadMemoryTest, AnUploadIsAdmittedWholeAndInOrder) {
  fill();
  EXPECT_EQ(reserved(1), kLarge);
  EXPECT_FALSE(start(10));
  EXPECT_EQ(reserved(10), 0U);
  time_.now += seconds(7);
  EXPECT_EQ(memory_.longest_wait(), seconds(7));
  clients_.erase(1);
  clients_.erase(2);
  EXPECT_THAT(resumed(), ElementsAre(9));
  EXPECT_EQ(reserved(9), kLarge);
  EXPECT_THAT(memory_.waiting_sessions(), ElementsAre(SessionId(10)));
  clients_.clear();
  EXPECT_EQ(memory_.used_bytes(), 0U);
}

TEST_F(UploadMemoryTest, TheStartOfALargeMessageReservesWhatItFills) {
  announce(1, kLarge);
  EXPECT_TRUE(receive(1, 100));
  EXPECT_EQ(reserved(1), 0U);
  EXPECT_TRUE(receive(1, 300 * kKiB));
  EXPECT_EQ(reserved(1), 512 * kKiB);
  EXPECT_TRUE(receive(1, 2 * kMiB));
  EXPECT_EQ(reserved(1), kLarge);
}

TEST_F(UploadMemoryTest, AClientThatOnlyAnnouncesASizeDoesNotJoinTheQueue) {
  fill();
  announce(10, kLarge);
  EXPECT_TRUE(receive(10, 100));
  EXPECT_THAT(memory_.waiting_sessions(), ElementsAre(SessionId(9)));
}

TEST_F(UploadMemoryTest, OnlyAFastUploadExceedsTheLimitBesideAdmittedOnes) {
  fill();
  EXPECT_FALSE(start_slowly(10));
  EXPECT_FALSE(start(11));
  clients_.erase(9);
  clients_.erase(8);
  EXPECT_THAT(resumed(), ElementsAre(11));
  clients_.erase(11);
  EXPECT_THAT(resumed(), IsEmpty());
}

TEST_F(UploadMemoryTest, OtherSizeClassesAndOtherVirtualHostsDoNotWait) {
  fill();
  EXPECT_TRUE(start(10, 500 * kKiB));
  EXPECT_TRUE(start(11, 50 * kKiB));
  announce(12, kLarge, "shop");
  EXPECT_TRUE(receive(12, 4 * kMiB));
  EXPECT_EQ(memory_.bytes_outside("/"), kLarge + Upload::kUnreservedBytes);
}

TEST_F(UploadMemoryTest, SlowUploadsOfOneClassKeepTheirOrderWhateverTheirSizes) {
  fill();
  announce(10, 5 * kMiB);
  time_.now += seconds(10);
  EXPECT_FALSE(receive(10, 2 * kMiB));
  EXPECT_THAT(resumed(), IsEmpty());
  EXPECT_FALSE(start(11, 5 * kMiB));
  EXPECT_THAT(resumed(), ElementsAre(11));  // which is fast
  clients_.erase(11);
  clients_.erase(1);
  clients_.erase(2);
  EXPECT_THAT(resumed(), ElementsAre(9));
  clients_.erase(3);
  EXPECT_THAT(resumed(), ElementsAre(10));
}

TEST_F(UploadMemoryTest, AFastUploadPassesTheSlowOneThatAFullRouterAdmits) {
  memory_.update(kBudget, kBudget, {});
  announce(1, 100 * kKiB);
  time_.now += seconds(1);
  EXPECT_FALSE(receive(1, Upload::kUnreservedBytes));
  EXPECT_THAT(resumed(), ElementsAre(1));
  EXPECT_FALSE(start(2, 100 * kKiB));
  EXPECT_THAT(resumed(), ElementsAre(2));
}

TEST_F(UploadMemoryTest, MessagesThatAreHugeForTheRouterPassOneAtATime) {
  memory_.update(kBudget / 16, 0, {});
  announce(1, kLarge);
  announce(2, kLarge);
  EXPECT_FALSE(receive(1, 4 * kMiB) || receive(2, 4 * kMiB));
  EXPECT_THAT(resumed(), ElementsAre(1));
  clients_.erase(1);
  EXPECT_THAT(resumed(), ElementsAre(2));
}

TEST_F(UploadMemoryTest, APauseBeforeTheBodyDoesNotMakeAnUploadSlow) {
  fill();
  clients_.erase(8);
  announce(10, kLarge);
  EXPECT_TRUE(receive(10, 0));
  time_.now += seconds(1);
  EXPECT_FALSE(receive(10, Upload::kUnreservedBytes));
  EXPECT_THAT(resumed(), ElementsAre(10));
}

TEST_F(UploadMemoryTest, SmallerMessagesThatKeepADiskBusyDoNotStarveALargerOne) {
  memory_.update(kBudget, 240 * kMiB, /*draining=*/{{"/", 240 * kMiB}});
  announce(1, kLarge);
  announce(2, kLarge);
  EXPECT_FALSE(receive(1, 4 * kMiB) || receive(2, 4 * kMiB));
  time_.now += seconds(30);
  EXPECT_THAT(resumed(), ElementsAre(1));
  clients_.erase(1);
  EXPECT_THAT(resumed(), IsEmpty());
}

TEST_F(UploadMemoryTest, ASlowDiskStopsUploadsButAFullOneDoesNot) {
  memory_.update(kBudget, 240 * kMiB, /*draining=*/{{"/", 240 * kMiB}});
  announce(1, kLarge);
  EXPECT_FALSE(receive(1, 4 * kMiB));
  EXPECT_THAT(resumed(), IsEmpty());
  memory_.update(kBudget, 240 * kMiB, /*draining=*/{});
  EXPECT_THAT(resumed(), ElementsAre(1));
}

TEST_F(UploadMemoryTest, PublishesForAPausedNodeLeaveRoomForSmallerOnesAndOtherVirtualHosts) {
  memory_.update(kBudget, 210 * kMiB, /*draining=*/{{"/", 210 * kMiB}});
  announce(1, kLarge);
  announce(2, 2 * kMiB);
  announce(3, kLarge, "shop");
  EXPECT_FALSE(receive(1, 4 * kMiB) || receive(2, kMiB) || receive(3, 4 * kMiB));
  EXPECT_THAT(resumed(), ElementsAre(2, 3));
}

TEST_F(UploadMemoryTest, ASilentUploadGivesBackWhatItHasNotFilled) {
  fill(2 * kMiB);
  time_.now += seconds(1);
  for (std::uint64_t session = 3; session <= 8; ++session) receive(session, 2 * kMiB + 16 * kKiB);
  memory_.update(kBudget, 0, {});
  EXPECT_THAT(resumed(), ElementsAre(1, 2, 9));
  EXPECT_EQ(reserved(1), 4 * kMiB);
  EXPECT_TRUE(receive(1, 3 * kMiB));

  // It keeps its position.
  announce(10, kLarge);
  EXPECT_FALSE(receive(10, 4 * kMiB));
  EXPECT_FALSE(receive(1, 4 * kMiB));
  clients_.erase(3);
  EXPECT_THAT(resumed(), ElementsAre(1));
}

TEST_F(UploadMemoryTest, AnUploadStallsOnlyWhileItIsReadAndMattersOnlyWhileOthersWait) {
  fill();
  EXPECT_TRUE(start(10, kLarge, "shop"));
  receive(1, 4 * kMiB, /*is_paused=*/true);
  for (std::uint64_t second = 1; second <= 40; ++second) {
    time_.now += seconds(1);
    for (std::uint64_t session = 3; session <= 8; ++session)
      receive(session, 4 * kMiB + second * 16 * kKiB);
    receive(2, 4 * kMiB + second * kKiB);
  }
  EXPECT_THAT(memory_.take_stalled_sessions(), ElementsAre(SessionId(2)));
  clients_.erase(9);
  EXPECT_THAT(memory_.take_stalled_sessions(), IsEmpty());
}

TEST_F(UploadMemoryTest, DeadUploadsLeaveTogetherAndTheirSuccessorsSooner) {
  fill();
  for (std::uint64_t session = 10; session <= 20; ++session) EXPECT_FALSE(start(session));
  time_.now += seconds(29);
  EXPECT_THAT(memory_.take_stalled_sessions(), IsEmpty());
  time_.now += seconds(1);
  EXPECT_EQ(memory_.take_stalled_sessions().size(), 8U);
  clients_.erase(clients_.begin(), clients_.find(9));
  const std::vector<std::uint64_t> successors = resumed();
  for (const std::uint64_t session : successors) receive(session, 4 * kMiB);
  time_.now += seconds(3);
  receive(9, 4 * kMiB + 48 * kKiB);
  EXPECT_EQ(memory_.take_stalled_sessions().size(), successors.size() - 1);
}

TEST_F(UploadMemoryTest, OneDeadUploadDoesNotShortenTheTimeoutOfOthers) {
  fill();
  time_.now += seconds(30);
  for (std::uint64_t session = 2; session <= 8; ++session) receive(session, 5 * kMiB);
  EXPECT_THAT(memory_.take_stalled_sessions(), ElementsAre(SessionId(1)));
  clients_.erase(1);
  clients_.erase(2);
  EXPECT_THAT(resumed(), ElementsAre(9));
  receive(9, 5 * kMiB);
  announce(10, kLarge);
  EXPECT_FALSE(receive(10, 4 * kMiB));
  time_.now += seconds(10);
  EXPECT_THAT(memory_.take_stalled_sessions(), IsEmpty());
}

TEST_F(UploadMemoryTest, AnUploadThatOnlySeemedFastMakesWayForAFastOne) {
  fill();
  clients_.erase(8);
  EXPECT_FALSE(start(10));
  EXPECT_THAT(resumed(), ElementsAre(10));
  time_.now += std::chrono::milliseconds(500);
  receive(10, 100 * kKiB);
  EXPECT_FALSE(start(11));
  memory_.update(kBudget, 0, {});
  EXPECT_THAT(resumed(), ElementsAre(10, 11));
  EXPECT_EQ(reserved(10), 128 * kKiB);
}

TEST_F(UploadMemoryTest, MessagesThatOutgrowTheUsualSizeDoNotKeepEachOtherWaiting) {
  for (std::uint64_t session = 0; session <= 200; ++session) announce(session, Upload::kAnySize);
  receive(0, 400 * kKiB);
  clients_.at(0).upload->finish();
  for (std::uint64_t session = 1; session <= 200; ++session) receive(session, 300 * kKiB);
  for (std::uint64_t session = 1; session <= 190; ++session) receive(session, 512 * kKiB);
  EXPECT_GE(resumed().size(), 5U);

  // They have overfilled the unadmitted pool. Otherwise a small message of unknown size passes.
  clients_.erase(clients_.find(30), clients_.end());
  announce(201, Upload::kAnySize);
  EXPECT_TRUE(receive(201, 200 * kKiB));
  EXPECT_FALSE(receive(201, 256 * kKiB));
}

TEST_F(UploadMemoryTest, AMessageOfUnknownSizeReservesWhatRecentOnesHaveNeeded) {
  for (std::uint64_t session = 1; session <= 3; ++session) announce(session, Upload::kAnySize);
  EXPECT_TRUE(receive(1, 5 * kMiB));
  EXPECT_EQ(reserved(1), 16 * kMiB);
  clients_.at(1).upload->finish();
  EXPECT_TRUE(receive(2, 5 * kMiB));
  EXPECT_EQ(reserved(2), 8 * kMiB);
  EXPECT_TRUE(receive(2, 8 * kMiB));
  EXPECT_EQ(reserved(2), 16 * kMiB);
}

}  // namespace
}  // namespace segue::router
