#include "router/nodes/borrowed_bodies.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>

namespace segue::router {
namespace {

class BorrowedBodiesTest : public testing::Test {
 protected:
  SharedBytes receive(std::uint64_t loan, std::string body) {
    v1::NodeDelivery delivery;
    delivery.set_loan(loan);
    delivery.set_consumer(loan);
    return borrowed_.receive(delivery, SharedBytes::from(std::move(body)));
  }
  std::vector<std::uint64_t> returned() {
    return borrowed_.take_returned(now_ += std::chrono::seconds(1));
  }

  const std::string large_ = std::string(kMinSharedBytes, 'x');
  BorrowedBodies borrowed_;
  TimePoint now_;
};

TEST_F(BorrowedBodiesTest, KeepsOneCopyUntilItsLastReceiverIsDone) {
  SharedBytes first = receive(1, large_);
  SharedBytes second = receive(2, large_);
  EXPECT_EQ(static_cast<const void*>(first.data()), second.data());
  EXPECT_THAT(returned(), testing::ElementsAre(2));
  first = {};
  EXPECT_THAT(returned(), testing::IsEmpty());
  second = {};
  EXPECT_THAT(returned(), testing::ElementsAre(1));
  EXPECT_TRUE(borrowed_.empty());
}

TEST_F(BorrowedBodiesTest, NeverMistakesASimilarBodyForAnEqualOne) {
  std::string similar = large_;
  similar[1000] = 'y';  // outside the samples of the fingerprint
  const SharedBytes first = receive(1, large_);
  const SharedBytes second = receive(2, similar);
  EXPECT_TRUE(first.view() == large_);
  EXPECT_TRUE(second.view() == similar);
  EXPECT_THAT(returned(), testing::IsEmpty());
}

}  // namespace
}  // namespace segue::router
