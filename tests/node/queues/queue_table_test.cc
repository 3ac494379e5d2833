#include "node/queues/queue_table.h"

#include <gtest/gtest.h>

#include "tests/node/shards/host/memory_data_center_fixture.h"

namespace segue::node {
namespace {

TEST(QueueTable, AnIdleQueueIsSmall) {
  // These are the largest sizes that fit into blocks of 400 and 656 bytes.
  EXPECT_LE(sizeof(Lane), 392u);
  EXPECT_LE(sizeof(Queue), 648u);
}

TEST(QueueTable, ListsContainEachQueueOnceAndDropErasedQueues) {
  QueueTable table;
  Queue& one = *table.find_or_add(QueueId{1}, ShardId{0}).as_queue();
  Queue& two = *table.find_or_add(QueueId{2}, ShardId{0}).as_queue();
  Queue& three = *table.find_or_add(QueueId{3}, ShardId{0}).as_queue();
  for (Queue* queue : {&one, &two, &three, &one}) table.note_memory(*queue);
  EXPECT_EQ(table.in_memory().size(), 3u);
  table.erase(one);
  EXPECT_EQ(table.in_memory().size(), 2u);
  EXPECT_EQ(&table.find_or_add(QueueId{2}, ShardId{0}), &two);
  table.in_memory().remove(three);
  table.in_memory().remove(three);
  ASSERT_EQ(table.in_memory().size(), 1u);
  EXPECT_EQ(&table.in_memory()[0], &two);
  EXPECT_EQ(table.find(QueueId{1}), nullptr);
}

TEST(QueueTable, TimersFireInOrderOfTheirEarliestTime) {
  QueueTable table;
  auto& timers = table.head_timers();
  std::map<Lane*, std::int64_t> expected;
  for (std::uint64_t step = 1; step <= 1000; ++step) {
    Lane& lane = table.find_or_add(QueueId{1 + step % 211}, ShardId{0});
    const auto due_ms = static_cast<std::int64_t>(step * 7919 % 1009);
    timers.fire_by(lane, due_ms);
    std::int64_t& earliest_ms = expected.try_emplace(&lane, due_ms).first->second;
    earliest_ms = std::min(earliest_ms, due_ms);
    if (step % 5 != 0) continue;
    expected.erase(&lane);
    table.erase(lane);
  }
  for (std::int64_t now_ms = 0; now_ms < 1009; ++now_ms) {
    while (Lane* lane = timers.take_due(now_ms)) EXPECT_EQ(expected.extract(lane).mapped(), now_ms);
  }
  EXPECT_TRUE(expected.empty());
  EXPECT_EQ(timers.next_ms(), segue::kNever);
}

TEST(QueueTable, WakesOnlyQueuesWithWaitingReaders) {
  QueueTable table;
  Queue& queue = *table.find_or_add(QueueId{1}, ShardId{0}).as_queue();
  table.wake(queue);
  EXPECT_TRUE(table.ready().empty());
  table.make_readers(queue).gets.push_back({});
  table.wake(queue);
  EXPECT_EQ(table.ready().size(), 1u);
  EXPECT_EQ(table.ready().take_all().size(), 1u);
  EXPECT_TRUE(table.ready().empty());
}

TEST(QueueTable, RecoveredLanesHaveNoParentUntilAttached) {
  QueueTable table;
  Lane& low = table.find_or_add(lane_id(QueueId{1}, 1), ShardId{0});
  Lane& high = table.find_or_add(lane_id(QueueId{1}, 5), ShardId{0});
  Lane& delayed = table.find_or_add(delay_lane_id(QueueId{1}), ShardId{0});
  table.note_ready(low, 0);
  EXPECT_EQ(low.parent, nullptr);
  EXPECT_EQ(table.find_queue(low.messages.id()), nullptr);

  Queue& queue = *table.find_or_add(QueueId{1}, ShardId{0}).as_queue();
  for (Lane* lane : {&low, &delayed, &high, &low}) QueueTable::attach(queue, *lane);
  EXPECT_EQ(queue.lanes, (std::vector<Lane*>{&high, &low}));
  EXPECT_EQ(queue.delay_lane, &delayed);
  EXPECT_EQ(&low.queue_settings(), &queue.settings);
  EXPECT_EQ(table.size(), 1u);

  table.erase(high);
  EXPECT_EQ(queue.lanes, std::vector<Lane*>{&low});
  table.erase(queue);
  EXPECT_EQ(low.parent, nullptr);
  EXPECT_EQ(delayed.parent, nullptr);
}

TEST(QueueTable, VirtualHostsWithoutQueuesAreForgotten) {
  QueueTable table;
  QueueTotals& first = table.totals_of("first");
  Queue& one = *table.find_or_add(QueueId{1}, ShardId{0}).as_queue();
  one.messages.attach_totals(first, 10);
  EXPECT_EQ(&table.totals_of("first"), &first);
  EXPECT_EQ(table.find_totals("first")->body_bytes, 10u);
  table.totals_of("second");
  one.messages.attach_totals(table.totals_of("third"), 10);
  EXPECT_EQ(table.totals().queues, 1u);
  for (int i = 0; i < 100; ++i) table.totals_of("v" + std::to_string(i));
  EXPECT_EQ(table.find_totals("third")->body_bytes, 10u);
  // "third" remains because it has a queue, and "v99" because it was added last.
  EXPECT_EQ(table.vhosts(), 2u);
}

class VhostBytesTest : public MemoryDataCenterTest {
 protected:
  void declare_in(const std::string& vhost, std::uint64_t id, bool durable = true) {
    define(id, durable);
    definitions.back().set_vhost(vhost);
    center->add_queue(definitions.back());
  }
  std::vector<std::uint64_t> bytes() {
    v1::QueueRequest message;
    for (const char* vhost : {"a", "b", "nowhere"})
      message.mutable_vhost_bytes()->add_vhosts(vhost);
    const v1::VhostBytesOk reply = request(message).reply.vhost_bytes();
    return {reply.bytes().begin(), reply.bytes().end()};
  }
  using Bytes = std::vector<std::uint64_t>;
};

TEST_F(VhostBytesTest, SumsQueueBytesInMemoryAndOnDisk) {
  declare_in("a", 1);
  declare_in("a", 2);
  declare_in("b", 3);
  declare_in("b", 4, false);
  EXPECT_EQ(bytes(), (Bytes{0, 0, 0}));
  publish({"12345", "123"}, {1});
  publish({"1"}, {1, 2, 3});
  publish({"1234567"}, {4});
  run_until_idle();
  EXPECT_EQ(bytes(), (Bytes{10, 8, 0}));
  center->add_queue(definitions[0]);  // redefining a queue must not count it twice
  EXPECT_EQ(bytes(), (Bytes{10, 8, 0}));
  reopen();
  EXPECT_EQ(bytes(), (Bytes{10, 1, 0}));  // the transient queue is empty after a restart
  EXPECT_EQ(get(1, 1, true).messages[0].body, "12345");
  run_until_idle();
  EXPECT_EQ(bytes(), (Bytes{5, 1, 0}));
  open();
  EXPECT_EQ(bytes(), (Bytes{5, 1, 0}));
  center->remove_queue(QueueId{1});
  EXPECT_EQ(bytes(), (Bytes{1, 1, 0}));
  purge(2);
  purge(3);
  run_until_idle();
  EXPECT_EQ(bytes(), (Bytes{0, 0, 0}));
}

TEST_F(VhostBytesTest, QueryDoesNotVisitEachQueue) {
  for (std::uint64_t id = 1; id <= 20'000; ++id) declare_in("a", id);
  publish({"12345"}, {7, 20'000});
  run_until_idle();
  const std::uint64_t before = disk.stored_calls;
  EXPECT_EQ(bytes(), (Bytes{10, 0, 0}));
  EXPECT_EQ(disk.stored_calls, before);
}

class ManyQueues : public MemoryDataCenterTest {};

TEST_F(ManyQueues, RecoveryKeepsOnlyQueuesInTheCatalog) {
  constexpr std::uint64_t kMany = 20'000;
  for (std::uint64_t queue = 1; queue <= kMany; ++queue) declare(queue);
  for (std::uint64_t queue = 1; queue <= kMany; queue += 1000) publish({"a"}, {queue});
  for (int i = 0; i < 5; ++i) tick();
  EXPECT_EQ(center->state().queues(), kMany);
  EXPECT_EQ(center->state().ready(), 20u);
  center->begin_shutdown([] {});
  run_until_idle();
  definitions.resize(kMany / 2);
  open();
  EXPECT_EQ(center->state().queues(), kMany / 2);
  EXPECT_EQ(center->state().ready(), 10u);
  open();
  EXPECT_EQ(center->state().ready(), 10u);
}

}  // namespace
}  // namespace segue::node
