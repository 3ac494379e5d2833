// Tests spilling, read-ahead and checkpoints under memory and disk pressure.
#include <algorithm>

#include "node/queues/dedupe/producer_dedupe.h"
#include "segue/v1/shard_state.pb.h"
#include "tests/node/shards/host/memory_data_center_fixture.h"

namespace segue::node {
namespace {

class Pressure : public MemoryDataCenterTest {
 protected:
  Pressure() {
    options.memory_limit = 8 << 20;
    options.checkpoint_wal_bytes = 1ull << 40;
    open();
    declare(1);
  }

  /// Publishes `count` 1 KiB messages numbered from `first`, in small batches. Returns true if all
  /// were confirmed.
  bool fill(std::size_t count, std::size_t first = 1, std::uint64_t queue = 1) {
    bool all = true;
    for (std::size_t done = 0; done < count; done += 64) {
      std::vector<std::string> bodies =
          numbered(std::min<std::size_t>(64, count - done), first + done);
      for (std::string& body : bodies) body.resize(1024, ' ');
      const auto batch = publish(bodies, {queue});
      run_iteration();
      run_iteration();
      all = all && confirm_of(batch) != nullptr && !confirm_of(batch)->has_error();
      output->confirms.clear();
      peak_ = std::max(peak_, center->state().memory_bytes());
      clock.advance(std::chrono::milliseconds(6));
    }
    return all;
  }

  /// Consumes all messages and returns their numbers in delivery order.
  std::vector<std::uint64_t> drain(std::uint64_t queue = 1, std::uint32_t prefetch = 500) {
    take(1);  // consumer id 1 is reused, so discard its leftover deliveries
    subscribe(1, queue, {.prefetch = prefetch});
    std::vector<std::uint64_t> numbers;
    for (int idle = 0; idle < 50; ++idle) {
      run_iteration();
      clock.advance(std::chrono::milliseconds(6));
      for (const SeenMessage& message : take(1)) {
        numbers.push_back(std::stoull(message.body.substr(1)));
        settle(1, message.number, message.number);
        idle = 0;
      }
      peak_ = std::max(peak_, center->state().memory_bytes());
    }
    return numbers;
  }

  static std::vector<std::uint64_t> up_to(std::uint64_t count) {
    std::vector<std::uint64_t> numbers;
    for (std::uint64_t i = 1; i <= count; ++i) numbers.push_back(i);
    return numbers;
  }

