#include "common/process/resident_memory.h"

#include <gtest/gtest.h>
#include <sys/mman.h>
#include <sys/resource.h>

#include <cstddef>
#include <cstdint>

#include "tests/fakes/sanitized.h"

namespace segue {
namespace {

TEST(ResidentMemory, FollowsGrowthWithoutFreeDescriptors) {
  if (kSanitized) GTEST_SKIP() << "resident memory is not measured under sanitizers";
  constexpr std::size_t kMappedBytes = 32 << 20;
  const std::uint64_t before = resident_memory_bytes();
  void* const pages = ::mmap(nullptr, kMappedBytes, PROT_READ | PROT_WRITE,
                             MAP_PRIVATE | MAP_ANONYMOUS | MAP_POPULATE, -1, 0);
  ASSERT_NE(pages, MAP_FAILED);
  rlimit original{};
  ASSERT_EQ(::getrlimit(RLIMIT_NOFILE, &original), 0);
  const rlimit exhausted{0, original.rlim_max};
  ASSERT_EQ(::setrlimit(RLIMIT_NOFILE, &exhausted), 0);
  const std::uint64_t after = resident_memory_bytes();
  ::setrlimit(RLIMIT_NOFILE, &original);
  ::munmap(pages, kMappedBytes);
  EXPECT_GT(after, before + kMappedBytes / 2);
  EXPECT_LT(after, before + kMappedBytes * 2);
}

}  // namespace
}  // namespace segue
