// Tests the deliveries of a router whose link breaks while the node keeps running.

#include "node/base/incremental_task_queue.h"
#include "tests/node/shards/delivery/reclaim_fixture.h"

namespace segue::node {
namespace {

using BrokenLinkTest = ReclaimFixture;

TEST_F(BrokenLinkTest, ADeliveryStatesItsPositionsOnlyIfItNeedsASettle) {
  create();
  put({"a", "b", "c"});
  Worker first = start(kRouter);
  EXPECT_EQ(receive(first), "a b c");
  unsubscribe(first.number, /*requeue=*/false);
  finish(first, 1, 1, v1::OUTCOME_RELEASE);
  finish(first, 3, 3, v1::OUTCOME_RELEASE);
  Worker second = start(kRouter, "prefetch_count: 2");
  EXPECT_EQ(receive(second), "a* c*");
  EXPECT_EQ(second.run(1).first_sequence(), 1u);
  EXPECT_EQ(second.run(2).first_sequence(), 3u);
  EXPECT_NE(second.terms.reclaim().generation(), 0u);
  Worker unacknowledged = start(kOther, "no_ack: true");
  put({"d"});
  EXPECT_EQ(receive(unacknowledged), "d");
  EXPECT_EQ(unacknowledged.run(1).lane(), 0u);
}

TEST_F(BrokenLinkTest, TheConsumerKeepsWhatItsRouterReportsAndTheRestReturnsUncounted) {
  create();
  put({"a", "b", "c", "d", "e"});
  Worker worker = start(kRouter, "prefetch_count: 4");
  EXPECT_EQ(receive(worker), "a b c d");
  break_link();
  Worker other = start(kOther, "prefetch_count: 1");
  EXPECT_EQ(receive(other), "e");
  EXPECT_EQ(counts(), "0+5");

  connect(kRouter);
  worker.run(1).set_state(v1::HeldRun::STATE_ACKED);
  worker.forget(3);
  EXPECT_EQ(reclaim(worker), "1 2 4");
  EXPECT_EQ(receive(worker), "c*");
  put({"f", "g"});
  EXPECT_EQ(receive(worker), "f") << "the reclaimed deliveries count towards the prefetch limit";
  finish(worker, 2, 2);
  EXPECT_EQ(receive(worker), "g");
  finish(worker, 4, 7);
  EXPECT_EQ(counts(), "0+1");
}

TEST_F(BrokenLinkTest, TheDeliveriesReturnUncountedWhenTheWaitEnds) {
  create_strict();
  put({"a1", "a2"});
  Worker worker = start(kRouter);
  EXPECT_EQ(receive(worker), "a1");
  pass(AwaitedRouters::kMaxWait);
  Worker other = start(kOther);
  break_link();
  pass(AwaitedRouters::kReservation - std::chrono::milliseconds(1));
  EXPECT_EQ(receive(other), "");
  pass(std::chrono::milliseconds(1));
  EXPECT_EQ(receive(other), "a1*");
  connect(kRouter);
  EXPECT_EQ(reclaim(worker), "");
  EXPECT_EQ(counts(), "1+1");
}

TEST_F(BrokenLinkTest, TheDeliveriesReturnWhenTheRouterResumesWithoutTheirConsumer) {
  create();
  put({"a"});
  Worker worker = start(kRouter);
  EXPECT_EQ(receive(worker), "a");
  break_link();
  connect(kRouter);
  EXPECT_EQ(counts(), "0+1");
  resume_routers();
  EXPECT_EQ(counts(), "1+0");
}

TEST_F(BrokenLinkTest, AnotherRouterCannotReclaimThem) {
  create();
  put({"a"});
  Worker worker = start(kRouter);
  EXPECT_EQ(receive(worker), "a");
  break_link();
  Worker impostor = worker;
  impostor.peer = kOther;
  EXPECT_EQ(reclaim(impostor), "");
  connect(kRouter);
  EXPECT_EQ(reclaim(worker), "1");
}

TEST_F(BrokenLinkTest, AGroupStaysWithItsConsumerUntilItHasSettled) {
  create({{"x-message-groups", "bool_value: true"}});
  put({"a1", "b1", "a2", "b2"});
  Worker worker = start(kRouter, "prefetch_count: 2");
  EXPECT_EQ(receive(worker), "a1 b1");
  break_link();
  Worker other = start(kOther);
  EXPECT_EQ(receive(other), "");
  connect(kRouter);
  worker.forget(2);
  worker.terms.set_prefetch_count(1);
  EXPECT_EQ(reclaim(worker), "1");
  EXPECT_EQ(receive(other), "b1* b2");
  unsubscribe(worker.number, /*requeue=*/false);
  EXPECT_EQ(receive(other), "");
  finish(worker, 1, 1);
  EXPECT_EQ(receive(other), "a2");
}

TEST_F(BrokenLinkTest, AReturningConsumerGetsTheMessagesOfItsGroupsThatArrivedMeanwhile) {
  create({{"x-message-groups", "bool_value: true"}});
  put({"a1"});
  Worker worker = start(kRouter);
  EXPECT_EQ(receive(worker), "a1");
  Worker other = start(kOther);
  break_link();
  put({"a2", "b1"});
  EXPECT_EQ(receive(other), "b1");
  connect(kRouter);
  EXPECT_EQ(reclaim(worker), "1");
  EXPECT_EQ(receive(worker), "a2");
}

TEST_F(BrokenLinkTest, AConsumerMayEndWhileItsUnreportedDeliveriesAreStillReturning) {
  constexpr std::size_t kCount = 3 * IncrementalTaskQueue::kRangesPerIteration;
  create({{"x-message-groups", "bool_value: true"}});
  put(numbered(kCount));
  Worker worker = start(kRouter);
  receive(worker);
  ASSERT_EQ(worker.terms.delivered(), kCount);
  Worker other = start(kOther);
  break_link();
  connect(kRouter);
  worker.terms.mutable_reclaim()->mutable_runs()->DeleteSubrange(1, kCount - 1);
  send_subscribe(worker);
  unsubscribe(worker.number, /*requeue=*/true);
  run_until_idle();
  EXPECT_EQ(take_bodies(other.number, kOther), numbered(kCount));
}

TEST_F(BrokenLinkTest, ACancelledConsumerAndGetsReclaimToo) {
  create();
  put({"a", "b", "c"});
  Worker cancelled = start(kRouter, "prefetch_count: 1");
  EXPECT_EQ(receive(cancelled), "a");
  unsubscribe(cancelled.number, /*requeue=*/false);
  Worker gets{kRouter, 50, text_proto<v1::Subscribe>("queue_id: 1 receiver: RECEIVER_GETS")};
  record(gets, get(gets.number, 1).reply.delivery());
  break_link();
  move_shard({kOther});
  connect(kRouter);
  cancelled.terms.set_receiver(v1::Subscribe::RECEIVER_CANCELLED);
  cancelled.terms.set_prefetch_count(0);
  EXPECT_EQ(reclaim(cancelled), "1");
  EXPECT_EQ(reclaim(gets), "1");
  resume_routers();
  EXPECT_EQ(receive(cancelled), "");
  EXPECT_FALSE(event_of(gets, v1::ConsumerEvent::kSubscribed).has_subscribed());
  EXPECT_EQ(status(1).consumers(), 0u);
  record(gets, get(gets.number, 1).reply.delivery());
  finish(cancelled, 1, 1);
  finish(gets, 1, 2);
  EXPECT_EQ(counts(), "0+0");
}

TEST_F(BrokenLinkTest, AJobThatIsCancelledMeanwhileIsRevokedAfterTheAnswer) {
  create_strict();
  put({"a1", "a2"});
  Worker worker = start(kRouter);
  EXPECT_EQ(receive(worker), "a1");
  break_link();
  cancel_job(1);
  connect(kRouter);
  EXPECT_EQ(reclaim(worker), "1");
  EXPECT_EQ(event_of(worker, v1::ConsumerEvent::kRevoked).revoked().ShortDebugString(),
            text_proto<v1::RevokedDeliveries>(
                "reason: REVOKE_REASON_CANCELLED numbers { first: 1 last: 1 }")
                .ShortDebugString());
  EXPECT_EQ(receive(worker), "");
  finish(worker, 1, 1, v1::OUTCOME_REQUEUE);
  EXPECT_EQ(receive(worker), "a2");
}

TEST_F(BrokenLinkTest, AReclaimRestartsTheConsumerTimeout) {
  using std::chrono::milliseconds;
  create();
  put({"a"});
  Worker worker = start(kRouter, "ack_timeout_ms: 1000");
  EXPECT_EQ(receive(worker), "a");
  received(worker.number, 1);
  break_link();
  pass(milliseconds(2000));
  connect(kRouter);
  EXPECT_EQ(reclaim(worker), "1");
  pass(milliseconds(900));
  EXPECT_EQ(receive(worker), "");
  pass(milliseconds(300));
  EXPECT_EQ(receive(worker), "a*1");
}

TEST_F(BrokenLinkTest, AQueueCanBeDeletedWhileItsConsumerIsAbsent) {
  create_strict();
  put({"a1"});
  Worker worker = start(kRouter);
  EXPECT_EQ(receive(worker), "a1");
  break_link();
  center->remove_queue(QueueId{1});
  connect(kRouter);
  EXPECT_EQ(reclaim(worker), "no answer");
  EXPECT_EQ(event_of(worker, v1::ConsumerEvent::kCancelled).cancelled().code(), 404u);
  resume_routers();
}

TEST_F(BrokenLinkTest, SkipsRunsThatAreOutOfOrderOrWereNeverDelivered) {
  create();
  put({"a", "b", "c"});
  Worker worker = start(kRouter);
  EXPECT_EQ(receive(worker), "a b c");
  break_link();
  connect(kRouter);
  *worker.terms.mutable_reclaim() = text_proto<v1::Reclaim>(
      "runs { count: 2 } runs { first_number: 1 } runs { first_number: 2 count: 1 } "
      "runs { first_number: 1 count: 2 } runs { first_number: 3 count: 2 } "
      "runs { first_number: 18446744073709551615 count: 5 }");
  EXPECT_EQ(reclaim(worker), "2");
  EXPECT_EQ(receive(worker), "a* c*");
}

}  // namespace
}  // namespace segue::node
