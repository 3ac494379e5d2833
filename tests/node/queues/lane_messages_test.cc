#include "node/queues/lane_messages.h"

#include <gtest/gtest.h>

#include "tests/fakes/fake_disk_data_center.h"
#include "tests/node/shards/host/batches.h"

namespace segue::node {
namespace {

/// Ends the lane's recovery with a budget of one range per step, and returns the number of steps.
int steps_to_prepare(LaneMessages& messages, const storage::MessageStore& disk,
                     const v1::LaneHandover* saved, std::int64_t now_ms) {
  LaneMessages::Preparation progress;
  int steps = 1;
  for (std::size_t budget = 1;
       messages.prepare_to_serve(disk, saved, now_ms, progress, budget) == Step::kRetryLater;
       budget = 1) {
    ++steps;
  }
  messages.finish_replay(disk);
  return steps;
}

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
  EXPECT_EQ(steps_to_prepare(messages, disk, nullptr, 0), 3);
  EXPECT_EQ(messages.ready(), 3u);
}

TEST(QueueRecovery, BackoffsAreEndedAndCountedInSteps) {
  const storage::FakeDiskDataCenter disk;
  QueueTotals totals;
  LaneMessages messages(QueueId{1}, ShardId{0}, totals);
  messages.apply_enqueue(Sequence{1}, make_batch(100, 10), {}, 0);
  // The backoffs of messages 61 to 90 have elapsed at the time 30.
  for (std::uint64_t sequence = 1; sequence <= 90; ++sequence)
    messages.schedule_retry({sequence, sequence}, 91 - static_cast<std::int64_t>(sequence));
  EXPECT_GE(steps_to_prepare(messages, disk, nullptr, 30), 90);
  EXPECT_EQ(messages.in_backoff(), 60u);
  EXPECT_EQ(messages.ready(), 40u);
  EXPECT_EQ(messages.ready_bytes(), 400u);
  EXPECT_EQ(messages.cursor(), Sequence{61});
}

TEST(QueueRecovery, AHandoverReplacesTheLoggedBackoffsInSteps) {
  const storage::FakeDiskDataCenter disk;
  QueueTotals totals;
  LaneMessages leader(QueueId{1}, ShardId{0}, totals);
  LaneMessages follower(QueueId{1}, ShardId{0}, totals);
  for (LaneMessages* lane : {&leader, &follower})
    lane->apply_enqueue(Sequence{1}, make_batch(20, 10), {}, 0);
  leader.schedule_retry({3, 4}, 500);
  leader.schedule_retry({12, 12}, 700);
  follower.schedule_retry({1, 8}, 500);
  follower.schedule_retry({15, 16}, 900);
  v1::LaneHandover saved;
  leader.hand_over(saved);
  EXPECT_GE(steps_to_prepare(follower, disk, &saved, 1000), 6);
  follower.resume(saved);
  EXPECT_EQ(follower.ready(), 17u);
  EXPECT_EQ(follower.ready_bytes(), 170u);
  v1::LaneHandover again;
  follower.hand_over(again);
  EXPECT_EQ(again.DebugString(), saved.DebugString());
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
  EXPECT_EQ(state.delivery_watermark(), 2u);
}

TEST(LaneRecount, ReportsEachCountThatDiffers) {
  using Phase = LaneMessages::Phase;
  storage::FakeDiskDataCenter disk;
  QueueTotals totals;
  LaneMessages messages(QueueId{1}, ShardId{0}, totals);
  const auto recount = [&](Phase phase) { return messages.check_counts(disk, phase).message(); };
  messages.set_durability(QueueDurability::kTransient);
  messages.track_ready_bytes(&disk);
  messages.apply_enqueue(Sequence{1}, make_batch(5, 10), {}, 0);
  messages.take(messages.next(2, 0).run);
  EXPECT_EQ(recount(Phase::kSettled), "");

  // An acknowledged message stays in the lane until its removal commits.
  messages.end_unacked(1);
  EXPECT_EQ(recount(Phase::kSettling), "");
  EXPECT_EQ(recount(Phase::kSettled), "lane 0 of queue 1; unacknowledged messages: 1, recounted 2");
  messages.apply_settle({1, 1}, disk);
  EXPECT_EQ(recount(Phase::kSettled), "");

  // Only a follower may settle a message without taking it first.
  messages.apply_settle({5, 5}, disk);
  EXPECT_EQ(recount(Phase::kFollowing), "");
  EXPECT_EQ(recount(Phase::kSettled),
            "lane 0 of queue 1; ready messages: 3, recounted 2; ready bytes: 30, recounted 20");
}

}  // namespace
}  // namespace segue::node
