#include "router/monitoring/diagnosis.h"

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

}  // namespace
}  // namespace segue::router
