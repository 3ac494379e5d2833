#include "common/base/sharding.h"

#include <gtest/gtest.h>

#include <map>
#include <string>

#include "common/base/checksum.h"

namespace segue {
namespace {

using namespace std::string_literals;

struct PinnedShard {
  std::string vhost;
  std::string name;
  std::uint16_t of_32;
  std::uint16_t of_4096;
};

// A different hash would assign existing queues to shards that do not hold their data. If this test
// fails, fix the code, not the test.
TEST(Sharding, HashOfKnownNamesNeverChanges) {
  const std::vector<PinnedShard> pinned = {
      {"/", "orders", 15, 1839},
      {"/", "", 9, 1289},
      {"", "orders", 2, 1314},
      {"/", "amq.gen-1", 24, 2904},
      {"tenant", "orders", 2, 1506},
      {"/", "z\xC3\xBCrich \xF0\x9F\x90\xB0", 18, 2162},
      {"/", "a\0b"s, 27, 1467},
      {"/", "../../etc/passwd", 23, 311},
      {"/", std::string(255, 'q'), 24, 2136},
  };
  for (const PinnedShard& queue : pinned) {
    EXPECT_EQ(shard_of(queue.vhost, queue.name, 32).value, queue.of_32) << queue.name;
    EXPECT_EQ(shard_of(queue.vhost, queue.name, 4096).value, queue.of_4096) << queue.name;
  }
}

// Checks the xxHash reference value, to show that the values above come from standard XXH3-64.
TEST(Sharding, HashIsXxh3) {
  EXPECT_EQ(xxh3_64(""), 0x2D06800538D394C2u);
}

TEST(Sharding, HashSeparatesVhostFromName) {
  EXPECT_NE(shard_of("a", "bc", 4096), shard_of("ab", "c", 4096));
}

TEST(Sharding, SpreadsQueuesEvenly) {
  std::map<ShardId, int> queues;
  constexpr int kQueues = 32'000;
  for (int i = 0; i < kQueues; ++i) ++queues[shard_of("/", "queue-" + std::to_string(i), 32)];
  EXPECT_EQ(queues.size(), 32u);
  for (const auto& [shard, count] : queues) {
    EXPECT_GT(count, 850) << shard.value;
    EXPECT_LT(count, 1150) << shard.value;
  }
}

TEST(Sharding, SingleShardHoldsAllQueues) {
  EXPECT_EQ(shard_of("/", "orders", 1), ShardId(0));
}

}  // namespace
}  // namespace segue
