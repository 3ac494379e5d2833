#include "router/publish/bulk_window.h"

#include <gtest/gtest.h>

#include <vector>

namespace segue::router {
namespace {

using namespace std::chrono_literals;

constexpr std::uint64_t kBulk = 10 << 20;  // per period of 100 ms
constexpr std::uint64_t kLight = 1000;

class BulkWindowTest : public ::testing::Test {
 protected:
  BulkWindowTest() { pass({}); }
  void pass(const std::vector<std::uint64_t>& published, Duration commit_time = 200us) {
    pass_with(published, {commit_time});
  }
  /// A position in `published` stands for the same session in every call.
  void pass_with(const std::vector<std::uint64_t>& published, BulkWindow::Feedback feedback) {
    for (std::size_t i = 0; i < published.size(); ++i) publishers_.at(i).bytes = published[i];
    window_.update({publishers_.data(), published.size()}, feedback, now_ += 100ms);
  }

  BulkWindow window_;
  std::vector<BulkWindow::Publisher> publishers_{3};
  TimePoint now_ = TimePoint() + 1h;
};

TEST_F(BulkWindowTest, BulkPublishersAloneAreNotLimited) {
  pass({kLight});  // the end of a bulk publisher's first period
  pass({kBulk, kBulk});
  EXPECT_EQ(window_.of(kBulk), BulkWindow::kUnlimited);
}

TEST_F(BulkWindowTest, BulkPublishersShareAWindowWhileALightOneIsActive) {
  for (int i = 0; i < 3; ++i) pass({kBulk, kLight, kBulk});
  EXPECT_EQ(window_.of(kBulk), 256u << 10);
  EXPECT_EQ(window_.of(kLight), BulkWindow::kUnlimited);
  for (int i = 0; i < 9; ++i) pass({kBulk});
  EXPECT_EQ(window_.of(kBulk), 512u << 10);
  pass({kBulk});
  EXPECT_EQ(window_.of(kBulk), BulkWindow::kUnlimited);
}

TEST_F(BulkWindowTest, ALightPublisherOfAnotherRouterCountsButIsNotAnnouncedAgain) {
  for (int i = 0; i < 3; ++i) pass_with({kBulk}, {200us, true});
  EXPECT_EQ(window_.of(kBulk), 512u << 10);
  EXPECT_FALSE(window_.has_light_publisher());
  pass({0, kLight});
  EXPECT_TRUE(window_.has_light_publisher());
}

TEST_F(BulkWindowTest, APublisherWithSecondsBetweenItsMessagesIsProtected) {
  for (int i = 0; i < 300; ++i) {
    if (i > 50) {
      EXPECT_LE(window_.of(kBulk), 512u << 10) << i;
    }
    if (i % 50 == 0) {
      pass({kBulk, kLight});
    } else {
      pass({kBulk});
    }
  }
}

TEST_F(BulkWindowTest, ABulkPublisherThatStallsIsNotLight) {
  for (int i = 1; i < 300; ++i) {
    pass({kBulk, i % 20 == 0 ? kLight : kBulk});
    EXPECT_EQ(window_.of(kBulk), BulkWindow::kUnlimited);
  }
}

TEST_F(BulkWindowTest, RarePublishesLimitNobody) {
  for (int i = 0; i < 400; ++i) {
    if (i % 110 == 0) {
      pass({kBulk, kLight});
    } else {
      pass({kBulk});
    }
    EXPECT_EQ(window_.of(kBulk), BulkWindow::kUnlimited);
  }
}

TEST_F(BulkWindowTest, TheWindowWidensWhenTheDiskBecomesSlower) {
  for (int i = 0; i < 10; ++i) pass({kBulk, kLight});
  for (int i = 0; i < 100; ++i) pass({kBulk, kLight}, 25ms);
  EXPECT_EQ(window_.of(kBulk), 2 * kBulk);
}

TEST_F(BulkWindowTest, TheWaitBehindTheWindowDoesNotWidenIt) {
  for (int i = 0; i < 300; ++i) {
    pass({kBulk, kLight}, window_.of(kBulk) == 128u << 10 ? 5ms : 20ms);
  }
  EXPECT_EQ(window_.of(kBulk), kBulk * 2 / 5);
}

}  // namespace
}  // namespace segue::router
