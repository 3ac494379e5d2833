#include "common/base/bytes.h"

#include <gtest/gtest.h>

namespace segue {
namespace {

TEST(SharedBytes, IsWorthSharingOnlyIfLargeAndMostOfItsBuffer) {
  const SharedBytes buffer = SharedBytes::from(std::string(1 << 20, 'x'));
  EXPECT_TRUE(buffer.is_worth_sharing());
  EXPECT_TRUE(buffer.slice(100, buffer.size() - 100).is_worth_sharing());
  EXPECT_FALSE(buffer.slice(0, buffer.size() / 2).is_worth_sharing());
  EXPECT_FALSE(SharedBytes::from(std::string(kMinSharedBytes - 1, 'x')).is_worth_sharing());

  std::string roomy(kMinSharedBytes, 'x');
  roomy.reserve(2 * kMinSharedBytes);
  EXPECT_FALSE(SharedBytes::from(std::move(roomy)).is_worth_sharing());
}

TEST(BodyView, KeepsALargeBodyByReferenceAndCopiesOthers) {
  const SharedBytes buffer = SharedBytes::from(std::string(1 << 20, 'x'));
  const BodyView all(buffer);
  EXPECT_EQ(all.narrowed_to(buffer.view().substr(10)).keep().data(), buffer.data() + 10);
  EXPECT_NE(all.narrowed_to(buffer.view().substr(1 << 19)).keep().owner(), buffer.owner());
  EXPECT_NE(BodyView(buffer.view()).keep().owner(), buffer.owner());

  const std::string elsewhere(1 << 20, 'y');
  EXPECT_EQ(all.narrowed_to(elsewhere).source(), nullptr);
}

TEST(AppendTowards, EndsWithoutSpareCapacityAndDoesNotTrustTheTotal) {
  constexpr std::size_t kTotal = 3'000'001;
  const std::string piece(4088, 'x');
  std::string bytes;
  while (bytes.size() < kTotal) {
    append_towards(bytes, std::string_view(piece).substr(0, kTotal - bytes.size()), kTotal);
    ASSERT_LT(bytes.capacity(), 4 * bytes.size());
  }
  EXPECT_EQ(bytes.capacity(), kTotal);
}

}  // namespace
}  // namespace segue
