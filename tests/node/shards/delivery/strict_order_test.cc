// Tests strict order, and retry backoffs in queues with message groups.

#include "tests/node/shards/delivery/groups_fixture.h"

namespace segue::node {
namespace {

class StrictOrder : public MessageGroupsTest {
 protected:
  using Bodies = std::vector<std::string>;

  Bodies delivered(std::uint64_t consumer) {
    run_until_idle();
    return take_bodies(consumer);
  }
  void retry(std::uint64_t consumer, std::uint64_t tag, std::uint64_t delay_ms = 0) {
    settle(consumer, tag, tag, v1::OUTCOME_REQUEUE, 0, kRouter, delay_ms);
  }
};

TEST_F(StrictOrder, AKeyHasOneUnsettledDelivery) {
  declare_groups(1, true, {{"x-strict-order", 1}});
  publish({"a1", "a2", "b1", "-1", "a3", "b2", "-2"}, 1);
  subscribe(1, 1);
  EXPECT_EQ(delivered(1), (Bodies{"a1", "b1", "-1", "-2"}));
  EXPECT_TRUE(get(2, 1).messages.empty());
  retry(1, 1);
  EXPECT_EQ(delivered(1), Bodies{"a1"});
  settle(1, 5, 5);
  EXPECT_EQ(delivered(1), Bodies{"a2"});
  settle(1, 6, 6, v1::OUTCOME_REJECT);
  settle(1, 2, 2);
  EXPECT_EQ(delivered(1), (Bodies{"a3", "b2"}));
}

TEST_F(StrictOrder, AMessageInBackoffKeepsOnlyItsKeyWaiting) {
  declare_groups(1, true, {{"x-retry-delay", 1000}});
  publish({"a1", "a2", "b1"}, 1);
  subscribe(1, 1, {.prefetch = 1});
  EXPECT_EQ(delivered(1), Bodies{"a1"});
  retry(1, 1);
  EXPECT_EQ(delivered(1), Bodies{"b1"});
  settle(1, 2, 2);
  EXPECT_EQ(delivered(1), Bodies{});
  EXPECT_EQ(status(1).groups_in_backoff(), 1U);
  tick(std::chrono::milliseconds(1100));
  EXPECT_EQ(delivered(1), Bodies{"a1"});
}

TEST_F(StrictOrder, WithoutItAKeyWaitsForAllOfItsBackoffs) {
  declare_groups(1);
  publish({"a1", "a2", "a3"}, 1);
  subscribe(1, 1, {.prefetch = 2});
  EXPECT_EQ(delivered(1), (Bodies{"a1", "a2"}));
  retry(1, 1, 2000);
  retry(1, 2, 1000);
  tick(std::chrono::milliseconds(1100));
  EXPECT_EQ(delivered(1), Bodies{});
  tick(std::chrono::milliseconds(1000));
  EXPECT_EQ(delivered(1), (Bodies{"a1", "a2"}));
}

TEST_F(StrictOrder, ABackoffKeepsItsKeyWaitingAfterARestart) {
  declare_groups(1, true, {{"x-retry-delay", 60'000}});
  publish({"a1", "b1", "c1", "a2", "c2", "d1"}, 1);
  subscribe(1, 1, {.prefetch = 3});
  EXPECT_EQ(delivered(1), (Bodies{"a1", "b1", "c1"}));
  retry(1, 1);
  retry(1, 3);
  run_until_idle();
  // Recover from the log, and then from a checkpoint, after which the messages are only on disk.
  for (const bool has_checkpoint : {false, true}) {
    if (has_checkpoint) {
      reopen();
    } else {
      open();
    }
    run_until_idle();
    take_bodies(1);
    subscribe(1, 1);
    EXPECT_EQ(delivered(1), (Bodies{"b1", "d1"}));
  }
  tick(std::chrono::milliseconds(61'000));
  EXPECT_EQ(delivered(1), (Bodies{"a1", "c1"}));
}

TEST_F(StrictOrder, ABackoffThatEndsBeforeItsKeyIsReadStaysFirst) {
  declare_groups(1, true, {{"x-retry-delay", 60'000}});
  publish({"a1", "a2"}, 1);
  subscribe(1, 1);
  EXPECT_EQ(delivered(1), Bodies{"a1"});
  retry(1, 1);
  run_until_idle();
  reopen();
  tick(std::chrono::milliseconds(61'000));
  subscribe(1, 1);
  EXPECT_EQ(delivered(1), Bodies{"a1"});
}

TEST_F(StrictOrder, APurgeFreesAKeyInBackoff) {
  declare_groups(1, true, {{"x-retry-delay", 60'000}});
  publish({"a1", "a2"}, 1);
  subscribe(1, 1);
  EXPECT_EQ(delivered(1), Bodies{"a1"});
  retry(1, 1);
  EXPECT_EQ(purge(1).reply.purged(), 2U);
  publish({"a3"}, 1);
  EXPECT_EQ(delivered(1), Bodies{"a3"});
}

}  // namespace
}  // namespace segue::node
