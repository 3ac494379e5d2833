#include "node/catalog/local_queues.h"

#include <gtest/gtest.h>

#include <map>
#include <string>

#include "tests/fakes/capture_logger.h"

namespace segue::node {
namespace {

/// Advances by `cost` whenever it is read, so that each search takes this long.
struct TickingClock final : Clock {
  TimePoint now() const override { return time += cost; }
  std::int64_t wall_ms() const override { return 0; }

  Duration cost{0};
  mutable TimePoint time{};
};

class LocalQueuesTest : public testing::Test {
 protected:
  LocalQueuesTest() {
    v1::CatalogChange created;
    created.mutable_cluster_created()->set_shard_count(2);
    apply(created);
    queues_.add_shard(ShardId{0});
  }

  void apply(const v1::CatalogChange& change) {
    v1::CatalogEntry entry;
    entry.set_index(state_.index().value + 1);
    *entry.add_changes() = change;
    state_.apply(entry);
  }
  void queue(std::uint64_t id, std::uint32_t shard = 0) {
    v1::CatalogChange change;
    change.mutable_queue_created()->set_id(id);
    change.mutable_queue_created()->set_vhost("/");
    change.mutable_queue_created()->set_name("q" + std::to_string(id));
    change.mutable_queue_created()->set_shard(shard);
    apply(change);
  }
  void policy(const std::string& pattern, std::int64_t max_length) {
    v1::CatalogChange change;
    v1::PolicyDefinition& policy = *change.mutable_policy_set();
    policy.set_vhost("/");
    policy.set_name("p");
    policy.set_pattern(pattern);
    policy.set_apply_to("all");
    (*policy.mutable_definition())["max-length"].set_int_value(max_length);
    apply(change);
  }
  void no_policy() {
    v1::CatalogChange change;
    change.mutable_policy_deleted()->set_vhost("/");
    change.mutable_policy_deleted()->set_name("p");
    apply(change);
  }
  int steps_until_done() {
    int steps = 0;
    for (; queues_.has_stale_queues(); ++steps) queues_.step();
    return steps;
  }

