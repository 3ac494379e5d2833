#include "node/base/peer/link_budget.h"

#include <gtest/gtest.h>

#include "tests/node/shards/host/memory_data_center_fixture.h"

namespace segue::node {
namespace {

TEST(LinkBudget, StalledSessionHoldsAtMostHalfOfFreePool) {
  // Of the 2,000 bytes, 1,000 form a pool that all sessions share. The other 1,000 are reserved:
  // 100 for each of 10 sessions.
  LinkBudget budget(2000, 10);
  LinkBudget::Session& first = budget.join(1, "/");
  EXPECT_EQ(budget.room(first, 0), 500u);
  budget.add(first, 500);
  EXPECT_EQ(budget.room(first, 500), 0u);
  LinkBudget::Session& second = budget.join(2, "/");
  EXPECT_EQ(budget.room(second, 0), 250u);
  budget.add(second, 250);
  EXPECT_EQ(budget.room(second, 250), 0u);
  budget.remove(first, 500);
  EXPECT_EQ(budget.room(first, 0), 375u);
  EXPECT_EQ(budget.room(second, 250), 250u);
}

TEST(LinkBudget, ResizingKeepsTheBytesInFlight) {
  LinkBudget budget(2000, 10);
  LinkBudget::Session& session = budget.join(1, "/");
  budget.add(session, 300);
  budget.resize(1000, 10);
  EXPECT_EQ(budget.room(session, 300), 0u);
  budget.resize(4000, 10);
  EXPECT_EQ(budget.room(session, 300), 700u);
}

TEST(LinkBudget, GivesASessionItsShareWhenNothingIsFree) {
  LinkBudget budget(2000, 10);
  LinkBudget::Session& large = budget.join(1, "/");
  budget.add(large, 5000);
  EXPECT_EQ(budget.room(large, 5000), 0u);
  EXPECT_EQ(budget.room(large, 0), 0u);
  LinkBudget::Session& small = budget.join(2, "/");
  EXPECT_EQ(budget.room(small, 0), 100u);
  budget.add(small, 100);
  EXPECT_EQ(budget.room(small, 100), 0u);
}

TEST(LinkBudget, IdleConsumerInStalledSessionGetsOneMessage) {
  LinkBudget budget(2000, 10);
  LinkBudget::Session& session = budget.join(1, "/");
  budget.add(session, 600);
  EXPECT_EQ(budget.room(session, 600), 0u);
  EXPECT_EQ(budget.room(session, 0), 1u);
  budget.add(session, 400);
  EXPECT_EQ(budget.room(session, 0), 0u);
}

TEST(LinkBudget, LargeMessagesWaitUntilALoanEnds) {
  LinkBudget budget(2000, 10);
  budget.enable_loans();
  std::vector<std::uint64_t> loans;
  while (budget.has_headroom("fleet", 100)) loans.push_back(budget.lend("fleet", 100));
  EXPECT_LE(budget.bytes(), 2000u);
  EXPECT_EQ(budget.take_congested_vhosts(), std::set<std::string>{"fleet"});
  EXPECT_TRUE(budget.take_congested_vhosts().empty());
  // Neither smaller messages nor other virtual hosts have to wait.
  EXPECT_TRUE(budget.has_headroom("fleet", 10));
  EXPECT_TRUE(budget.has_headroom("shop", 5000));
  budget.end_loan(loans.back());
  EXPECT_TRUE(budget.has_headroom("fleet", 100));
}

TEST(LinkBudget, ALentBodyCountsForItsSessionAfterTheLoan) {
  LinkBudget budget(2000, 10);
  budget.enable_loans();
  LinkBudget::Session& session = budget.join(1, "/");
  budget.add(session, 810, /*lent=*/800);
  budget.end_loan(budget.lend("/", 800));
  EXPECT_EQ(budget.bytes(), 10u);
  EXPECT_EQ(session.bytes, 810u);
  budget.remove(session, 810, /*lent=*/800);
  EXPECT_EQ(budget.bytes(), 0u);
}

/// A node that allows 32,000 bytes of deliveries in flight to each router. All client sessions
/// share half of that. The other half is reserved: 1,600 bytes for each of 10 sessions. Each test
/// message counts as 1,000 bytes.
class DeliveryBudget : public MemoryDataCenterTest {
 protected:
  static constexpr std::uint64_t kWindow = 1'000'000;

