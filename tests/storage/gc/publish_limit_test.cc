#include "storage/gc/publish_limit.h"

#include <gtest/gtest.h>

namespace segue::storage {
namespace {

constexpr std::uint64_t kOffered = 200'000'000;

TEST(PublishLimit, FallsGraduallyFromTheCurrentRateButNeverToZero) {
  PublishLimit limit;
  limit.adjust(false, kOffered);
  EXPECT_EQ(limit.bytes_per_second(), 0u);
  limit.adjust(true, kOffered);
  EXPECT_EQ(limit.bytes_per_second(), 180'000'000u);
  for (int second = 0; second < 100; ++second) limit.adjust(true, limit.bytes_per_second());
  EXPECT_EQ(limit.bytes_per_second(), PublishLimit::kMinBytesPerSecond);
}

TEST(PublishLimit, RisesGraduallyAndEndsOncePublishersStayWellBelowIt) {
  PublishLimit limit;
  limit.adjust(true, kOffered);
  limit.adjust(false, limit.bytes_per_second());
  EXPECT_EQ(limit.bytes_per_second(), 198'000'000u);
  for (int second = 0; second < 10; ++second) limit.adjust(false, kOffered);
  EXPECT_EQ(limit.bytes_per_second(), 0u);
}

TEST(PublishLimit, DoesNotBeginWithoutPublishers) {
  PublishLimit limit;
  limit.adjust(true, 1000);
  EXPECT_EQ(limit.bytes_per_second(), 0u);
}

}  // namespace
}  // namespace segue::storage
