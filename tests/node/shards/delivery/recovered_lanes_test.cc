// Tests the deliveries that routers reclaim from a shard which has recovered from its log.

#include "tests/node/shards/delivery/reclaim_fixture.h"

namespace segue::node {
namespace {

class RecoveredLanesTest : public ReclaimFixture {
 protected:
  /// Publishes the bodies, and returns a consumer that holds the first `count` deliveries.
  Worker hold(const std::vector<std::string>& bodies, std::uint32_t count, PeerId peer = kRouter) {
    put(bodies);
    Worker worker = start(peer, fmt::format("prefetch_count: {}", count));
    receive(worker);
    EXPECT_EQ(worker.terms.delivered(), count);
    return worker;
  }
};

TEST_F(RecoveredLanesTest, NothingIsDeliveredUntilAllRoutersHaveReported) {
  create();
  Worker worker = hold({"a", "b", "c", "d", "e"}, 4);
  Worker other = start(kOther, "prefetch_count: 1");
  EXPECT_EQ(receive(other), "e");
  crash();
  other.terms.set_prefetch_count(9);
  EXPECT_EQ(reclaim(other), "1");
  center->on_consumers_resumed(kOther);
  EXPECT_EQ(receive(other), "");
  worker.forget(1);
  worker.forget(3);
  worker.terms.set_prefetch_count(2);
  EXPECT_EQ(reclaim(worker), "2 4");
  EXPECT_EQ(counts(), "2+3");
  resume_routers();
  EXPECT_EQ(receive(other), "a* c*");
  finish(worker, 2, 2);
  finish(worker, 4, 4, v1::OUTCOME_REQUEUE);
  finish(other, 1, 3);
  crash();
  resume_routers();
  EXPECT_EQ(drain(), std::vector<std::string>{"d"});
}

TEST_F(RecoveredLanesTest, ARouterThatMissesTheWaitReclaimsNothing) {
  create();
  Worker worker = hold({"a"}, 1);
  crash();
  center->on_consumers_resumed(kOther);
  pass(AwaitedRouters::kMaxWait);
  EXPECT_EQ(reclaim(worker), "");
  EXPECT_EQ(receive(worker), "a*");
}

TEST_F(RecoveredLanesTest, ADeliveryThatWasGivenAwayBeforeTheRestartIsNotReclaimed) {
  create();
  Worker worker = hold({"a", "b"}, 1);
  Worker other = start(kOther);
  EXPECT_EQ(receive(other), "b");
  break_link();
  pass(AwaitedRouters::kMaxWait);
  EXPECT_EQ(receive(other), "a*");
  crash();
  EXPECT_EQ(reclaim(worker), "");
  EXPECT_EQ(reclaim(other), "1 2");
}

TEST_F(RecoveredLanesTest, OnlyOneConsumerGetsAMessage) {
  create();
  Worker worker = hold({"a"}, 1);
  Worker twin = worker;
  twin.peer = kOther;
  crash();
  EXPECT_EQ(reclaim(worker), "1");
  EXPECT_EQ(reclaim(twin), "");
  EXPECT_EQ(counts(), "0+1");
}

TEST_F(RecoveredLanesTest, TheGenerationSurvivesACheckpointAndMessagesMayBeOnlyOnDisk) {
  create();
  Worker worker = hold({"a", "b", "c", "d"}, 3);
  checkpoint();
  ASSERT_TRUE(disk.log().empty());
  ASSERT_EQ(disk.stored_sequences(QueueId{1}).size(), 4u);
  crash();
  worker.forget(1);
  EXPECT_EQ(reclaim(worker), "2 3");
  EXPECT_EQ(status(1).bytes(), 4u);
  resume_routers();
  EXPECT_EQ(receive(worker), "a*");
  finish(worker, 3, 3, v1::OUTCOME_REQUEUE);
  finish(worker, 2, 2);
  EXPECT_EQ(receive(worker), "c*1 d*");
  finish(worker, 4, 6);
  EXPECT_EQ(status(1).bytes(), 0u);
}

TEST_F(RecoveredLanesTest, AReclaimLogsTheNewGenerationForTheNextRestart) {
  create();
  Worker worker = hold({"a"}, 1);
  for (int round = 0; round < 3; ++round) {
    crash();
    const std::uint64_t generation = worker.terms.reclaim().generation();
    EXPECT_EQ(reclaim(worker), "1") << round;
    EXPECT_NE(worker.terms.reclaim().generation(), generation);
  }
}

TEST_F(RecoveredLanesTest, ADeliveryOfAnOldMessageLogsTheGeneration) {
  create();
  hold({"a"}, 1);
  crash();
  resume_routers();
  Worker worker = start(kRouter);
  EXPECT_EQ(receive(worker), "a*");
  crash();
  crash();
  EXPECT_EQ(reclaim(worker), "1") << "a leader that does nothing leaves the generation as it is";
}

TEST_F(RecoveredLanesTest, AMoveGivesTheDeliveriesItsGeneration) {
  create();
  Worker worker = hold({"a"}, 1);
  move_shard({kRouter, kOther});
  Worker uninformed = worker;
  uninformed.peer = kOther;
  worker.terms.mutable_reclaim()->set_generation(
      event_of(worker, v1::ConsumerEvent::kGeneration).generation());
  crash();
  EXPECT_EQ(reclaim(uninformed), "");
  EXPECT_EQ(reclaim(worker), "1");
}

TEST_F(RecoveredLanesTest, TheWaitContinuesAfterAMove) {
  create();
  Worker worker = hold({"a"}, 1);
  Worker other = start(kOther);
  crash();
  send_subscribe(other);
  move_shard({kOther});
  EXPECT_EQ(receive(other), "");
  EXPECT_EQ(reclaim(worker), "1");
}

TEST_F(RecoveredLanesTest, RefusesAnotherGenerationOrAnotherQueue) {
  create();
  declare(2);
  const Worker worker = hold({"a"}, 1);
  crash();
  std::vector<Worker> wrong(4, worker);
  wrong[0].terms.mutable_reclaim()->set_generation(0);
  wrong[1].terms.mutable_reclaim()->set_generation(worker.terms.reclaim().generation() + 1);
  wrong[2].terms.set_queue_id(2);
  wrong[3].run(1).set_first_sequence(UINT64_MAX);
  for (std::size_t i = 0; i < wrong.size(); ++i) {
    wrong[i].number = 100 + i;
    EXPECT_EQ(reclaim(wrong[i]), "") << i;
  }
  EXPECT_EQ(counts(), "1+0");
}

TEST_F(RecoveredLanesTest, ANewMessageAtThePositionOfAnUnloggedOneIsNotReclaimed) {
  create();
  Worker worker = start(kRouter, "prefetch_count: 4");
  put({"a"});
  put({"b", "c"}, /*confirmed=*/false);
  EXPECT_EQ(receive(worker), "a b c");
  worker.run(3).set_state(v1::HeldRun::STATE_ACKED);
  crash();
  ASSERT_EQ(counts(), "1+0");
  put({"x", "y"});
  EXPECT_EQ(reclaim(worker), "1");
  resume_routers();
  EXPECT_EQ(receive(worker), "x y");
  EXPECT_EQ(worker.run(4).first_sequence(), 2u);
}

TEST_F(RecoveredLanesTest, APositionThatWasReusedBetweenTwoRestartsIsNotReclaimed) {
  create();
  Worker worker = start(kRouter, "prefetch_count: 4");
  put({"a"});
  put({"b"}, /*confirmed=*/false);
  EXPECT_EQ(receive(worker), "a b");
  crash();
  ASSERT_EQ(counts(), "1+0");
  resume_routers();
  put({"x"});
  Worker other = start(kOther);
  EXPECT_EQ(receive(other), "a* x");
  ASSERT_EQ(other.run(2).first_sequence(), worker.run(2).first_sequence());
  crash();
  worker.run(2).set_state(v1::HeldRun::STATE_ACKED);
  EXPECT_EQ(reclaim(worker), "");
  resume_routers();
  EXPECT_EQ(receive(worker), "a* x*");
}

TEST_F(RecoveredLanesTest, APurgedMessageIsNotReclaimed) {
  create();
  Worker worker = hold({"a"}, 1);
  crash();
  purge(1);
  put({"x"});
  EXPECT_EQ(reclaim(worker), "");
  EXPECT_EQ(counts(), "1+0");
}

TEST_F(RecoveredLanesTest, ATransientQueueKeepsItsDeliveriesOnlyThroughAnOrderlyStop) {
  create({}, /*durable=*/false);
  Worker worker = hold({"a", "b"}, 1);
  restart();
  EXPECT_EQ(reclaim(worker), "1");
  resume_routers();
  EXPECT_EQ(counts(), "1+1");
  crash();
  put({"x"});
  EXPECT_EQ(reclaim(worker), "");
  resume_routers();
  EXPECT_EQ(receive(worker), "x");
}

TEST_F(RecoveredLanesTest, RepeatsAnAcknowledgementThatWasNeverLogged) {
  create_strict();
  Worker worker = hold({"a1", "a2", "a3"}, 1);
  disk.commit_on_flush = false;
  settle(worker.number, 1, 1);
  worker.run(1).set_state(v1::HeldRun::STATE_ACKED);
  EXPECT_EQ(receive(worker), "a2");
  disk.commit_on_flush = true;
  crash();
  ASSERT_EQ(counts(), "3+0");
  EXPECT_EQ(reclaim(worker), "1 2");
  resume_routers();
  pass(std::chrono::milliseconds(10));
  EXPECT_EQ(receive(worker), "");
  crash();
  EXPECT_EQ(counts(), "2+0");
  EXPECT_EQ(reclaim(worker), "2") << "the acknowledgement is in the log now";
}

TEST_F(RecoveredLanesTest, ReclaimedDeliveriesBlockTheirKeysAndSkippedOnesStayInOrder) {
  create_strict();
  Worker worker = hold({"a1", "a2", "b1", "b2", "c1", "c2"}, 3);
  Worker other = start(kOther);
  checkpoint();
  crash();
  worker.forget(2);
  worker.terms.set_receiver(v1::Subscribe::RECEIVER_CANCELLED);
  EXPECT_EQ(reclaim(worker), "1 3");
  send_subscribe(other);
  resume_routers();
  EXPECT_EQ(receive(other), "b1*");
  finish(worker, 3, 3);
  EXPECT_EQ(receive(other), "c2*");
  finish(worker, 1, 1, v1::OUTCOME_REQUEUE);
  EXPECT_EQ(receive(other), "a1*1");
  finish(other, 1, 3);
  EXPECT_EQ(receive(other), "a2* b2*");
}

TEST_F(RecoveredLanesTest, AGroupNeverGetsTwoOwners) {
  create({{"x-message-groups", "bool_value: true"}});
  Worker worker = hold({"a1", "a2"}, 2);
  Worker other = worker;
  other.peer = kOther;
  worker.forget(2);
  other.forget(1);
  crash();
  EXPECT_EQ(reclaim(worker), "1");
  EXPECT_EQ(reclaim(other), "");
  resume_routers();
  EXPECT_EQ(receive(other), "");
  EXPECT_EQ(receive(worker), "a2*");
}

TEST_F(RecoveredLanesTest, ReclaimsFromEachPriority) {
  create({{"x-max-priority", "int_value: 5"}});
  Worker worker = hold({"0a", "0b", "5a", "5b", "2a"}, 4);
  crash();
  worker.forget(1);
  EXPECT_EQ(reclaim(worker), "2 3 4");
  resume_routers();
  EXPECT_EQ(receive(worker), "5a*");
  finish(worker, 2, 5);
  EXPECT_EQ(receive(worker), "0b*");
}

TEST_F(RecoveredLanesTest, MessagesExpireOnlyAfterTheWait) {
  create({{"x-message-ttl", "int_value: 1000"}});
  Worker worker = hold({"a", "b", "c"}, 2);
  clock.advance(std::chrono::seconds(2));
  crash();
  pass(std::chrono::seconds(2));
  EXPECT_EQ(counts(), "3+0");
  worker.forget(1);
  EXPECT_EQ(reclaim(worker), "2");
  unsubscribe(worker.number, /*requeue=*/false);
  resume_routers();
  pass(std::chrono::seconds(1));
  EXPECT_EQ(counts(), "0+1");
}

TEST_F(RecoveredLanesTest, TheLengthLimitDropsOnlyAfterTheWait) {
  create({{"x-max-length", "int_value: 2"}});
  Worker worker = hold({"a", "b"}, 2);
  put({"c", "d"});
  crash();
  pass(std::chrono::seconds(1));
  EXPECT_EQ(counts(), "4+0");
  worker.forget(1);
  worker.terms.set_receiver(v1::Subscribe::RECEIVER_CANCELLED);
  EXPECT_EQ(reclaim(worker), "2");
  resume_routers();
  EXPECT_EQ(counts(), "2+1");
  EXPECT_EQ(drain(), (std::vector<std::string>{"c", "d"}));
}

TEST_F(RecoveredLanesTest, ACancelledJobBlocksItsKeyAgainAndIsNeverRedelivered) {
  create_strict();
  Worker worker = hold({"a1", "a2"}, 1);
  Worker other = start(kOther);
  cancel_job(1);
  worker.run(1).set_state(v1::HeldRun::STATE_CANCELLED);
  worker.terms.set_receiver(v1::Subscribe::RECEIVER_CANCELLED);
  crash();
  send_subscribe(other);
  EXPECT_EQ(reclaim(worker), "1");
  EXPECT_EQ(event_of(worker, v1::ConsumerEvent::kRevoked).revoked().reason(),
            v1::REVOKE_REASON_CANCELLED);
  resume_routers();
  EXPECT_EQ(receive(other), "");
  finish(worker, 1, 1, v1::OUTCOME_REQUEUE);
  EXPECT_EQ(receive(other), "a2*");
  EXPECT_EQ(counts(), "0+1");
}

TEST_F(RecoveredLanesTest, ACancelledJobBlocksItsKeyEvenIfTheQueueWasEmpty) {
  create_strict();
  Worker worker = hold({"a1"}, 1);
  Worker other = start(kOther);
  cancel_job(1);
  worker.run(1).set_state(v1::HeldRun::STATE_CANCELLED);
  crash();
  send_subscribe(other);
  put({"a2"});
  EXPECT_EQ(receive(other), "");
  EXPECT_EQ(reclaim(worker), "1");
}

TEST_F(RecoveredLanesTest, ALastValueQueueAnswersOnceItsIndexIsRebuilt) {
  create({{"x-last-value", "bool_value: true"}, {"x-key-source", "string_value: 'routing-key'"}});
  Worker worker = hold({"a1", "b1", "c1"}, 3);
  put({"b2"});
  checkpoint();
  disk.finish_on_poll = false;
  crash();
  worker.run(3).set_state(v1::HeldRun::STATE_ACKED);
  EXPECT_EQ(reclaim(worker), "no answer");
  resume_routers();
  disk.finish_on_poll = true;
  pass(std::chrono::milliseconds(100));
  pass(std::chrono::milliseconds(100));
  EXPECT_EQ(answer(worker), "1 3") << "the log has removed the replaced value";
  EXPECT_EQ(receive(worker), "b2*");
  put({"a2"});
  finish(worker, 1, 1, v1::OUTCOME_REQUEUE);
  EXPECT_EQ(receive(worker), "a2");
  EXPECT_EQ(counts(), "0+2");
}

}  // namespace
}  // namespace segue::node
