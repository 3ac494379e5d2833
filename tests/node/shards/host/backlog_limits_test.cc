#include "node/shards/host/backlog_limits.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <cstdint>
#include <map>

#include "common/base/random.h"
#include "tests/fakes/environment.h"

namespace segue::node {
namespace {

/// A disk whose publishers obey the limits, as routers do.
class LimitedDisk {
 public:
  explicit LimitedDisk(std::uint64_t space) { use.room = space; }

  /// Adds up to `bytes` to the queue. Returns false if it takes nothing.
  bool publish(std::uint64_t queue, std::uint64_t bytes) {
    if (is_stopped(queue) || use.room == 0) return false;
    force(queue, bytes);
    return true;
  }
  /// Adds bytes that no limit applies to, such as dead letters.
  void force(std::uint64_t queue, std::uint64_t bytes) {
    bytes = std::min(bytes, use.room);
    use.room -= bytes;
    use.queues[QueueId(queue)] += bytes;
    measure();
  }
  void consume(std::uint64_t queue, std::uint64_t bytes) {
    bytes = std::min(bytes, size(queue));
    use.room += bytes;
    use.queues[QueueId(queue)] -= bytes;
    measure();
  }
  void fill(std::uint64_t queue, std::uint64_t step) {
    while (publish(queue, step)) {
    }
  }
  void measure() { limits = limit_backlogs(use, limits); }
  std::uint64_t size(std::uint64_t queue) { return use.queues[QueueId(queue)]; }
  bool is_stopped(std::uint64_t queue) const {
    const auto found = limits.find(QueueId(queue));
    return found != limits.end() && found->second.is_stopped();
  }

