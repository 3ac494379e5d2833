#include "common/process/cgroup.h"

#include <gtest/gtest.h>

#include <filesystem>

#include "tests/fakes/process.h"

namespace segue {
namespace {

class Cgroup : public ::testing::Test {
 protected:
  void put(const std::filesystem::path& file, const std::string& text) {
    std::filesystem::create_directories(root_.path() / file.parent_path());
    root_.write(file.string(), text);
  }
  std::uint64_t limit() const { return cgroup_memory_limit(root_.path()).value_or(0); }

  TempDir root_;
};

TEST_F(Cgroup, Version2UsesTheLowestLimitOfAllAncestors) {
  EXPECT_EQ(limit(), 0u);
  put("proc/self/cgroup", "0::/pod/node\n");
  put("sys/fs/cgroup/pod/node/memory.max", "max\n");
  EXPECT_EQ(limit(), 0u);
  put("sys/fs/cgroup/pod/memory.max", "2000\n");
  put("sys/fs/cgroup/memory.max", "3000\n");
  EXPECT_EQ(limit(), 2000u);
}

TEST_F(Cgroup, Version1WorksWithThePathOfTheHost) {
  put("proc/self/cgroup", "5:cpu:/other\n4:memory:/docker/abc\n0::/\n");
  put("sys/fs/cgroup/memory/memory.limit_in_bytes", "9223372036854771712\n");
  EXPECT_EQ(limit(), 0u);
  put("sys/fs/cgroup/memory/memory.limit_in_bytes", "4096\n");
  EXPECT_EQ(limit(), 4096u);
}

TEST_F(Cgroup, Version2UsesTheLowestCpuQuotaOfAllAncestors) {
  put("proc/self/cgroup", "0::/pod/node\n");
  put("sys/fs/cgroup/pod/node/cpu.max", "max 100000\n");
  EXPECT_EQ(cgroup_cpu_limit(root_.path()), std::nullopt);
  put("sys/fs/cgroup/pod/cpu.max", "250000 100000\n");
  put("sys/fs/cgroup/cpu.max", "200000 50000\n");
  EXPECT_EQ(cgroup_cpu_limit(root_.path()), 2.5);
}

TEST_F(Cgroup, Version1FindsTheCpuQuotaAmongSeveralControllers) {
  put("proc/self/cgroup", "5:cpuset:/other\n4:cpu,cpuacct:/docker/abc\n");
  put("sys/fs/cgroup/cpu/cpu.cfs_period_us", "100000\n");
  put("sys/fs/cgroup/cpu/cpu.cfs_quota_us", "-1\n");
  EXPECT_EQ(cgroup_cpu_limit(root_.path()), std::nullopt);
  put("sys/fs/cgroup/cpu/cpu.cfs_quota_us", "300000\n");
  EXPECT_EQ(cgroup_cpu_limit(root_.path()), 3.0);
}

}  // namespace
}  // namespace segue
