#include "router/monitoring/diagnosis.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

namespace segue::router {
namespace {

/// Starts with a backlog of 600 messages, and one consumer that holds 10 more.
class DiagnosisTest : public testing::Test {
 protected:
  DiagnosisTest() {
    queue.set_available(true);
    queue.set_ready(600);
    queue.set_unacked(10);
    queue.set_consumers(1);
    queue.set_head_age_ms(5000);
  }
  v1::Diagnosis::Cause cause() const { return diagnose(queue, holder).cause(); }
  std::optional<int> rank() const { return attention_rank(queue, cause()); }

  v1::QueueDescription queue;
  v1::Traffic& traffic = *queue.mutable_traffic();
  v1::ConsumerDescription holder;
};

TEST_F(DiagnosisTest, ComputesTheTimeToDrain) {
  traffic.set_publish_rate(10);
  traffic.set_ack_rate(30);
  EXPECT_EQ(diagnose(queue, holder).text(),
            "Messages arrive at 10/s and are acknowledged at 30/s, so the queue will be empty in "
            "about 30s.");
  traffic.set_publish_rate(40);
  EXPECT_EQ(cause(), v1::Diagnosis::CAUSE_GROWING);
}

TEST_F(DiagnosisTest, MessagesThatHaveJustArrivedAreNoBacklog) {
  queue.set_head_age_ms(20);
  EXPECT_EQ(cause(), v1::Diagnosis::CAUSE_NONE);
}

TEST_F(DiagnosisTest, OneRedeliveryAfterACrashIsNoLoop) {
  traffic.set_redeliver_rate(2);
  EXPECT_EQ(cause(), v1::Diagnosis::CAUSE_PREFETCH_LIMIT);
  traffic.set_redeliver_rate(200);
  EXPECT_EQ(cause(), v1::Diagnosis::CAUSE_REDELIVERY_LOOP);
}

TEST_F(DiagnosisTest, AWaitForMemoryNamesItsHoldersAndExplainsMoreThanAStalledConsumer) {
  v1::ConsumerDescription stalled;
  stalled.set_held_ms(600'000);
  v1::ConsumerDescription waiter;
  waiter.set_waits_for_memory(true);
  v1::MemoryHolder& laptop = *waiter.add_memory_holders();
  laptop.mutable_session()->set_client_name("laptop");
  laptop.mutable_session()->set_router("r2");
  laptop.set_bytes(12 << 20);
  add_holder(stalled, holder);
  add_holder(waiter, holder);
  add_holder(stalled, holder);
  EXPECT_EQ(cause(), v1::Diagnosis::CAUSE_ROUTER_MEMORY);
  EXPECT_THAT(diagnose(queue, holder).text(),
              testing::ContainsRegex("holders are laptop.* on connection r2.* with 12.* MiB"));
}

TEST_F(DiagnosisTest, GetsAndFilteredMovesAreNoConsumers) {
  queue.set_consumers(0);
  traffic.set_redeliver_rate(200);
  traffic.set_ack_rate(0.2);
  EXPECT_EQ(cause(), v1::Diagnosis::CAUSE_NO_CONSUMER);
}

TEST_F(DiagnosisTest, FindsTheBacklogOfAConsumerWithoutAPrefetchLimit) {
  queue.set_ready(0);
  traffic.set_publish_rate(5);
  traffic.set_ack_rate(1);
  EXPECT_EQ(cause(), v1::Diagnosis::CAUSE_NONE);
  queue.set_unacked(600);
  EXPECT_EQ(cause(), v1::Diagnosis::CAUSE_GROWING);
}

TEST_F(DiagnosisTest, NamesAStalledConsumerEvenIfOthersKeepUp) {
  queue.set_ready(0);
  traffic.set_ack_rate(100);
  holder.set_held_ms(300'000);
  EXPECT_EQ(cause(), v1::Diagnosis::CAUSE_STALLED_CONSUMER);
}

TEST_F(DiagnosisTest, BlamesGroupsIfConsumersHaveRoom) {
  queue.set_groups(3);
  queue.set_consumer_capacity(1);
  EXPECT_EQ(cause(), v1::Diagnosis::CAUSE_BUSY_GROUPS);
}

TEST_F(DiagnosisTest, ABriefBacklogNeedsNoAttention) {
  EXPECT_FALSE(rank());
  queue.set_head_age_ms(60'000);
  EXPECT_TRUE(rank());
  traffic.set_ack_rate(30);
  EXPECT_FALSE(rank()) << "drains in 20 seconds";
  traffic.set_ack_rate(1);
  EXPECT_TRUE(rank()) << "drains in 10 minutes";
}

TEST_F(DiagnosisTest, AStalledConsumerNeedsAttentionWithoutABacklog) {
  queue.set_ready(0);
  EXPECT_FALSE(rank());
  holder.set_held_ms(300'000);
  EXPECT_TRUE(rank());
}

TEST_F(DiagnosisTest, ALostConsumerIsMoreUrgentThanOldDeadLetters) {
  queue.set_head_age_ms(60'000);
  const int slow = rank().value();
  queue.set_consumers(0);
  EXPECT_GT(rank().value(), slow);
  traffic.set_acked(1);
  EXPECT_LT(rank().value(), slow);
}

TEST_F(DiagnosisTest, AnMqttSessionNeedsNoConsumerButASharedSubscriptionDoes) {
  queue.set_head_age_ms(60'000);
  queue.set_name("mqtt-subscription-sensorqos1");
  EXPECT_TRUE(rank()) << "its connected client is behind";
  queue.set_consumers(0);
  EXPECT_FALSE(rank());
  queue.set_name("mqtt-share-workers/jobs");
  EXPECT_TRUE(rank());
}

TEST_F(DiagnosisTest, ARetryQueueNeedsNoConsumer) {
  queue.set_head_age_ms(60'000);
  queue.set_consumers(0);
  queue.add_effective()->set_name("x-dead-letter-exchange");
  EXPECT_TRUE(rank());
  queue.add_effective()->set_name("x-message-ttl");
  EXPECT_FALSE(rank());
  traffic.set_acked(1);
  EXPECT_TRUE(rank()) << "a work queue with the same settings has lost its consumer";
}

TEST_F(DiagnosisTest, AQueueThatClientsPollNeedsAttentionOnlyIfTheyFallBehind) {
  queue.set_head_age_ms(60'000);
  queue.set_consumers(0);
  queue.set_recent_gets(true);
  traffic.set_ack_rate(30);
  EXPECT_FALSE(rank());
  traffic.set_publish_rate(40);
  EXPECT_TRUE(rank());
}

}  // namespace
}  // namespace segue::router