  DeliveryBudget() {
    options.peer_delivery_bytes = 32'000;
    options.peer_sessions = 10;
    open();
  }
  void fill(std::uint64_t queue, std::size_t count) {
    declare(queue);
    publish(std::vector<std::string>(count, std::string(936, 'x')), {queue});
    run_until_idle();
  }
  void consume(std::uint64_t consumer, std::uint64_t queue, std::uint64_t session) {
    subscribe(consumer, queue, {.no_ack = true, .window_bytes = kWindow, .session = session});
    run_until_idle();
  }
};

TEST_F(DeliveryBudget, LimitsBytesInFlightAcrossSessions) {
  fill(1, 200);
  for (std::uint64_t session = 1; session <= 10; ++session) consume(session, 1, session);
  std::size_t sum = 0;
  for (std::uint64_t consumer = 1; consumer <= 10; ++consumer) {
    const std::size_t got = take(consumer).size();
    EXPECT_GE(got, 1u) << consumer;
    sum += got;
  }
  // The budget covers 32 messages, and each session may exceed it by one message.
  EXPECT_LE(sum, 42u);
  EXPECT_GE(sum, 16u);
}

TEST_F(DeliveryBudget, StalledSessionsDoNotStarveOthers) {
  fill(1, 200);
  fill(2, 100);
  for (std::uint64_t session = 1; session <= 9; ++session) consume(session, 1, session);
  consume(10, 2, 10);
  std::uint64_t got = 0;
  for (int round = 0; round < 100 && got < 100; ++round) {
    got += take(10).size();
    received(10, got);
    run_until_idle();
  }
  EXPECT_EQ(got, 100u);
}

TEST_F(DeliveryBudget, FreedBudgetResumesOtherQueues) {
  fill(1, 100);
  fill(2, 100);
  consume(1, 1, 1);
  consume(2, 2, 2);
  const std::size_t first = take(1).size();
  const std::size_t second = take(2).size();
  EXPECT_EQ(first, 8u);
  EXPECT_EQ(second, 4u);
  // Cancelling the first consumer releases its bytes in flight.
  unsubscribe(1, true);
  run_until_idle();
  EXPECT_EQ(take(2).size(), 4u);
  received(2, 4);
  run_until_idle();
  EXPECT_EQ(take(2).size(), 4u);
}

TEST_F(DeliveryBudget, ResumesManyBlockedConsumers) {
  options.peer_sessions = 2000;
  open();
  fill(1, 1100);
  // The first session draws on the shared part of the delivery budget. A thousand others then wait
  // for the rest.
  consume(1, 1, 1);
  for (std::uint64_t session = 2; session <= 1001; ++session) {
    subscribe(session, 1, {.no_ack = true, .window_bytes = kWindow, .session = session});
  }
  run_until_idle();
  EXPECT_GE(status(1).ready(), 1100u - 32);
  // Each time that receipt is acknowledged, the blocked consumers get more.
  while (const std::uint64_t left = status(1).ready()) {
    for (std::uint64_t consumer = 1; consumer <= 1001; ++consumer) received(consumer, kWindow);
    run_until_idle();
    ASSERT_LT(status(1).ready(), left);
  }
  EXPECT_FALSE(center->has_pending_work());
}

TEST_F(DeliveryBudget, QueueDeletionReleasesBudget) {
  fill(1, 100);
  fill(2, 100);
  consume(1, 1, 1);
  EXPECT_EQ(take(1).size(), 8u);
  consume(2, 2, 2);
  EXPECT_EQ(take(2).size(), 4u);
  center->remove_queue(QueueId{1});
  run_until_idle();
  EXPECT_EQ(take(2).size(), 4u);
}

TEST_F(DeliveryBudget, EachRouterHasItsOwnBudget) {
  fill(1, 100);
  consume(1, 1, 1);
  EXPECT_EQ(take(1).size(), 8u);
  subscribe(1, 1, {.no_ack = true, .window_bytes = kWindow, .session = 1}, PeerId{2});
  run_until_idle();
  EXPECT_EQ(take(1, PeerId{2}).size(), 8u);
  center->on_peer_lost(PeerId{2});
  run_until_idle();
  EXPECT_TRUE(take(1).empty());
}

}  // namespace
}  // namespace segue::node
