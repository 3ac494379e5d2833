#include "node/shards/retention/dedupe_memory.h"

#include <gtest/gtest.h>

#include <memory>
#include <string>

#include "node/queues/dedupe/dedupe_window.h"
#include "tests/fakes/capture_logger.h"

namespace segue::node {
namespace {

class DedupeMemoryTest : public ::testing::Test, public PolicySource {
 protected:
  void add_shard(ShardId) override {}
  void remove_shard(ShardId) override {}
  bool has_stale_queues() const override { return false; }
  void catch_up(QueueId) override {}
  void describe(QueueId, v1::QueueDescription&) const override {}
  std::string_view vhost_of(QueueId queue) const override {
    if (!knows_catalog) return {};
    return queue.value < kFirstOfShop ? "batch" : "shop";
  }

  DedupeWindow& window(std::uint64_t queue_id, int ids) {
    Queue& queue = *queues.find_or_add(QueueId{queue_id}, ShardId{0}).as_queue();
    queue.dedupe = std::make_unique<DedupeWindow>(memory);
    queues.dedupes().add(queue);
    queue.dedupe->set_limits({1'000'000, 1'000'000}, 0);
    for (int i = 0; i < ids; ++i) queue.dedupe->add(id(i), i);
    return *queue.dedupe;
  }
  static DedupeId id(int number) { return DedupeId::of(std::to_string(number)); }
  void tick(std::int64_t wall_ms) {
    all.on_tick(TimePoint{} + std::chrono::seconds(1), wall_ms, this);
  }

  static constexpr std::uint64_t kFirstOfShop = 100;
  bool knows_catalog = true;
  MemoryBudget memory{2 << 20};
  const int fits = static_cast<int>(memory.shares().id_bytes() / DedupeWindow::kEntryBytes);
  QueueTable queues;
  CaptureLogger log;
  DedupeMemory all{queues, memory, log.logger()};
};

TEST_F(DedupeMemoryTest, EvictsNothingWithinLimit) {
  DedupeWindow& one = window(1, fits / 2);
  DedupeWindow& two = window(2, fits / 2);
  tick(fits);
  EXPECT_EQ(one.entries() + two.entries(), static_cast<std::size_t>(fits / 2 * 2));
  EXPECT_TRUE(log.lines().empty());
}

TEST_F(DedupeMemoryTest, EvictsOldestIdsOfLargestWindows) {
  DedupeWindow& small = window(1, fits / 10);
  DedupeWindow& large = window(2, fits);
  DedupeWindow& larger = window(3, fits + fits / 2);
  tick(fits);
  EXPECT_EQ(small.entries(), static_cast<std::size_t>(fits / 10));
  EXPECT_LE(small.bytes() + large.bytes() + larger.bytes(), memory.shares().id_bytes());
  EXPECT_GT(small.bytes() + large.bytes() + larger.bytes(), memory.shares().id_bytes() * 9 / 10);
  EXPECT_NEAR(static_cast<double>(large.entries()), static_cast<double>(larger.entries()), 2);
  EXPECT_FALSE(large.contains(id(0), fits));
  EXPECT_TRUE(large.contains(id(fits - 1), fits));
  EXPECT_TRUE(log.contains("deduplication_windows_full"));
  const std::size_t logged = log.lines().size();
  larger.add(id(-1), fits);
  larger.add(id(-2), fits);
  tick(fits);
  EXPECT_EQ(log.lines().size(), logged) << "the warning is logged at most once a minute";
}

TEST_F(DedupeMemoryTest, AVirtualHostBelowItsShareKeepsTheLargestWindow) {
  for (std::uint64_t queue = 1; queue <= 10; ++queue) window(queue, fits / 10);
  const DedupeWindow& shop = window(kFirstOfShop, fits * 2 / 5);
  knows_catalog = false;
  tick(fits);
  EXPECT_TRUE(log.lines().empty()) << "the virtual hosts are not known yet";
  knows_catalog = true;
  tick(fits);
  EXPECT_EQ(shop.entries(), static_cast<std::size_t>(fits * 2 / 5));
  EXPECT_LE(memory.used(), memory.shares().id_bytes());
  EXPECT_TRUE(log.contains("vhost=batch"));
  EXPECT_FALSE(log.contains("vhost=shop"));
}

TEST_F(DedupeMemoryTest, WindowsOfUnknownVirtualHostsAreBoundedToo) {
  knows_catalog = false;
  window(1, 5 * fits);
  tick(fits);
  EXPECT_LE(memory.used(), 2 * memory.shares().id_bytes());
}

TEST_F(DedupeMemoryTest, EvictsExpiredIdsFirst) {
  DedupeWindow& one = window(1, fits);
  window(2, 10);
  tick(1'000'000 + fits / 2);
  EXPECT_LE(one.entries(), static_cast<std::size_t>(fits / 2));
  EXPECT_TRUE(one.contains(id(fits - 1), 1'000'000 + fits / 2));
}

}  // namespace
}  // namespace segue::node
