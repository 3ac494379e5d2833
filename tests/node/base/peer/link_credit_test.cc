#include "node/base/peer/link_credit.h"

#include <gtest/gtest.h>

#include <map>

#include "tests/node/shards/host/memory_data_center_fixture.h"

namespace segue::node {
namespace {

/// A node whose router grants only what each test tells it to.
class LinkCreditTest : public MemoryDataCenterTest {
 protected:
  /// These are the credit that one message takes.
  static constexpr std::uint64_t kJob = 10'000;
  static constexpr std::uint64_t kFile = 2 << 20;
  static constexpr std::uint64_t kStandingGrant = 1;

  LinkCreditTest() {
    grants_credit = false;
    open();
  }

  void declare_with(std::uint64_t queue, const std::string& argument, std::int64_t value) {
    v1::QueueDefinition definition = define(queue);
    (*definition.mutable_arguments())[argument].set_int_value(value);
    center->add_queue(definition);
  }
  void add(std::uint64_t queue, std::size_t count, std::uint64_t credit) {
    if (std::ranges::count(definitions, queue, &v1::QueueDefinition::id) == 0) declare(queue);
    publish(std::vector<std::string>(count, std::string(credit - 64, 'x')), {queue});
    run_until_idle();
  }
  void consume(std::uint64_t consumer, std::uint64_t queue, std::uint64_t session,
               PeerId peer = kRouter, std::int32_t priority = 0) {
    subscribe(consumer, queue, {.priority = priority, .window_bytes = 16 << 20, .session = session},
              peer);
    run_until_idle();
  }
  void grant_standing(std::uint64_t bytes, std::uint64_t session_cap, PeerId peer = kRouter,
                      std::uint64_t unearned_cap = UINT64_MAX) {
    v1::CreditGrant grant;
    grant.set_id(kStandingGrant);
    grant.set_vhost(definitions[0].vhost());
    grant.set_bytes(bytes);
    grant.set_session_bytes(session_cap);
    grant.set_unearned_bytes(unearned_cap);
    center->on_grant(peer, grant);
    run_until_idle();
  }
  /// Returns the latest demand of the class, which has no bytes if nothing waits.
  v1::CreditDemand demand(SizeClass size_class) const {
    v1::CreditDemand latest;
    for (const auto& [peer, event] : output->credit_events) {
      if (event.has_demand() && event.demand().size_class() == size_class) latest = event.demand();
    }
    return latest.number() == answered_ ? v1::CreditDemand() : latest;
  }
  void grant(const v1::CreditDemand& request, std::uint64_t bytes) {
    v1::CreditGrant grant;
    grant.set_id(++last_grant_);
    grant.set_vhost(request.vhost());
    grant.set_bytes(bytes);
    *grant.mutable_demand() = request;
    answered_ = request.number();
    center->on_grant(kRouter, grant);
    run_until_idle();
  }
  void grant(SizeClass size_class) { grant(demand(size_class), demand(size_class).bytes()); }
  void start_get(std::uint64_t request_id) {
    v1::QueueRequest request;
    request.set_request_id(request_id);
    request.set_queue_id(1);
    request.mutable_get()->set_consumer(1);
    center->on_queue_request(kRouter, request);
  }
  std::uint64_t returned_bytes() const {
    std::uint64_t bytes = 0;
    for (const auto& [peer, event] : output->credit_events)
      bytes += event.returned_credit().bytes();
    return bytes;
  }
  void ticks(int count) {
    for (int i = 0; i < count; ++i) tick();
    run_until_idle();
  }
  /// Reports all deliveries as received. Returns how many were new.
  std::size_t read(std::uint64_t consumer) {
    const std::vector<SeenMessage> messages = take(consumer);
    if (!messages.empty()) received(consumer, messages.back().number);
    run_until_idle();
    return messages.size();
  }

