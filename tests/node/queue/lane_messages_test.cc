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

}  // namespace
}  // namespace segue::node