  CatalogState state_;
  std::map<std::uint64_t, std::int64_t> max_lengths_;  // x-max-length by queue id; -1 if unset
  int added_ = 0;
  std::uint64_t stored_ = 0;  // a queue that has messages
  TickingClock clock_;
  NullLogger log_;
  LocalQueues queues_{state_,
                      {[this](const v1::QueueDefinition& queue) {
                         ++added_;
                         const auto limit = queue.arguments().find("x-max-length");
                         max_lengths_[queue.id()] =
                             limit == queue.arguments().end() ? -1 : limit->second.int_value();
                       },
                       [this](QueueId queue) { max_lengths_.erase(queue.value); },
                       [this](QueueId queue) { return queue.value == stored_; }, clock_, log_}};
};

TEST_F(LocalQueuesTest, HasTheQueuesOfItsShards) {
  queue(1);
  queue(2, 1);
  EXPECT_EQ(max_lengths_, (std::map<std::uint64_t, std::int64_t>{{1, -1}}));
  v1::CatalogChange deleted;
  deleted.set_queue_deleted(1);
  apply(deleted);
  EXPECT_TRUE(max_lengths_.empty());
}

TEST_F(LocalQueuesTest, AShardThatStopsServingKeepsItsQueuesUntouched) {
  queue(1);
  queue(2, 1);
  queues_.remove_shard(ShardId{0});
  queues_.add_shard(ShardId{1});
  queue(3);
  policy(".", 5);
  steps_until_done();
  queues_.on_reset();
  EXPECT_EQ(max_lengths_, (std::map<std::uint64_t, std::int64_t>{{1, -1}, {2, 5}}));
  queues_.add_shard(ShardId{0});
  EXPECT_EQ(max_lengths_, (std::map<std::uint64_t, std::int64_t>{{1, 5}, {2, 5}, {3, 5}}));
}

TEST_F(LocalQueuesTest, PolicyAppliesToExistingAndNewQueues) {
  queue(1);
  queue(2);
  policy("^q[1-8]$", 5);
  EXPECT_TRUE(queues_.has_stale_queues());
  EXPECT_EQ(steps_until_done(), 1);
  queue(3);
  queue(9);
  EXPECT_EQ(max_lengths_, (std::map<std::uint64_t, std::int64_t>{{1, 5}, {2, 5}, {3, 5}, {9, -1}}));
  no_policy();
  steps_until_done();
  EXPECT_EQ(max_lengths_[1], -1);
}

TEST_F(LocalQueuesTest, UpdatesOnlyAffectedQueues) {
  for (std::uint64_t id = 1; id <= 9; ++id) queue(id);
  added_ = 0;
  policy("^q1$", 5);
  steps_until_done();
  EXPECT_EQ(added_, 1);
  policy("^q1$", 5);
  steps_until_done();
  EXPECT_EQ(added_, 1);
}

TEST_F(LocalQueuesTest, ManyQueuesTakeManySteps) {
  for (std::uint64_t id = 1; id <= 1000; ++id) queue(id);
  policy(".", 5);
  queues_.step();
  EXPECT_EQ(max_lengths_[1], 5);
  EXPECT_EQ(max_lengths_[999], -1);
  // catch_up() applies the policy to one queue immediately, before step() reaches that queue.
  queues_.catch_up(QueueId(999));
  EXPECT_EQ(max_lengths_[999], 5);
  EXPECT_EQ(steps_until_done(), 4);
}

TEST_F(LocalQueuesTest, CostlyMatchingTakesMoreSteps) {
  for (std::uint64_t id = 1; id <= 100; ++id) queue(id);
  clock_.cost = std::chrono::milliseconds(10);
  policy(".", 5);
  EXPECT_EQ(steps_until_done(), 100);
  EXPECT_EQ(max_lengths_[99], 5);
}

TEST_F(LocalQueuesTest, OverBudgetOnlyAQueueWithMessagesIsAddedAtOnce) {
  policy(".", 5);
  clock_.cost = std::chrono::milliseconds(25);
  stored_ = 3;
  for (std::uint64_t id = 1; id <= 4; ++id) queue(id);
  EXPECT_EQ(max_lengths_, (std::map<std::uint64_t, std::int64_t>{{1, 5}, {3, 5}}));
  EXPECT_EQ(queues_.try_catch_up(QueueId(1)), Step::kDone);
  EXPECT_EQ(queues_.try_catch_up(QueueId(2)), Step::kRetryLater);
  queues_.catch_up(QueueId(2));
  EXPECT_EQ(max_lengths_[2], 5);
  no_policy();
  steps_until_done();
  EXPECT_EQ(max_lengths_,
            (std::map<std::uint64_t, std::int64_t>{{1, -1}, {2, -1}, {3, -1}, {4, -1}}));
}

TEST_F(LocalQueuesTest, CostlyMatchingDelaysRequestsOnlyBriefly) {
  for (std::uint64_t id = 1; id <= 100; ++id) queue(id);
  policy(".", 5);
  steps_until_done();
  clock_.cost = std::chrono::milliseconds(10);
  policy(".", 6);
  for (std::uint64_t id = 101; id <= 200; ++id) queue(id);

  int iterations = 0;
  for (std::uint64_t id = 1; id <= 200; ++id) {
    for (; queues_.try_catch_up(QueueId(id)) == Step::kRetryLater; ++iterations) queues_.step();
  }
  EXPECT_LT(iterations, 10);
  EXPECT_EQ(max_lengths_.at(100), 5);
  EXPECT_EQ(max_lengths_.at(200), -1);

  steps_until_done();
  for (const auto& [id, max_length] : max_lengths_) EXPECT_EQ(max_length, 6) << id;
}

TEST_F(LocalQueuesTest, AFailoverNeedsNoMatching) {
  policy(".", 5);
  for (std::uint64_t id = 1; id <= 3; ++id) queue(id, 1);
  steps_until_done();
  clock_.cost = std::chrono::seconds(1);
  queues_.add_shard(ShardId{1});
  EXPECT_EQ(clock_.time, TimePoint());
  EXPECT_EQ(max_lengths_, (std::map<std::uint64_t, std::int64_t>{{1, 5}, {2, 5}, {3, 5}}));
}

TEST_F(LocalQueuesTest, AChangeDuringTheSweepReachesAll) {
  for (std::uint64_t id = 1; id <= 1000; ++id) queue(id);
  policy(".", 5);
  queues_.step();
  queues_.step();
  policy(".", 6);
  queue(1001);
  v1::CatalogChange deleted;
  deleted.set_queue_deleted(700);
  apply(deleted);
  steps_until_done();
  ASSERT_EQ(max_lengths_.size(), 1000u);
  for (const auto& [id, limit] : max_lengths_) EXPECT_EQ(limit, 6) << id;
}

TEST_F(LocalQueuesTest, DescribesEffectiveSettings) {
  queue(1);
  policy(".", 5);
  queues_.catch_up(QueueId(1));
  v1::QueueDescription description;
  queues_.describe(QueueId(1), description);
  ASSERT_EQ(description.effective_size(), 1);
  EXPECT_EQ(description.effective(0).name(), "x-max-length");
  EXPECT_EQ(description.effective(0).origin(), "policy p");
}

TEST_F(LocalQueuesTest, AppliesPoliciesAfterSnapshot) {
  policy(".", 5);
  queue(1);
  CatalogState copy = state_;
  queue(2);
  state_.reset(copy.snapshot(), CatalogIndex(50));
  EXPECT_EQ(max_lengths_, (std::map<std::uint64_t, std::int64_t>{{1, 5}}));
  EXPECT_EQ(steps_until_done(), 1);
}

}  // namespace
}  // namespace segue::node