 private:
  std::uint64_t last_grant_ = kStandingGrant;
  std::uint64_t answered_ = 0;
};

TEST_F(LinkCreditTest, ASessionSpendsStandingCreditUpToItsCap) {
  add(1, 100, kJob);
  grant_standing(100 * kJob, 5 * kJob);
  for (std::uint64_t consumer = 1; consumer <= 20; ++consumer) consume(consumer, 1, 7);
  std::uint64_t spent = 0;
  for (const auto& delivered : output->deliveries) {
    EXPECT_EQ(delivered.delivery.grant(), kStandingGrant);
    spent += delivered.delivery.credit_bytes();
  }
  EXPECT_EQ(spent, 5 * kJob);
  EXPECT_EQ(demand(kSmallMessage).bytes(), 0u);
  consume(21, 1, 8);
  EXPECT_EQ(take(21).size(), 5u);
}

TEST_F(LinkCreditTest, ASessionEarnsItsCapByReadingAndLosesItWhileIdle) {
  add(1, 1200, kJob);
  grant_standing(1200 * kJob, 30 * kJob, kRouter, /*unearned_cap=*/0);
  consume(1, 1, 7);
  EXPECT_EQ(read(1), 4u);
  for (int i = 0; i < 5; ++i) EXPECT_LE(read(1), 10u) << "this could be the socket's buffer";
  for (int i = 0; i < 25; ++i) read(1);
  EXPECT_EQ(read(1), 30u);
  ticks(50);
  EXPECT_EQ(read(1), 30u);
  EXPECT_LE(read(1), 10u);
}

TEST_F(LinkCreditTest, ADemandReportsTheWholeWaitOfItsFirstMessage) {
  for (const std::uint64_t queue : {1u, 2u}) {
    add(queue, 1, kFile);
    consume(queue, queue, queue);
  }
  ticks(30);
  grant(kLargeMessage);
  EXPECT_EQ(demand(kLargeMessage).waited_ms(), 3000u);
}

TEST_F(LinkCreditTest, TheConsumersOfASessionShareItsCap) {
  add(1, 200, kJob);
  add(2, 200, kJob);
  grant_standing(400 * kJob, 10 * kJob);
  consume(1, 1, 7);
  consume(2, 2, 7);
  std::map<std::uint64_t, std::size_t> counts;
  for (int round = 0; round < 20; ++round) {
    for (const std::uint64_t consumer : {1u, 2u}) counts[consumer] += read(consumer);
  }
  EXPECT_GT(counts[1], 50u);
  EXPECT_GT(counts[2], 50u);
}

TEST_F(LinkCreditTest, ForwardedDeliveriesDoNotCountForTheSession) {
  add(1, 10, kJob);
  add(2, 10, kJob);
  grant_standing(100 * kJob, 10 * kJob);
  consume(1, 1, 7);
  consume(2, 2, 7);
  EXPECT_TRUE(take(2).empty());
  v1::ConsumerCommand command;
  command.set_consumer(1);
  command.set_forwarded(10);
  center->on_consumer_command(kRouter, command);
  run_until_idle();
  EXPECT_EQ(take(2).size(), 10u);
}

TEST_F(LinkCreditTest, WithoutStandingCreditEachSessionGetsOneMessageInOrder) {
  add(1, 10, kJob);
  add(2, 10, kJob);
  consume(1, 1, 1);
  consume(2, 2, 2);
  EXPECT_EQ(demand(kSmallMessage).bytes(), kJob);
  grant(kSmallMessage);
  EXPECT_EQ(read(1), 1u);
  EXPECT_EQ(demand(kSmallMessage).total_bytes(), kJob);
  grant(kSmallMessage);
  EXPECT_TRUE(take(1).empty());
  EXPECT_EQ(take(2).size(), 1u);
  grant(demand(kSmallMessage), 5 * kJob);
  EXPECT_EQ(take(1).size(), 1u);
  EXPECT_EQ(returned_bytes(), 4 * kJob);
}

TEST_F(LinkCreditTest, SmallMessagesDoNotWaitForALargeOne) {
  add(1, 1, kFile);
  add(2, 1, kJob);
  consume(1, 1, 7);
  ticks(3);
  consume(2, 2, 7);
  grant(kSmallMessage);
  EXPECT_EQ(take(2).size(), 1u);
  EXPECT_EQ(demand(kLargeMessage).bytes(), kFile);
}

TEST_F(LinkCreditTest, AWaitEndsWhenItsMessageIsPurged) {
  add(1, 1, kFile);
  grant_standing(10 * kJob, 10 * kJob);
  consume(1, 1, 7);
  ticks(10);
  EXPECT_EQ(output->credit_events.back().second.credit_waits().consumers_size(), 1);
  purge(1);
  add(1, 3, kJob);
  ticks(1);
  EXPECT_EQ(take(1).size(), 3u);
  EXPECT_EQ(demand(kLargeMessage).bytes(), 0u);
}

TEST_F(LinkCreditTest, AQueueWaitsOnlyBrieflyForTheRouterOfItsNextConsumer) {
  declare(1);
  grant_standing(10 * kFile, 10 * kFile, PeerId{2});
  consume(1, 1, 1, kRouter, /*priority=*/5);
  consume(1, 1, 1, PeerId{2});
  add(1, 1, kFile);
  grant(kLargeMessage);
  EXPECT_EQ(read(1), 1u);
  add(1, 1, kFile);
  ticks(2);
  EXPECT_EQ(take(1, PeerId{2}).size(), 1u);
  ticks(1);
  EXPECT_EQ(demand(kLargeMessage).bytes(), 0u);
}

TEST_F(LinkCreditTest, AMessageForManyConsumersKeepsOnlyOneGrant) {
  add(1, 1, kFile);
  for (std::uint64_t consumer = 1; consumer <= 5; ++consumer) consume(consumer, 1, consumer);
  ticks(3);
  std::uint64_t granted = 0;
  for (; demand(kLargeMessage).bytes() > 0; granted += kFile) grant(kLargeMessage);
  EXPECT_EQ(take(1).size(), 1u);
  EXPECT_EQ(granted - returned_bytes(), kFile);
}

TEST_F(LinkCreditTest, LimitsDropNothingDuringTheRoundTripForAGrant) {
  declare_with(1, "x-max-length", 0);
  declare_with(2, "x-message-ttl", 0);
  for (const std::uint64_t queue : {1u, 2u}) {
    consume(queue, queue, queue);
    add(queue, 1, kFile);
    grant(kLargeMessage);
    EXPECT_EQ(read(queue), 1u) << queue;
    add(queue, 1, kFile);
    ticks(4);
    EXPECT_EQ(status(queue).ready(), 0u) << queue;
  }
}

TEST_F(LinkCreditTest, AGrantThatCrossesANewerDemandDoesNotAnswerIt) {
  add(1, 1, kFile);
  add(2, 1, 2 * kFile);
  consume(1, 1, 1);
  consume(2, 2, 2);
  const v1::CreditDemand outdated = demand(kLargeMessage);
  unsubscribe(1, true);
  run_until_idle();
  const std::uint64_t newer = demand(kLargeMessage).number();
  grant(outdated, kFile);
  EXPECT_EQ(returned_bytes(), kFile);
  EXPECT_EQ(demand(kLargeMessage).number(), newer);
  grant(kLargeMessage);
  EXPECT_EQ(take(2).size(), 1u);
}

TEST_F(LinkCreditTest, AGetOfALargeMessageWaitsForItsGrant) {
  add(1, 1, kFile);
  start_get(1000);
  ticks(3);
  EXPECT_TRUE(output->replies.empty());
  grant(kLargeMessage);
  EXPECT_EQ(reply_of(1000).reply.delivery().credit_bytes(), kFile - 64);
}

TEST_F(LinkCreditTest, AGetThatWaitsForItsRouterDoesNotStopTheQueue) {
  add(1, 1, kFile);
  start_get(1000);
  grant_standing(10 * kFile, 10 * kFile, PeerId{2});
  consume(1, 1, 1, PeerId{2});
  EXPECT_EQ(take(1, PeerId{2}).size(), 0u);
  ticks(4);
  EXPECT_EQ(take(1, PeerId{2}).size(), 1u);
  ticks(1);
  EXPECT_FALSE(reply_of(1000).reply.has_delivery());
  EXPECT_EQ(demand(kLargeMessage).bytes(), 0u);
}

TEST_F(LinkCreditTest, ResumesAThousandWaitingSessions) {
  add(1, 1000, kJob);
  for (std::uint64_t session = 1; session <= 1000; ++session)
    subscribe(session, 1, {.window_bytes = 16 << 20, .session = session});
  ticks(4);
  grant(demand(kSmallMessage), 1000 * kJob);
  EXPECT_EQ(status(1).ready(), 0u);
  EXPECT_FALSE(center->has_pending_work());
}

TEST_F(LinkCreditTest, DeletingAQueueFreesTheCapOfItsConsumersSessions) {
  add(1, 10, kJob);
  add(2, 10, kJob);
  grant_standing(100 * kJob, 4 * kJob);
  consume(1, 1, 7);
  consume(2, 2, 7);
  center->remove_queue(QueueId{1});
  run_until_idle();
  EXPECT_EQ(take(2).size(), 4u);
}

TEST_F(LinkCreditTest, ARecallReturnsOnlyUnspentCredit) {
  add(1, 3, kJob);
  grant_standing(5 * kJob, 5 * kJob);
  consume(1, 1, 7);
  v1::CreditRecall recall;
  recall.set_vhost(definitions[0].vhost());
  recall.set_bytes(4 * kJob);
  center->on_recall(kRouter, recall);
  run_until_idle();
  EXPECT_EQ(returned_bytes(), 2 * kJob);
}

}  // namespace
}  // namespace segue::node
