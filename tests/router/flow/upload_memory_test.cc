#include "router/flow/upload_memory.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <map>
#include <memory>
#include <vector>

namespace segue::router {
namespace {

using testing::ElementsAre;
using testing::IsEmpty;

/// With a budget of 800 bytes, one virtual host may hold 300 in large uploads and 50 in others.
class UploadMemoryTest : public testing::Test {
 protected:
  static constexpr std::uint64_t kBudget = 800;

  bool start(std::uint64_t session, std::uint64_t bytes, const std::string& vhost = "/",
             std::uint64_t message_bytes = 15 << 20) {
    uploads_[session] = std::make_unique<Upload>(memory_, SessionId(session), vhost, message_bytes,
                                                 [this, session] { woken_.push_back(session); });
    return uploads_[session]->reserve(0, bytes, /*is_last_step=*/false);
  }
  bool grow(std::uint64_t session, std::uint64_t bytes) {
    return uploads_.at(session)->reserve(0, bytes, /*is_last_step=*/true);
  }
  /// Gives the virtual host's share to the sessions 1 to 4.
  void fill() {
    for (std::uint64_t session = 1; session <= 4; ++session) ASSERT_TRUE(start(session, 100));
  }
  std::vector<std::uint64_t> resumed() {
    memory_.end_iteration();
    return std::exchange(woken_, {});
  }

  LoopTime time_{};
  UploadMemory memory_{kBudget, time_};
  std::map<std::uint64_t, std::unique_ptr<Upload>> uploads_;
  std::vector<std::uint64_t> woken_;
};

TEST_F(UploadMemoryTest, OneUploadAtATimeMayFinishBeyondTheLimit) {
  fill();
  for (const std::uint64_t session : {3u, 2u, 4u}) EXPECT_FALSE(grow(session, 400));
  EXPECT_THAT(resumed(), ElementsAre(2));
  EXPECT_TRUE(grow(2, 1600));
  EXPECT_THAT(resumed(), IsEmpty());
  uploads_.erase(2);
  EXPECT_THAT(resumed(), ElementsAre(3, 4));
  uploads_.clear();
  EXPECT_EQ(memory_.used_bytes(), 0u);
}

TEST_F(UploadMemoryTest, AnUploadThatIsAboutToFinishComesBeforeANewOne) {
  fill();
  EXPECT_FALSE(grow(1, 110));
  EXPECT_THAT(resumed(), ElementsAre(1));
  EXPECT_FALSE(start(5, 10));
  EXPECT_FALSE(start(6, 10));
  EXPECT_FALSE(grow(6, 100));
  uploads_.erase(2);
  uploads_.erase(3);
  EXPECT_THAT(resumed(), ElementsAre(6));
  EXPECT_THAT(memory_.waiting_sessions(), ElementsAre(SessionId(5)));
}

TEST_F(UploadMemoryTest, NeitherSmallerMessagesNorOtherVirtualHostsWait) {
  fill();
  EXPECT_FALSE(start(5, 10));
  EXPECT_TRUE(start(6, 10, "/", 500 << 10));
  EXPECT_TRUE(start(7, 100, "shop"));
}

TEST_F(UploadMemoryTest, ASlowDiskStopsUploadsButAFullOneDoesNot) {
  memory_.update(kBudget, 700, /*draining=*/{{"/", 700}});
  EXPECT_FALSE(start(1, 100));
  EXPECT_THAT(resumed(), IsEmpty());
  memory_.update(kBudget, 700, /*draining=*/{});
  EXPECT_THAT(resumed(), ElementsAre(1));
}

TEST_F(UploadMemoryTest, SlowUploadsDoNotStopThoseOfAnotherSize) {
  fill();
  EXPECT_FALSE(grow(1, 400));
  EXPECT_THAT(resumed(), ElementsAre(1));
  EXPECT_FALSE(start(5, 10));
  EXPECT_FALSE(start(6, 10, "/", 5 << 20));
  EXPECT_THAT(resumed(), ElementsAre(6));
}

TEST_F(UploadMemoryTest, PublishesForAPausedNodeLeaveRoomForSmallerOnesAndOtherVirtualHosts) {
  memory_.update(256 << 20, 210 << 20, /*draining=*/{{"/", 210 << 20}});
  EXPECT_FALSE(start(1, 1 << 20));
  EXPECT_FALSE(start(2, 1 << 20, "/", 2 << 20));
  EXPECT_FALSE(start(3, 1 << 20, "shop"));
  EXPECT_THAT(resumed(), ElementsAre(2, 3));
}

TEST_F(UploadMemoryTest, AnUploadStallsOnlyWhileItIsReadAndMattersOnlyWhileOthersWait) {
  fill();
  EXPECT_TRUE(start(7, 10, "shop"));
  uploads_[3]->note_progress(0, 1000, /*is_paused=*/true);
  time_.now += std::chrono::seconds(29);
  uploads_[1]->note_progress(99, 1000, /*is_paused=*/false);
  uploads_[2]->note_progress(100, 1000, /*is_paused=*/false);
  time_.now += std::chrono::seconds(1);
  EXPECT_THAT(memory_.stalled_sessions(), IsEmpty());
  EXPECT_FALSE(grow(4, 400));
  uploads_[4]->note_progress(0, 1000, /*is_paused=*/true);
  EXPECT_THAT(memory_.stalled_sessions(), ElementsAre(SessionId(1)));
}

}  // namespace
}  // namespace segue::router
