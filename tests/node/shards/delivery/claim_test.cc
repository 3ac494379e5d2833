// Tests the claims of clients whose router has stopped or died.

#include "common/messages/claim_ticket.h"
#include "tests/node/shards/delivery/reclaim_fixture.h"

namespace segue::node {
namespace {

class ClaimTest : public ReclaimFixture {
 protected:
  static constexpr std::chrono::seconds kGrace{30};

  /// Returns the ticket of the delivery `number` that a consumer has received in this attempt.
  static std::uint64_t ticket(std::uint64_t attempt, std::uint64_t number) {
    return ticket_base(attempt) + number;
  }
  /// Subscribes a consumer that claims the deliveries with these tickets.
  Worker claim(PeerId peer, std::uint64_t attempt, const std::vector<std::uint64_t>& tickets = {},
               const std::string& terms = "", const std::string& holder = "jane") {
    std::string text =
        fmt::format("{} holder {{ id: '{}' attempt: {} grace_ms: 30000 {} }}", terms, holder,
                    attempt, fmt::format("tickets: [{}]", fmt::join(tickets, ", ")));
    if (!tickets.empty()) text += fmt::format(" delivered: {}", tickets.size());
    if (!tickets.empty() && !terms.contains("reclaim")) text += " reclaim {}";
    return start(peer, text);
  }
  /// Publishes the bodies, and returns the first attempt of a consumer, with its deliveries.
  Worker hold(const std::vector<std::string>& bodies, const std::string& terms = "") {
    put(bodies);
    Worker worker = claim(kRouter, 1, {}, terms);
    EXPECT_NE(receive(worker), "");
    return worker;
  }
  /// Ends the consumer as a router does that stops.
  void leave(const Worker& worker) {
    center->on_consumer_command(
        worker.peer, text_proto<v1::ConsumerCommand>(
                         fmt::format("consumer: {} unsubscribe {{ requeue: true interrupted: true "
                                     "awaits_claim: true }}",
                                     worker.number)));
    run();
  }
  /// Returns "subscribed", an error code, or an empty string if the consumer has no reply yet.
  std::string state_of(const Worker& worker) {
    pass(Duration::zero());
    if (const auto event = event_of(worker, v1::ConsumerEvent::kCancelled); event.has_cancelled())
      return std::to_string(event.cancelled().code());
    return event_of(worker, v1::ConsumerEvent::kSubscribed).has_subscribed() ? "subscribed" : "";
  }
  bool is_displaced(const Worker& worker) const {
    return event_of(worker, v1::ConsumerEvent::kCancelled).cancelled().cause().reason() ==
           v1::ErrorCause::CONSUMER_DISPLACED;
  }
};

TEST_F(ClaimTest, RenumbersTheNamedDeliveriesAcknowledgesTheAckedAndReleasesTheRest) {
  create();
  hold({"a", "b", "c", "d"});
  break_link();
  pass(kGrace - std::chrono::seconds(1));
  EXPECT_EQ(counts(), "0+4");
  Worker next =
      claim(kOther, 2, {ticket(1, 4), ticket(1, 9), ticket(2, 3), ticket(1, 2)},
            fmt::format("reclaim {{ acked_tickets {{ first: {0} last: {0} }} }}", ticket(1, 1)));
  EXPECT_EQ(answer(next), "1 4");
  EXPECT_EQ(receive(next), "c*");
  pass(kGrace);
  finish(next, 4, 5);
  finish(next, 1, 1, v1::OUTCOME_REQUEUE);
  EXPECT_EQ(receive(next), "d*1");
  EXPECT_EQ(counts(), "0+1");
}

TEST_F(ClaimTest, KeysWaitUntilTheGracePeriodEnds) {
  create_strict();
  leave(hold({"a1", "a2"}));
  Worker other = start(kOther);
  put({"b1"});
  resume_routers();
  pass(kGrace - std::chrono::milliseconds(1));
  EXPECT_EQ(receive(other), "b1");
  pass(std::chrono::milliseconds(1));
  EXPECT_EQ(receive(other), "a1*");
  Worker late = claim(kOther, 2, {ticket(1, 1)});
  EXPECT_EQ(answer(late), "");
}

TEST_F(ClaimTest, AClaimWithoutTicketsReleasesEverythingAtOnce) {
  create();
  leave(hold({"a"}));
  Worker next = claim(kOther, 2);
  EXPECT_EQ(receive(next), "a*");
}

TEST_F(ClaimTest, ARouterCanGiveUpAClaim) {
  create();
  hold({"a"}, "exclusive: true");
  break_link();
  Worker other = start(kOther);
  connect(kRouter);
  claim(kRouter, 1, {}, "receiver: RECEIVER_CANCELLED");
  EXPECT_EQ(state_of(other), "subscribed");
  EXPECT_EQ(receive(other), "a*");
}

TEST_F(ClaimTest, AnotherHolderGetsNothing) {
  create();
  leave(hold({"a"}));
  Worker impostor = claim(kOther, 2, {ticket(1, 1)}, "", "john");
  EXPECT_EQ(answer(impostor), "");
  Worker next = claim(kOther, 2, {ticket(1, 1)});
  EXPECT_EQ(answer(next), "1");
}

TEST_F(ClaimTest, ATicketEndsWithItsDeliveryEvenIfTheConsumerGetsTheMessageAgain) {
  create();
  Worker worker = hold({"a"});
  finish(worker, 1, 1, v1::OUTCOME_REQUEUE);
  EXPECT_EQ(receive(worker), "a*1");
  leave(worker);
  Worker next = claim(kOther, 2, {ticket(1, 1)});
  EXPECT_EQ(answer(next), "");
}

TEST_F(ClaimTest, TakesOverFromAConsumerThatSeemsAlive) {
  create_strict();
  Worker worker = hold({"a1", "a2"}, "exclusive: true");
  Worker next = claim(kOther, 2, {ticket(1, 1)}, "exclusive: true");
  EXPECT_EQ(answer(next), "1");
  EXPECT_TRUE(is_displaced(worker));
  leave(worker);
  break_link();
  finish(next, 1, 1);
  EXPECT_EQ(receive(next), "a2");
  EXPECT_EQ(status(1).consumers(), 1u);
}

TEST_F(ClaimTest, AnOlderAttemptIsRefused) {
  create();
  leave(hold({"a"}));
  Worker newest = claim(kOther, 3, {ticket(1, 1)});
  EXPECT_EQ(answer(newest), "1");
  Worker delayed = claim(kRouter, 2, {ticket(1, 1)});
  EXPECT_EQ(answer(delayed), "no answer");
  EXPECT_TRUE(is_displaced(delayed));
  finish(newest, 1, 1);
}

TEST_F(ClaimTest, ClaimedDeliveriesKeepTheirTicketsForTheNextClaim) {
  create();
  leave(hold({"a", "b", "c"}));
  Worker second = claim(kOther, 2, {ticket(1, 3), ticket(1, 2)});
  EXPECT_EQ(answer(second), "1 2");
  EXPECT_EQ(receive(second), "a*");
  leave(second);
  Worker third =
      claim(kRouter, 3, {ticket(1, 1), ticket(2, 1), ticket(2, 3), ticket(1, 3)},
            fmt::format("reclaim {{ acked_tickets {{ first: {0} last: {0} }} }}", ticket(1, 2)));
  EXPECT_EQ(answer(third), "3 4");
  EXPECT_EQ(third.run(3).first_sequence(), 1u);
  EXPECT_EQ(third.run(4).first_sequence(), 3u);
  EXPECT_EQ(counts(), "0+2");
}

TEST_F(ClaimTest, RepeatedTicketsDoNotShiftTheNextClaim) {
  create();
  leave(hold({"a", "b"}));
  // A router sends the ticket 0 for each delivery of a deleted partition.
  Worker second = claim(kOther, 2, {0, 0, ticket(1, 1), ticket(1, 2)});
  EXPECT_EQ(answer(second), "3 4");
  leave(second);
  Worker third = claim(kRouter, 3, {ticket(1, 2)});
  ASSERT_EQ(answer(third), "1");
  EXPECT_EQ(third.run(1).first_sequence(), 2u);
}

TEST_F(ClaimTest, AClaimedDeliverySurvivesABrokenLinkAndARestart) {
  create();
  leave(hold({"a", "b"}));
  Worker next = claim(kOther, 2, {ticket(1, 2)}, "prefetch_count: 1");
  EXPECT_EQ(answer(next), "1");
  break_link(kOther);
  connect(kOther);
  EXPECT_EQ(reclaim(next), "1");
  crash();
  EXPECT_EQ(reclaim(next), "1");
  resume_routers();
  leave(next);
  Worker third = claim(kRouter, 3, {ticket(1, 2)});
  ASSERT_EQ(answer(third), "1");
  EXPECT_EQ(third.run(1).first_sequence(), 2u);
}

TEST_F(ClaimTest, FailsIfTheNodeCrashesWhileNoRouterHasTheConsumer) {
  create();
  leave(hold({"a"}));
  crash();
  Worker next = claim(kOther, 2, {ticket(1, 1)}, "reclaim { runs { first_number: 1 count: 1 } }");
  resume_routers();
  EXPECT_EQ(answer(next), "");
  EXPECT_EQ(receive(next), "a*");
}

TEST_F(ClaimTest, AnOrderlyRestartKeepsTheDeliveriesTheKeysAndACancelledJob) {
  create_strict();
  leave(hold({"a1", "b1", "c1", "a2", "b2", "c2"}));
  cancel_job(2);
  restart();
  resume_routers();
  Worker other = start(kOther);
  pass(kGrace / 2);
  EXPECT_EQ(receive(other), "");
  Worker next = claim(kRouter, 2, {ticket(1, 2), ticket(1, 1)}, "paused: true");
  unsubscribe(next.number, /*requeue=*/false);
  EXPECT_EQ(answer(next), "1 2");
  const v1::RevokedDeliveries revoked = event_of(next, v1::ConsumerEvent::kRevoked).revoked();
  EXPECT_EQ(revoked.reason(), v1::REVOKE_REASON_CANCELLED);
  EXPECT_EQ(revoked.numbers(0).last(), 1u);
  EXPECT_EQ(receive(other), "c1*");
  finish(next, 1, 1, v1::OUTCOME_REQUEUE);
  EXPECT_EQ(receive(other), "b2*");
  finish(next, 2, 2);
  EXPECT_EQ(receive(other), "a2*");
}

TEST_F(ClaimTest, TwoOrderlyRestartsKeepTheRoleOfAConsumerThatWasAlive) {
  create();
  hold({"a"}, "exclusive: true");
  for (int round = 0; round < 2; ++round) {
    restart();
    resume_routers();
  }
  const Worker other = start(kOther);
  EXPECT_EQ(state_of(other), "");
  Worker next = claim(kOther, 2, {ticket(1, 1)}, "exclusive: true");
  EXPECT_EQ(answer(next), "1");
  EXPECT_EQ(state_of(other), "403");
}

TEST_F(ClaimTest, ARouterThatOutlivesAnOrderlyRestartReclaimsFromTheStoredClaim) {
  create();
  Worker worker = hold({"a", "b"});
  restart();
  worker.run(1).set_state(v1::HeldRun::STATE_ACKED);
  EXPECT_EQ(reclaim(worker), "1 2");
  resume_routers();
  pass(kGrace);
  EXPECT_EQ(counts(), "0+1");
}

TEST_F(ClaimTest, TheGracePeriodKeepsRunningWhileTheNodeIsStopped) {
  using std::chrono::seconds;
  create();
  leave(hold({"a"}));
  pass(seconds(10));
  stop();
  clock.advance(seconds(10));
  crash();
  resume_routers();
  pass(seconds(9));
  EXPECT_EQ(counts(), "0+1");
  pass(seconds(1));
  EXPECT_EQ(counts(), "1+0");
}

TEST_F(ClaimTest, AStoredClaimThatHasExpiredDelaysNothing) {
  create();
  leave(hold({"a"}, "exclusive: true"));
  stop();
  clock.advance(kGrace);
  crash();
  resume_routers();
  Worker other = start(kOther);
  pass(std::chrono::milliseconds(100));
  EXPECT_EQ(receive(other), "a*");
}

TEST_F(ClaimTest, AStoredClaimIsNotUsedAgainAfterItsMessageWasRedelivered) {
  create();
  leave(hold({"a"}));
  restart();
  resume_routers();
  Worker second = claim(kOther, 2);
  EXPECT_EQ(receive(second), "a*");
  crash();
  Worker outdated = claim(kRouter, 3, {ticket(1, 1)});
  resume_routers();
  EXPECT_EQ(answer(outdated), "");
}

TEST_F(ClaimTest, NewConsumersWaitForAnIdleExclusiveOne) {
  create();
  leave(claim(kRouter, 1, {}, "exclusive: true"));
  const Worker other = start(kOther);
  pass(kGrace / 2);
  EXPECT_EQ(state_of(other), "");
  EXPECT_EQ(state_of(claim(kOther, 2, {}, "exclusive: true")), "subscribed");
  EXPECT_EQ(state_of(other), "403");
}

TEST_F(ClaimTest, TheActiveConsumerKeepsItsRoleAndOthersBecomeStandbys) {
  create({{"x-single-active-consumer", "bool_value: true"}});
  Worker early = start(kOther);
  Worker worker = claim(kRouter, 1);
  Worker standby = start(kOther);
  unsubscribe(early.number, /*requeue=*/true, kOther);
  put({"a"});
  EXPECT_EQ(receive(worker), "a");
  break_link();
  Worker newcomer = start(kOther);
  EXPECT_EQ(state_of(newcomer), "subscribed");
  put({"b"});
  pass(kGrace / 2);
  Worker next = claim(kOther, 2, {ticket(1, 1)});
  EXPECT_EQ(answer(next), "1");
  EXPECT_EQ(receive(next), "b");

  leave(next);
  pass(kGrace - std::chrono::milliseconds(1));
  EXPECT_EQ(receive(standby), "");
  pass(std::chrono::milliseconds(1));
  EXPECT_EQ(receive(standby), "a* b*");
  EXPECT_EQ(receive(newcomer), "");
}

TEST_F(ClaimTest, AStandbyThatClaimsStaysAStandby) {
  create({{"x-single-active-consumer", "bool_value: true"}});
  Worker active = start(kOther);
  leave(claim(kRouter, 1));
  put({"a"});
  EXPECT_EQ(receive(active), "a");
  claim(kRouter, 2);
  put({"b"});
  EXPECT_EQ(receive(active), "b");
}

TEST_F(ClaimTest, AMoveKeepsTheDeliveriesTheKeysAndTheRole) {
  create_strict();
  leave(hold({"a1", "a2"}, "exclusive: true"));
  move_shard({kRouter, kOther});
  move_shard({kRouter, kOther});
  const Worker other = start(kOther);
  pass(kGrace / 2);
  EXPECT_EQ(state_of(other), "");
  Worker next = claim(kOther, 2, {ticket(1, 1)}, "exclusive: true");
  EXPECT_EQ(answer(next), "1");
  EXPECT_EQ(receive(next), "");
  finish(next, 1, 1);
  EXPECT_EQ(receive(next), "a2");
}

TEST_F(ClaimTest, AMoveKeepsTheRemainingGracePeriod) {
  using std::chrono::seconds;
  create();
  leave(hold({"a"}));
  pass(seconds(20));
  move_shard({kRouter, kOther});
  pass(seconds(9));
  EXPECT_EQ(counts(), "0+1");
  pass(seconds(1));
  EXPECT_EQ(counts(), "1+0");
}

TEST_F(ClaimTest, AMoveKeepsTheHolderOfALiveConsumer) {
  create();
  hold({"a"});
  move_shard({kRouter, kOther});
  Worker next = claim(kOther, 2, {ticket(1, 1)});
  EXPECT_EQ(answer(next), "1");
}

}  // namespace
}  // namespace segue::node