  std::uint64_t peak_ = 0;
};

TEST_F(Pressure, BacklogLargerThanMemoryIsDeliveredInOrder) {
  constexpr std::uint64_t kCount = 64'000;  // 1 KiB each, about 8 times the memory limit
  EXPECT_TRUE(fill(kCount));
  EXPECT_LT(peak_, options.memory_limit * 7 / 10);
  EXPECT_EQ(status(1).ready(), kCount);
  EXPECT_GT(status(1).bytes(), kCount * 1024 - 1);
  EXPECT_EQ(drain(), up_to(kCount));
  EXPECT_LT(peak_, options.memory_limit * 7 / 10);
  EXPECT_EQ(status(1).ready() + status(1).unacked(), 0u);
  EXPECT_EQ(status(1).bytes(), 0u);
  for (int i = 0; i < 5; ++i) tick();
  EXPECT_EQ(status(1).memory_bytes(), 0u);
}

TEST_F(Pressure, DrainingReadsAheadInLargeChunks) {
  fill(32'000);
  const std::uint64_t before = disk.loads();
  drain();
  EXPECT_LT(disk.loads() - before, 400u);  // each read is at least 64 KiB
}

TEST_F(Pressure, UnackedMessagesAreEvictedAndReloadedOnRequeue) {
  fill(8'000);
  subscribe(1, 1);
  for (int i = 0; i < 300; ++i) {
    run_iteration();
    clock.advance(std::chrono::milliseconds(6));
  }
  EXPECT_EQ(take(1).size(), 8'000u);
  fill(8'000, 8'001);
  EXPECT_LT(center->state().memory_bytes(), options.memory_limit / 2);
  unsubscribe(1, true);
  run_iteration();
  EXPECT_EQ(status(1).ready(), 16'000u);
  EXPECT_EQ(drain(), up_to(16'000));
}

TEST_F(Pressure, StalledConsumersDoNotKeepPartlyDeliveredBatchesInMemory) {
  std::vector<std::string> bodies = numbered(256, 1);
  for (std::string& body : bodies) body.resize(1024, ' ');
  for (std::uint64_t queue = 2; queue <= 41; ++queue) {
    declare(queue);
    subscribe(queue, queue, {.prefetch = 1});
    const auto batch = publish(bodies, {queue});
    for (int i = 0; i < 4; ++i) tick();
    ASSERT_FALSE(confirm_of(batch)->has_error()) << "queue " << queue;
  }
  for (std::uint64_t queue = 2; queue <= 41; ++queue) {
    ASSERT_EQ(take(queue).size(), 1u);
    settle(queue, 1, 1);
    for (int i = 0; i < 4; ++i) tick();
    EXPECT_EQ(take(queue).at(0).body, bodies[1]) << "queue " << queue;
  }
}

TEST_F(Pressure, ReloadsFragmentedUnackedMessages) {
  fill(4'000);
  subscribe(1, 1);
  for (int i = 0; i < 100; ++i) run_iteration();
  take(1);
  for (std::uint64_t number = 2; number <= 4'000; number += 2) settle(1, number, number);
  run_iteration();
  fill(8'000, 4'001);  // evicts the unacknowledged messages from memory
  unsubscribe(1, true);
  std::vector<std::uint64_t> expected;
  for (std::uint64_t i = 1; i <= 4'000; i += 2) expected.push_back(i);
  for (std::uint64_t i = 4'001; i <= 12'000; ++i) expected.push_back(i);
  EXPECT_EQ(drain(), expected);
}

TEST_F(Pressure, BlocksPublishesWhileSpillingIsStalled) {
  disk.finish_on_poll = false;
  EXPECT_FALSE(fill(12'000));
  EXPECT_LT(peak_, options.memory_limit * 8 / 10);
  const auto refused = publish({"x"}, {1});
  ASSERT_NE(confirm_of(refused), nullptr);
  EXPECT_EQ(confirm_of(refused)->error().code(), static_cast<std::uint32_t>(Code::kShardBlocked));
  EXPECT_NE(center->state().blocked_reason().find("memory"), std::string::npos);
  EXPECT_EQ(center->state().blocked_by(), v1::ALARM_MEMORY);
  const std::uint64_t had = status(1).ready();
  disk.finish_on_poll = true;
  for (int i = 0; i < 20; ++i) tick();
  EXPECT_EQ(center->state().blocked_reason(), "");
  EXPECT_EQ(drain(), up_to(had));
}

TEST_F(Pressure, FastSpillUnblocksPublishersWithoutWaitingForTick) {
  publish(std::vector<std::string>(3000, std::string(1024, 'x')), {1});
  publish({"refused"}, {1});
  run_until_idle();
  // The node first tried to free memory before the batch was committed. It needs two more attempts:
  // one writes the batch to disk, and the next evicts it from memory. Each must be scheduled by a
  // timer, because the test never calls tick().
  for (int pass = 0; pass < 2; ++pass) {
    ASSERT_TRUE(center->blocked());
    const std::optional<Duration> wait = center->next_timer_in();
    ASSERT_TRUE(wait.has_value());
    EXPECT_LT(*wait, std::chrono::milliseconds(10));
    clock.advance(*wait);
    run_until_idle();
  }
  EXPECT_FALSE(center->blocked());
  EXPECT_FALSE(center->next_timer_in().has_value());
}

TEST_F(Pressure, FullDiskBlocksPublishesButNotConsumersAndRecovers) {
  fill(100);
  disk.wal_full = true;
  const auto refused = publish({"x"}, {1});
  ASSERT_NE(confirm_of(refused), nullptr);
  EXPECT_EQ(confirm_of(refused)->error().code(), static_cast<std::uint32_t>(Code::kShardBlocked));
  EXPECT_NE(center->state().blocked_reason().find("disk"), std::string::npos);
  EXPECT_EQ(center->state().blocked_by(), v1::ALARM_DISK);
  subscribe(1, 1);
  run_until_idle();
  EXPECT_EQ(take(1).size(), 100u);
  settle(1, 1, 100, v1::OUTCOME_ACK, 5);
  run_until_idle();
  ASSERT_NE(settle_ok(5), nullptr);
  disk.wal_full = false;
  tick(std::chrono::seconds(2));
  EXPECT_EQ(center->state().blocked_reason(), "");
  const auto taken = publish({"x"}, {1});
  run_iteration();
  EXPECT_FALSE(confirm_of(taken)->has_error());
  run_until_idle();
  EXPECT_EQ(take(1).size(), 1u);
  open();
  EXPECT_EQ(status(1).ready(), 1u);
}

TEST_F(Pressure, FreeDiskLimitHasHysteresis) {
  options.free_disk_limit = 1000;
  open();
  disk.free_bytes = 999;
  tick();
  EXPECT_NE(center->state().blocked_reason().find("free_disk_limit"), std::string::npos);
  disk.free_bytes = 1001;
  tick();
  EXPECT_NE(center->state().blocked_reason(), "");
  disk.free_bytes = 1200;
  tick();
  EXPECT_EQ(center->state().blocked_reason(), "");
}

TEST_F(Pressure, ConsumingWorksWhenDiskAndMemoryAreFull) {
  declare(2);
  fill(12'000);
  disk.store_result = Status(Code::kNoSpace, "no space left");
  publish({std::string(3 << 20, 'x')}, {2});
  run_until_idle();
  EXPECT_GT(center->state().memory_bytes(), options.memory_limit / 2 * 7 / 10);
  EXPECT_EQ(drain(), up_to(12'000));
}

TEST_F(Pressure, AFailedStoreIsRepeatedInOrder) {
  disk.store_result = Status(Code::kNoSpace, "no space left");
  fill(5'000);
  EXPECT_NE(center->state().blocked_reason().find("disk"), std::string::npos);
  EXPECT_EQ(center->state().blocked_by(), v1::ALARM_DISK);
  EXPECT_TRUE(disk.stored_sequences(QueueId{1}).empty());
  disk.store_result = {};
  for (int i = 0; i < 30; ++i) tick(std::chrono::milliseconds(200));
  EXPECT_EQ(center->state().blocked_reason(), "");
  const std::uint64_t had = status(1).ready();
  EXPECT_EQ(drain(), up_to(had));
}

TEST_F(Pressure, AFailedLoadIsRepeated) {
  fill(16'000);
  disk.load_result = Status(Code::kIoError, "cannot read");
  subscribe(1, 1, {.prefetch = 100});
  for (int i = 0; i < 10; ++i) run_iteration();
  disk.load_result = {};
  for (int i = 0; i < 5; ++i) tick();
  unsubscribe(1, true);
  EXPECT_EQ(drain(), up_to(16'000));
}

TEST_F(Pressure, FailingLoadBacksOff) {
  fill(16'000);
  disk.load_result = Status(Code::kIoError, "cannot read");
  subscribe(1, 1, {.prefetch = 16'000});
  for (int i = 0; i < 200; ++i) tick();
  const auto failures =
      std::count_if(logger.lines().begin(), logger.lines().end(), [](const std::string& line) {
        return line.find("event=queue_read_failed") != std::string::npos;
      });
  EXPECT_GT(failures, 5);
  EXPECT_LT(failures, 12);
  disk.load_result = {};
  for (int i = 0; i < 70; ++i) tick();
  unsubscribe(1, true);
  EXPECT_EQ(drain(), up_to(16'000));
}

TEST_F(Pressure, SkipsCorruptMessages) {
  fill(16'000);
  const auto stored = disk.stored_sequences(QueueId{1});
  const Sequence bad = stored[stored.size() / 2];
  disk.corrupt.insert({QueueId{1}, bad});
  const auto numbers = drain();
  EXPECT_EQ(numbers.size(), 15'999u);
  EXPECT_TRUE(std::find(numbers.begin(), numbers.end(), bad.value) == numbers.end());
  EXPECT_EQ(status(1).ready(), 0u);
  EXPECT_EQ(status(1).ready_bytes(), 0u);
  EXPECT_TRUE(logger.contains("event=messages_lost queue=q1 queue_id=1 messages=1"));
  // The corrupt message neither keeps its segment on disk nor reappears after a restart.
  unsubscribe(1, true);
  run_until_idle();
  EXPECT_TRUE(disk.stored_sequences(QueueId{1}).empty());
  open();
  EXPECT_EQ(status(1).ready(), 0u);
}

TEST_F(Pressure, CorruptMessageStaysOnDiskIfQuarantineFails) {
  fill(16'000);
  const auto stored = disk.stored_sequences(QueueId{1});
  const Sequence bad = stored[stored.size() / 2];
  disk.corrupt.insert({QueueId{1}, bad});
  disk.not_quarantined = disk.corrupt;
  EXPECT_EQ(drain().size(), 15'999u);
  EXPECT_EQ(status(1).ready(), 0u);
  unsubscribe(1, true);
  run_until_idle();
  EXPECT_EQ(disk.stored_sequences(QueueId{1}), std::vector<Sequence>{bad});
  open();
  EXPECT_EQ(status(1).ready(), 1u);
}

TEST_F(Pressure, CorruptRequeuedMessageIsRemoved) {
  fill(8'000);
  subscribe(1, 1);
  for (int i = 0; i < 300; ++i) {
    run_iteration();
    clock.advance(std::chrono::milliseconds(6));
  }
  EXPECT_EQ(take(1).size(), 8'000u);
  fill(8'000, 8'001);  // evicts the unacknowledged messages from memory
  const auto stored = disk.stored_sequences(QueueId{1});
  ASSERT_FALSE(stored.empty());
  disk.corrupt.insert({QueueId{1}, stored.front()});
  unsubscribe(1, true);
  run_iteration();
  EXPECT_EQ(drain().size(), 15'999u);
  EXPECT_EQ(status(1).ready(), 0u);
  unsubscribe(1, true);
  run_until_idle();
  EXPECT_TRUE(disk.stored_sequences(QueueId{1}).empty());
}

TEST_F(Pressure, PurgingALongQueueLoadsNothing) {
  fill(32'000);
  const std::uint64_t loads = disk.loads();
  EXPECT_EQ(purge(1).reply.purged(), 32'000u);
  EXPECT_EQ(disk.loads(), loads);
  EXPECT_EQ(disk.stored(QueueId{1}).messages, 0u);
  fill(10);
  EXPECT_EQ(drain().size(), 10u);
}

TEST_F(Pressure, ATransientQueueSpillsToo) {
  declare(2, false);
  fill(32'000, 1, 2);
  EXPECT_LT(center->state().memory_bytes(), options.memory_limit / 2);
  EXPECT_EQ(drain(2), up_to(32'000));
  fill(32'000, 1, 2);
  open();
  EXPECT_EQ(status(2).ready(), 0u);
  EXPECT_EQ(disk.stored(QueueId{2}).messages, 0u);
}

TEST_F(Pressure, ManyQueuesShareTheMemory) {
  for (std::uint64_t queue = 2; queue <= 200; ++queue) declare(queue);
  for (std::size_t round = 0; round < 5; ++round) {
    for (std::uint64_t queue = 1; queue <= 200; ++queue) {
      EXPECT_TRUE(fill(40, 1 + round * 40, queue));
    }
  }
  EXPECT_LT(peak_, options.memory_limit * 7 / 10);
  for (const std::uint64_t queue : {1u, 77u, 200u}) {
    EXPECT_EQ(drain(queue), up_to(200));
    unsubscribe(1, true);
    run_until_idle();
  }
}

TEST_F(Pressure, MetadataBlocksClientsButNotConsumersOrDeadLetters) {
  fill(4'000);
  center->on_memory_measured(1 << 30);
  for (int i = 0; i < 10; ++i) tick();
  EXPECT_LT(center->state().memory_bytes(), options.memory_limit / 16) << "messages make room";
  publish_as(kDeadLetterProducerPrefix, 1, {"m4001"}, 1);
  EXPECT_FALSE(fill(1));
  EXPECT_EQ(drain(), up_to(4'001));
  for (std::uint64_t consumer = 2; consumer < 200; ++consumer) subscribe(consumer, 1);
  EXPECT_EQ(output->events.back().second.cancelled().code(),
            static_cast<std::uint32_t>(Code::kResourceError));
  center->on_memory_measured(0);
  EXPECT_TRUE(fill(1));
}

TEST_F(Pressure, FanoutCountsTheReferenceOfEveryQueue) {
  for (std::uint64_t queue = 2; queue <= 200; ++queue) declare(queue);
  publish({"x"}, up_to(200));
  EXPECT_GT(center->state().memory_bytes(), 200u * 64);
}

TEST_F(Pressure, SpilledFanoutIsCheckpointedAlthoughTheLogIsSmall) {
  for (std::uint64_t queue = 2; queue <= 200; ++queue) declare(queue);
  for (int i = 0; disk.checkpointed(ShardId{kShard}) == LogIndex{0}; ++i) {
    ASSERT_LT(i, 400);
    ASSERT_LT(disk.stats().wal_bytes, options.checkpoint_after_bytes() / 2);
    publish({"x"}, up_to(200));
    run_until_idle();
    tick(std::chrono::milliseconds(10));
  }
}

// ---- Checkpoints

class Checkpoints : public MemoryDataCenterTest {
 protected:
  Checkpoints() {
    options.checkpoint_wal_bytes = 20'000;
    open();
    declare(1);
    declare(2, true, false, 7);
  }
};

TEST_F(Checkpoints, AGrownLogIsCheckpointedAndRecycled) {
  for (int i = 0; i < 60; ++i) publish({std::string(500, 'x')}, {1});
  run_iteration();
  EXPECT_GT(disk.stats().wal_bytes, 20'000u);
  for (int i = 0; i < 3; ++i) tick();
  EXPECT_EQ(disk.stats().wal_bytes, 0u);
  EXPECT_GT(disk.checkpointed(ShardId{kShard}), LogIndex{0});
  EXPECT_EQ(disk.checkpointed(ShardId{7}), LogIndex{0});  // shard 7 has nothing to checkpoint
  open();
  EXPECT_EQ(status(1).ready(), 60u);
}

TEST_F(Checkpoints, ABurstBetweenTwoTicksKeepsTheLogNearItsLimitOnASmallDisk) {
  disk.free_bytes = options.free_disk_limit + 200'000;
  tick();
  for (int i = 0; i < 500; ++i) {
    publish({std::string(1000, 'x')}, {1});
    run_iteration();
  }
  const std::string reason = center->state().blocked_reason();
  EXPECT_NE(reason.find("ahead of the last"), std::string::npos) << reason;
  EXPECT_LT(disk.stats().wal_bytes, 4 * options.checkpoint_after_bytes());
}

TEST_F(Checkpoints, AQuietShardIsCheckpointedWhenTheLogHasGrownThroughOthers) {
  publish({"a"}, {2}, 7);
  run_iteration();
  for (int i = 0; i < 60; ++i) publish({std::string(500, 'x')}, {1});
  run_iteration();
  for (int i = 0; i < 5; ++i) tick();
  EXPECT_GT(disk.checkpointed(ShardId{7}), LogIndex{0});
}

TEST_F(Checkpoints, AnOldChangeIsCheckpointedByItsAge) {
  publish({"a"}, {1});
  run_iteration();
  tick(std::chrono::seconds(1));
  EXPECT_EQ(disk.checkpointed(ShardId{kShard}), LogIndex{0});
  tick(std::chrono::minutes(6));
  tick();
  EXPECT_GT(disk.checkpointed(ShardId{kShard}), LogIndex{0});
}

TEST_F(Checkpoints, ChangesDuringCheckpointAreReplayed) {
  publish(numbered(10), {1});
  run_iteration();
  subscribe(1, 1);
  run_until_idle();
  disk.finish_on_poll = false;
  center->begin_shutdown([] {});
  run_iteration();
  settle(1, 1, 3);
  publish({"late"}, {1});
  run_iteration();
  run_iteration();
  disk.finish_on_poll = true;
  run_until_idle();
  EXPECT_GT(disk.checkpointed(ShardId{kShard}), LogIndex{0});
  EXPECT_FALSE(disk.log().empty());
  open();
  EXPECT_EQ(status(1).ready(), 8u);
  subscribe(1, 1);
  run_until_idle();
  const auto seen = take(1);
  ASSERT_EQ(seen.size(), 8u);
  EXPECT_EQ(seen[0].body, "m4");
  EXPECT_EQ(seen[7].body, "late");
  EXPECT_FALSE(seen[7].redelivered && !seen[6].redelivered);
}

TEST_F(Checkpoints, ShutdownCompletesOnFullDisk) {
  publish(numbered(10), {1});
  run_iteration();
  disk.checkpoint_result = Status(Code::kNoSpace, "no space left");
  bool done = false;
  center->begin_shutdown([&] { done = true; });
  run_until_idle();
  EXPECT_TRUE(done);
  open();
  EXPECT_EQ(status(1).ready(), 10u);
  disk.checkpoint_result = {};
  disk.store_result = Status(Code::kNoSpace, "no space left");
  done = false;
  center->begin_shutdown([&] { done = true; });
  run_until_idle();
  EXPECT_TRUE(done);
  disk.store_result = {};
  open();
  EXPECT_EQ(status(1).ready(), 10u);
}

TEST_F(Checkpoints, AFailedCheckpointIsTriedAgain) {
  disk.checkpoint_result = Status(Code::kNoSpace, "no space left");
  for (int i = 0; i < 60; ++i) publish({std::string(500, 'x')}, {1});
  run_iteration();
  for (int i = 0; i < 3; ++i) tick();
  EXPECT_NE(center->state().blocked_reason(), "");
  disk.checkpoint_result = {};
  for (int i = 0; i < 5; ++i) tick(std::chrono::seconds(1));
  EXPECT_GT(disk.checkpointed(ShardId{kShard}), LogIndex{0});
  EXPECT_EQ(center->state().blocked_reason(), "");
}

TEST_F(Checkpoints, RejectsNewerOrCorruptState) {
  v1::ShardState state;
  state.set_version(99);
  storage::RecoveredShard shard{ShardId{1}, LogIndex{5}, state.SerializeAsString(), {}};
  MemoryDataCenter other(options, *output, logger.logger(), {});
  const Status newer = other.restore(disk, {shard});
  EXPECT_EQ(newer.code(), Code::kCorruption);
  EXPECT_NE(newer.message().find("newer"), std::string::npos);
  shard.state = "\xff\xff\xff";
  EXPECT_EQ(other.restore(disk, {shard}).code(), Code::kCorruption);
  state.set_version(1);
  state.add_queues()->set_queue_id(1);
  shard.state = state.SerializeAsString();
  EXPECT_EQ(other.restore(disk, {shard}).code(), Code::kCorruption);
}

}  // namespace
}  // namespace segue::node
