#include "node/queue/lane_messages.h"

#include <gtest/gtest.h>

#include "tests/fakes/fake_disk_data_center.h"
#include "tests/node/host/batches.h"

namespace segue::node {
namespace {

// A ready count that is too low would keep the remaining messages from expiring.
TEST(QueueRecovery, MissingDeadLettersAndBackoffsDoNotLowerTheReadyCount) {
  const storage::FakeDiskDataCenter disk;
  QueueTotals totals;
  LaneMessages messages(QueueId{1}, ShardId{0}, totals);
  // Messages 1 to 10 were in a file that is gone, and the log has messages 11 to 16.
  messages.window().restore_end(Sequence{11});
  messages.apply_enqueue(Sequence{11}, make_batch(6, 10), {}, 0);
  messages.schedule_retry({1, 4}, 1000);
  messages.apply_dead({{5, 12}, 1, v1::DEAD_REASON_EXPIRED, 0});
  messages.schedule_retry({16, 16}, 1000);
  messages.finish_replay(disk, 0);
  EXPECT_EQ(messages.ready(), 3u);
}

TEST(QueueRecovery, DeadLettersKeepTheirTransientIdUntilTheLastIsForwarded) {
  storage::FakeDiskDataCenter disk;
  QueueTotals totals;
  LaneMessages saved(QueueId{1}, ShardId{0}, totals);
  saved.apply_enqueue_dead(Sequence{1}, make_batch(2, 10), {}, 0, 1);
  saved.set_dead_transient_id(7);
  v1::QueueState state;
  ASSERT_TRUE(saved.save(state));
  LaneMessages restored(QueueId{1}, ShardId{0}, totals);
  restored.restore(state);
  EXPECT_EQ(restored.dead().transient_id(), 7u);
  saved.apply_settle({1, 1}, disk);
  EXPECT_EQ(saved.dead().transient_id(), 7u);
  saved.apply_settle({2, 2}, disk);
  EXPECT_EQ(saved.dead().transient_id(), 0u);
}

TEST(QueueRecovery, ATransientQueueThatBecomesDurableFlagsItsEarlierDeliveries) {
  QueueTotals totals;
  LaneMessages messages(QueueId{1}, ShardId{0}, totals);
  messages.set_durability(QueueDurability::kTransient);
  messages.apply_enqueue(Sequence{1}, make_batch(2, 10), {}, 0);
  messages.set_durability(QueueDurability::kSync);
  v1::QueueState state;
  ASSERT_TRUE(messages.save(state));
  EXPECT_EQ(state.delivery_mark(), 2u);
}

}  // namespace
}  // namespace segue::node