  DiskUse use;
  BacklogLimits limits;
};

constexpr std::uint64_t kLimitedSpace = 1 << 30;
constexpr std::uint64_t kLimitedStep = kLimitedSpace / 1000;

TEST(BacklogLimits, OneQueueGetsNineTenthsOfAnyDiskAndLeavesTheRest) {
  for (std::uint64_t space = 1 << 20; space < 1ull << 50; space *= 7) {
    SCOPED_TRACE(space);
    LimitedDisk disk(space);
    disk.fill(1, space / 1000);
    EXPECT_GE(disk.size(1), space / 10 * 9);
    EXPECT_GE(disk.use.room, space / 12);
  }
}

TEST(BacklogLimits, TheNineTenthsIncludeTheFreeDiskLimitUnlessTheDiskIsTiny) {
  constexpr std::uint64_t kLimit = 256 << 20;
  for (const std::uint64_t multiple : {4u, 12u, 20u, 400u}) {
    SCOPED_TRACE(multiple);
    LimitedDisk disk(multiple * kLimit);
    disk.use.free_disk_limit = kLimit;
    disk.fill(1, kLimit / 100);
    EXPECT_GE(disk.size(1), (multiple + (multiple >= 12 ? 1 : 0)) * kLimit / 10 * 9);
    EXPECT_GE(disk.use.room, kLimit / 5);
  }
}

TEST(BacklogLimits, BacklogsThatGrowTogetherLeaveRoomToo) {
  for (const std::uint64_t backlogs : {2u, 5u, 40u}) {
    SCOPED_TRACE(backlogs);
    LimitedDisk disk(kLimitedSpace);
    for (bool grows = true; grows;) {
      grows = false;
      for (std::uint64_t id = 1; id <= backlogs; ++id) grows |= disk.publish(id, kLimitedStep / 10);
    }
    EXPECT_GE(disk.use.room, kLimitedSpace / 16);
    EXPECT_LE(disk.use.room, kLimitedSpace / 10);
  }
}

TEST(BacklogLimits, ALargeQueueThatOnlyFluctuatesContinuesWhileAGrowingOneStops) {
  LimitedDisk disk(kLimitedSpace);
  disk.force(1, kLimitedSpace / 10 * 8);
  do {
    disk.consume(1, kLimitedStep);
    ASSERT_TRUE(disk.publish(1, kLimitedStep));
  } while (disk.publish(2, kLimitedStep));
  EXPECT_FALSE(disk.is_stopped(1));
  EXPECT_GT(disk.use.room, kLimitedSpace / 50);
  const std::uint64_t room = disk.use.room;
  disk.fill(1, kLimitedStep / 10);
  EXPECT_GT(disk.use.room, room - kLimitedSpace / 80);  // its half of the slack
}

TEST(BacklogLimits, AStoppedQueueContinuesOnceItShrinksOrTheDiskGrows) {
  LimitedDisk full(kLimitedSpace);
  full.fill(1, kLimitedStep);

  LimitedDisk disk = full;
  disk.consume(1, kLimitedStep);
  EXPECT_TRUE(disk.is_stopped(1));
  for (int i = 0; i < 40; ++i) disk.consume(1, kLimitedStep);
  EXPECT_FALSE(disk.is_stopped(1));

  disk = full;
  disk.use.room += kLimitedSpace / 20;  // the write-ahead log has shrunk
  disk.measure();
  EXPECT_TRUE(disk.is_stopped(1));
  disk.use.room += kLimitedSpace / 2;
  disk.measure();
  EXPECT_FALSE(disk.is_stopped(1));

  disk = full;
  disk.use.queues.clear();
  disk.measure();
  EXPECT_TRUE(disk.limits.empty());
}

TEST(BacklogLimits, AQueueOfConstantSizeIsNotStoppedByABriefShortage) {
  LimitedDisk disk(kLimitedSpace);
  disk.force(1, kLimitedSpace / 10 * 8);
  for (; disk.use.room > 2 * kLimitedStep; disk.use.room -= kLimitedStep / 10) {
    ASSERT_TRUE(disk.publish(1, 2 * kLimitedStep));
    ASSERT_FALSE(disk.is_stopped(1));
    disk.consume(1, 2 * kLimitedStep);
  }
}

TEST(BacklogLimits, AStoppedQueueCanBeMovedToAnotherOnItsDisk) {
  LimitedDisk disk(kLimitedSpace);
  disk.fill(1, kLimitedStep);
  while (disk.size(1) > 0) {
    ASSERT_TRUE(disk.publish(2, std::min(disk.size(1), 10 * kLimitedStep)));
    ASSERT_FALSE(disk.is_stopped(2));
    disk.consume(1, 10 * kLimitedStep);
  }
}

TEST(BacklogLimits, AnotherQueuesFluctuationsDoNotAddUp) {
  LimitedDisk disk(kLimitedSpace);
  for (int round = 0; round < 100; ++round) {
    disk.fill(1, kLimitedStep);
    disk.force(2, 30 * kLimitedStep);
    disk.fill(1, kLimitedStep);
    disk.consume(2, 30 * kLimitedStep);
  }
  EXPECT_GT(disk.use.room, kLimitedSpace / 16);
}

TEST(BacklogLimits, QueuesAreNotBlamedForADiskThatOtherFilesFill) {
  LimitedDisk disk(4 * kLimitedStep);
  disk.use.free_disk_limit = kLimitedSpace;
  disk.fill(1, kLimitedStep / 10);
  EXPECT_EQ(disk.use.room, 0u);
  EXPECT_TRUE(disk.limits.empty());
}

TEST(BacklogLimits, OnlyLargeGrowingQueuesStopAndEachCanBeDrained) {
  for (std::uint64_t seed = 0; seed < 100 * effort(); ++seed) {
    SCOPED_TRACE(seed);
    SeededRandom random(seed);
    const std::uint64_t space = std::uint64_t{1} << (22 + random.below(22));
    LimitedDisk disk(space);
    std::map<std::uint64_t, std::uint64_t> steps;  // by queue
    for (std::uint64_t id = 1 + random.below(8); id > 0; --id)
      steps[id] = space / 200 >> random.below(8);
    bool has_stopped = false;
    for (int round = 0; round < 3000; ++round) {
      const std::uint64_t id = 1 + random.below(steps.size());
      const std::uint64_t bytes = 1 + random.below(steps[id]);
      const BacklogLimits before = disk.limits;
      const std::uint64_t action = random.below(20);
      if (action == 0 && has_stopped) {
        disk.force(id, bytes);
      } else if (action < 5) {
        disk.consume(id, bytes);
      } else {
        disk.publish(id, bytes);
      }
      ASSERT_LE(disk.limits.size(), kMaxBacklogs);
      for (const auto& [queue, limit] : disk.limits) {
        ASSERT_GT(limit.bytes, space / kMaxBacklogs);
        if (!limit.is_stopped() || before.at(queue).is_stopped()) continue;
        ASSERT_GT(limit.bytes, before.at(queue).bytes) << "it stopped without growing";
        ASSERT_LE(disk.use.room, space / 10) << "it stopped too early";
        ASSERT_TRUE(has_stopped || disk.use.room >= space / 20) << "the first stop came too late";
        has_stopped = true;
      }
    }
    for (const auto& [id, step] : steps) {
      disk.consume(id, disk.size(id) / 2);
      ASSERT_FALSE(disk.is_stopped(id));
    }
  }
}

}  // namespace
}  // namespace segue::node
