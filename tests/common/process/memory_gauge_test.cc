#include "common/process/memory_gauge.h"

#include <gtest/gtest.h>

#include <chrono>
#include <cstdint>
#include <string>
#include <vector>

#include "common/process/resident_memory.h"
#include "tests/fakes/sanitized.h"

namespace segue {
namespace {

/// Makes each measurement seem so slow that only growth can cause another soon.
class SteppingClock final : public Clock {
 public:
  TimePoint now() const override { return now_ += std::chrono::seconds(1); }
  std::int64_t wall_ms() const override { return 0; }

 private:
  mutable TimePoint now_{};
};

TEST(MemoryGauge, NoticesGrowthSoonAfterReturningFreePagesNearTheLimit) {
  if (kSanitized) GTEST_SKIP() << "resident memory is not measured under sanitizers";
  constexpr std::size_t kBlockBytes = 64 << 10;  // too small for a mapping of its own
  constexpr std::uint64_t kFreedBytes = 64 << 20;
  std::vector<std::string> blocks(2 * kFreedBytes / kBlockBytes, std::string(kBlockBytes, 'x'));
  // Free every second block, so that the heap cannot shrink.
  for (std::size_t i = 0; i < blocks.size(); i += 2) std::string().swap(blocks[i]);
  const std::uint64_t limit = resident_memory_bytes();
  const SteppingClock clock;
  MemoryGauge gauge(limit, clock);
  const TimePoint now = clock.now();
  ASSERT_TRUE(gauge.poll(now));
  EXPECT_LT(gauge.resident_bytes(), limit - kFreedBytes / 2);

  // The process is still smaller than it was before the pages were returned.
  for (std::size_t i = 0; i < blocks.size() / 2; i += 2) blocks[i].assign(kBlockBytes, 'x');
  EXPECT_TRUE(gauge.poll(now + std::chrono::milliseconds(1)));
}

}  // namespace
}  // namespace segue
