#include "router/flow/shared_bodies.h"

#include <gtest/gtest.h>

#include <string>

namespace segue::router {
namespace {

class SharedBodiesTest : public testing::Test {
 protected:
  SharedBytes receive(std::uint64_t consumer, std::string body) {
    return bodies_.add(SharedBytes::from(std::move(body)), consumer, pool_.reserve("/", 100));
  }
  std::uint64_t reserved() {
    bodies_.release_unused(now_ += std::chrono::seconds(1));
    return pool_.used();
  }

  const std::string large_ = std::string(kMinSharedBytes, 'x');
  MemoryPool pool_;
  SharedBodies bodies_;
  TimePoint now_;
};

TEST_F(SharedBodiesTest, KeepsOneCopyUntilItsLastReceiverIsDone) {
  SharedBytes first = receive(1, large_);
  SharedBytes second = receive(2, large_);
  EXPECT_EQ(static_cast<const void*>(first.data()), second.data());
  EXPECT_EQ(reserved(), 100u);
  first = {};
  EXPECT_EQ(reserved(), 100u);
  second = {};
  EXPECT_EQ(reserved(), 0u);
  EXPECT_TRUE(bodies_.empty());
}

TEST_F(SharedBodiesTest, NeverMistakesASimilarBodyForAnEqualOne) {
  std::string similar = large_;
  similar[1000] = 'y';  // outside the samples of the fingerprint
  const SharedBytes first = receive(1, large_);
  const SharedBytes second = receive(2, similar);
  EXPECT_TRUE(first.view() == large_);
  EXPECT_TRUE(second.view() == similar);
  EXPECT_EQ(reserved(), 200u);
}

}  // namespace
}  // namespace segue::router
