#include "router/delivery/reclaims.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <cstdint>
#include <string>
#include <utility>
#include <vector>

#include "common/messages/claim_ticket.h"
#include "tests/fakes/text_proto.h"
#include "tests/router/delivery/delivery_path_fixture.h"

namespace segue::router {
namespace {

/// Describes the frames to the client and to the nodes as short texts.
class ReclaimsTest : public DeliveryPathTest {
 protected:
  static constexpr std::uint64_t kPartition = 100;

  void ask(const std::string& request) { client->request(1, text_proto<v1::Request>(request)); }
  void node_event(const std::string& node, std::uint64_t id, const std::string& event) {
    from_node(node, text_proto<v1::NodeFrame>(fmt::format(
                        "consumer_events {{ events {{ consumer: {} {} }} }}", id, event)));
  }
  /// Starts consumer 7 on queue `a`, gives it `count` deliveries, and returns its subscription.
  std::uint64_t hold(std::uint32_t count) {
    const std::uint64_t id = start_consumer(7);
    deliver(id, 1, count);
    client->next();
    return id;
  }
  /// Breaks the link to n1, and returns the first Subscribe on the new link.
  v1::Subscribe reconnect() {
    down("n1");
    n1.frames.clear();
    up("n1");
    return n1.commands().at(0).subscribe();
  }
  /// Gets a message from queue `a`, which the node numbers `number`. Returns the subscription.
  std::uint64_t get(std::uint64_t number) {
    ask("get { queue: 'a' }");
    const v1::QueueRequest request = n1.requests().at(0);
    v1::QueueReply reply;
    reply.set_request_id(request.request_id());
    *reply.mutable_delivery() =
        delivery(request.get().consumer(), number, 1, "").deliveries().deliveries(0);
    queue_reply("n1", reply);
    EXPECT_TRUE(client->next_reply().get_ok().found());
    return request.get().consumer();
  }
  /// Gives queue `a` two partitions: the queue itself on n1, and kPartition on n2.
  void partition() {
    v1::QueueDefinition queue = queues["a"];
    *queue.add_partitions() = text_proto<v1::Partition>(fmt::format("id: {} count: 2", a));
    *queue.add_partitions() =
        text_proto<v1::Partition>(fmt::format("id: {} index: 1 count: 2 shard: 2", kPartition));
    *next_entry().add_changes()->mutable_queue_updated() = queue;
    feed();
  }
  /// Starts consumer 7 on two empty partitions, and returns their subscriptions.
  std::pair<std::uint64_t, std::uint64_t> consume_partitions(std::uint32_t prefetch) {
    partition();
    ask(fmt::format("consume {{ queue: 'a' consumer: 7 prefetch_count: {} }}", prefetch));
    const std::pair ids{n1.commands().at(0).consumer(), n2.commands().at(0).consumer()};
    subscribed("n1", ids.first);
    subscribed("n2", ids.second);
    // The partitions keep their room until they have answered that they are empty.
    for (int round = 0; round < 6; ++round) {
      advance(std::chrono::milliseconds(100));
      for (FakeNode* node : {&n1, &n2}) {
        for (const v1::QueueRequest& request : node->requests()) {
          v1::QueueReply reply;
          reply.set_request_id(request.request_id());
          queue_reply(node == &n1 ? "n1" : "n2", reply);
        }
      }
    }
    EXPECT_EQ(told(), "reply 0");
    return ids;
  }
  void close_session() { client->send(text_proto<v1::ClientFrame>("close {}")); }

  static std::string runs_of(const v1::Subscribe& terms) {
    std::vector<std::string> runs;
    for (const v1::HeldRun& run : terms.reclaim().runs()) {
      constexpr const char* kStates[] = {"", " acked", " cancelled"};
      runs.push_back(fmt::format("{}-{}@{}{}", run.first_number(),
                                 run.first_number() + run.count() - 1, run.first_sequence(),
                                 kStates[run.state()]));
    }
    return fmt::to_string(fmt::join(runs, ", "));
  }
  static std::string settles_of(const std::vector<v1::PeerSettle>& settles) {
    std::vector<std::string> parts;
    for (const v1::PeerSettle& settle : settles) {
      for (const v1::SettledTags& one : settle.settled()) {
        parts.push_back(fmt::format("{} {}", v1::Outcome_Name(one.outcome()).substr(8),
                                    text_of(std::vector{one.tags()})));
      }
    }
    return fmt::to_string(fmt::join(parts, ", "));
  }
  /// Removes and describes the client's frames, except heartbeats.
  std::string told() {
    std::vector<std::string> parts;
    while (!client->quiet()) {
      const v1::RouterFrame frame = client->next();
      if (frame.has_revoked()) {
        parts.push_back(fmt::format("{} {}",
                                    v1::RevokeReason_Name(frame.revoked().reason()).substr(14),
                                    text_of(frame.revoked().tags())));
      } else if (frame.has_settle_ok()) {
        parts.push_back(fmt::format("settle {}: {}", frame.settle_ok().confirm_id(),
                                    frame.settle_ok().error().code()));
      } else if (frame.has_deliver()) {
        parts.push_back(fmt::format("deliver {}", frame.deliver().first_tag()));
      } else if (frame.has_reply()) {
        parts.push_back(fmt::format("reply {}", frame.reply().error().code()));
      } else if (!frame.has_heartbeat()) {
        parts.push_back(frame.ShortDebugString());
      }
    }
    return fmt::to_string(fmt::join(parts, ", "));
  }
};

// ---- a node fails

TEST_F(ReclaimsTest, ReportsWhatTheClientHoldsAndWhatItHasJustAcknowledged) {
  const std::uint64_t id = hold(7);
  settle(7, 1, 1);
  settle(7, 2, 2, 0, v1::OUTCOME_REQUEUE);
  settle(7, 6, 6, 0, v1::OUTCOME_EXTEND);
  node_event("n1", id, "revoked { reason: REVOKE_REASON_TIMED_OUT numbers { first: 3 last: 3 } }");
  node_event("n1", id, "revoked { reason: REVOKE_REASON_CANCELLED numbers { first: 4 last: 4 } }");
  const v1::Subscribe terms = reconnect();
  EXPECT_EQ(runs_of(terms), "1-1@101 acked, 4-4@104 cancelled, 5-7@105");
  EXPECT_EQ(terms.reclaim().generation(), kGeneration);
  EXPECT_EQ(terms.delivered(), 7u);
}

TEST_F(ReclaimsTest, RevokesOnlyWhatTheAnswerLacks) {
  const std::uint64_t id = hold(5);
  settle(7, 5, 5);
  reconnect();
  EXPECT_EQ(told(), "");
  reclaimed("n2", id, {});
  EXPECT_EQ(told(), "") << "n2 does not serve the queue";
  reclaimed("n1", id, {{2, 2}, {4, 4}});
  EXPECT_EQ(told(), "REQUEUED 1,3");
  reclaimed("n1", id, {});
  EXPECT_EQ(told(), "") << "nothing was asked";
  settle(7, 1, 4);
  EXPECT_EQ(settles_of(n1.settles()), "ACK 2, ACK 4");
}

TEST_F(ReclaimsTest, TheNextReportHasTheGenerationOfTheAnswerOrOfAMove) {
  const std::uint64_t id = hold(3);
  reconnect();
  reclaimed("n1", id, {{2, 3}}, 20);
  v1::Subscribe terms = reconnect();
  EXPECT_EQ(terms.reclaim().generation(), 20u);
  EXPECT_EQ(runs_of(terms), "2-3@102");
  reclaimed("n1", id, {{2, 3}}, 20);
  settle(7, 2, 2);
  node_event("n1", id, "generation: 21");
  terms = reconnect();
  EXPECT_EQ(terms.reclaim().generation(), 21u);
  EXPECT_EQ(runs_of(terms), "3-3@103");
}

TEST_F(ReclaimsTest, SettlesWaitForTheAnswerThroughASecondFailure) {
  const std::uint64_t id = hold(4);
  down("n1");
  settle(7, 1, 1, 50);
  settle(7, 2, 2, 0, v1::OUTCOME_REQUEUE);
  up("n1");
  settle(7, 2, 3);
  EXPECT_EQ(settles_of(n1.settles()), "");
  EXPECT_EQ(runs_of(reconnect()), "1-4@101");
  EXPECT_EQ(told(), "");
  reclaimed("n1", id, {{1, 4}});
  const auto settles = n1.settles();
  EXPECT_EQ(settles_of(settles), "ACK 1, REQUEUE 2, ACK 3");
  EXPECT_EQ(told(), "");
  settle_ok("n1", id, settles.at(0).confirm_id());
  EXPECT_EQ(told(), "settle 50: 0");
}

TEST_F(ReclaimsTest, APostponedSettleFailsIfItsDeliveryIsLost) {
  const std::uint64_t id = hold(2);
  reconnect();
  settle(7, 1, 1, 50);
  reclaimed("n1", id, {{2, 2}});
  EXPECT_TRUE(told().ends_with("settle 50: 600"));
  EXPECT_EQ(settles_of(n1.settles()), "");
}

TEST_F(ReclaimsTest, APostponedSettleTimesOutButStillCounts) {
  const std::uint64_t id = hold(1);
  down("n1");
  settle(7, 1, 1, 50);
  advance(config.timeouts.request - seconds(1));
  EXPECT_EQ(told(), "");
  advance(seconds(1));
  EXPECT_EQ(told(), "settle 50: 600");
  up("n1");
  reclaimed("n1", id, {{1, 1}});
  const auto settles = n1.settles();
  EXPECT_EQ(settles_of(settles), "ACK 1");
  EXPECT_EQ(settles.at(0).confirm_id(), 0u);
  EXPECT_EQ(told(), "");
}

TEST_F(ReclaimsTest, AnExtensionSucceedsAtOnceDuringAnOutage) {
  const std::uint64_t id = hold(1);
  reconnect();
  settle(7, 1, 1, 50, v1::OUTCOME_EXTEND);
  EXPECT_EQ(told(), "settle 50: 0");
  reclaimed("n1", id, {{1, 1}});
  EXPECT_EQ(settles_of(n1.settles()), "");
}

TEST_F(ReclaimsTest, ADeletedQueueEndsThePostponedSettles) {
  const std::uint64_t id = hold(2);
  reconnect();
  settle(7, 1, 1, 50);
  cancelled("n1", id, Code::kNotFound);
  EXPECT_TRUE(told().starts_with("settle 50: 404, QUEUE_DELETED"));
  close_session();
  EXPECT_EQ(router->retained_count(), 0u);
}

TEST_F(ReclaimsTest, ACancelledConsumerReclaimsAndEndsWithItsLastSettle) {
  const std::uint64_t id = hold(2);
  down("n1");
  cancel(7, 2);
  settle(7, 1, 2, 50);
  EXPECT_EQ(told(), "reply 0");
  const std::size_t retained = router->retained_count();
  up("n1");
  const v1::Subscribe terms = n1.commands().at(0).subscribe();
  EXPECT_EQ(terms.receiver(), v1::Subscribe::RECEIVER_CANCELLED);
  EXPECT_EQ(runs_of(terms), "1-2@101");
  reclaimed("n1", id, {{1, 2}});
  const auto settles = n1.settles();
  EXPECT_EQ(settles_of(settles), "ACK 1-2");
  settle_ok("n1", id, settles.at(0).confirm_id());
  EXPECT_EQ(told(), "settle 50: 0");
  EXPECT_EQ(router->retained_count(), retained - 2) << "the subscription and the confirm";
}

TEST_F(ReclaimsTest, GetsAreReclaimedAndTheirNumbersContinue) {
  const std::uint64_t id = get(1);
  get(2);
  const v1::Subscribe terms = reconnect();
  EXPECT_EQ(terms.receiver(), v1::Subscribe::RECEIVER_GETS);
  EXPECT_EQ(terms.delivered(), 2u);
  EXPECT_EQ(runs_of(terms), "1-2@101");
  settle(0, 2, 2);
  EXPECT_EQ(settles_of(n1.settles()), "");
  reclaimed("n1", id, {{2, 2}});
  EXPECT_EQ(told(), "REQUEUED 1");
  get(3);
  settle(0, 3, 3);
  EXPECT_EQ(settles_of(n1.settles()), "ACK 2, ACK 3");
  settle(0, 1, 1, 50);
  EXPECT_EQ(told(), "settle 50: 600");
}

TEST_F(ReclaimsTest, AGetThatWaitedForTheNodeFollowsTheReportOfTheEarlierOnes) {
  get(1);
  // Only the requests of a replicated shard wait for its node.
  *next_entry().add_changes() =
      text_proto<v1::CatalogChange>("shard_assigned { mode: MODE_REPLICATED node: 'n1' epoch: 1 }");
  feed();
  down("n1");
  ask("get { queue: 'a' }");
  n2.frames.clear();
  from_node("n2", text_proto<v1::NodeFrame>("state { shards { epoch: 2 leads: true } }"));
  v1::QueueReply joined;
  joined.set_request_id(n2.requests().at(0).request_id());
  queue_reply("n2", joined);
  std::string order;
  for (const FakeNode::Sent& sent : n2.frames) {
    for (const v1::ConsumerCommand& command : sent.frame.consumers().commands())
      order += command.has_subscribe() ? "subscribe " : "";
    for (const v1::QueueRequest& request : sent.frame.queue_requests().requests())
      order += request.has_get() ? "get " : "";
  }
  EXPECT_EQ(order, "subscribe get ");
}

TEST_F(ReclaimsTest, GetsAreRevokedIfTheNodeRefusesTheirSubscription) {
  const std::uint64_t id = get(1);
  reconnect();
  settle(0, 1, 1, 50);
  cancelled("n1", id, Code::kNotFound);
  EXPECT_EQ(told(), "settle 50: 600");
}

TEST_F(ReclaimsTest, EachPartitionReclaimsByItsOwnNumbers) {
  const auto [first, second] = consume_partitions(100);
  from_node("n2", delivery(second, 1, 1, ""));
  deliver(first, 1, 1);
  deliver(first, 2, 2);
  EXPECT_EQ(told(), "deliver 1, deliver 2, deliver 3");
  EXPECT_EQ(runs_of(reconnect()), "1-3@101");
  settle(7, 1, 4);
  EXPECT_EQ(settles_of(n2.settles()), "ACK 1");
  EXPECT_EQ(settles_of(n1.settles()), "");
  reclaimed("n1", first, {{1, 1}, {3, 3}});
  EXPECT_EQ(settles_of(n1.settles()), "ACK 1, ACK 3");
  EXPECT_EQ(told(), "") << "the client has settled the lost delivery";
}

TEST_F(ReclaimsTest, ReclaimedDeliveriesKeepTheirRoomInASharedPrefetchLimit) {
  const auto [first, second] = consume_partitions(2);
  deliver(first, 1, 3);
  EXPECT_EQ(told(), "deliver 1, deliver 2");
  EXPECT_EQ(runs_of(reconnect()), "1-2@101") << "the third has never left the router";
  from_node("n2", delivery(second, 1, 1, ""));
  EXPECT_EQ(told(), "");
  reclaimed("n1", first, {{2, 2}});
  advance(std::chrono::milliseconds(10));
  EXPECT_EQ(told(), "REQUEUED 1, deliver 3");
  settle(7, 2, 3);
  EXPECT_EQ(settles_of(n1.settles()), "ACK 2");
  EXPECT_EQ(settles_of(n2.settles()), "ACK 1");
}

// ---- a client claims

class RouterClaimsTest : public ReclaimsTest {
 protected:
  static constexpr std::string_view kSecret = "0123456789abcdef";

  void claim(const std::string& tickets = "", const std::string& consume = "queue: 'a'") {
    ask(fmt::format("consume {{ consumer: {} {} claim {{ secret: '{}' attempt: 2 {} }} }}",
                    ++consumer_number, consume, kSecret, tickets));
  }
  /// Starts a consumer that announces claims and holds one delivery. Returns its subscription.
  std::uint64_t hold_claimable() {
    claim();
    const std::uint64_t id = n1.commands().at(0).consumer();
    deliver(id, 1, 1);
    EXPECT_EQ(told(), "reply 0, deliver 1");
    return id;
  }
  static std::vector<std::uint64_t> tickets_of(const v1::Subscribe& terms) {
    return {terms.holder().tickets().begin(), terms.holder().tickets().end()};
  }
  /// Replaces the session with one whose client follows Reconnect.
  void accept_reconnect() {
    client.emplace(*router, clients, "c2");
    client->send(
        text_proto<v1::ClientFrame>("hello { protocol_version: 1 accepts_reconnect: true }"));
    ASSERT_TRUE(client->next().has_hello_ok());
  }

  std::uint64_t consumer_number = 6;
};

TEST_F(RouterClaimsTest, AnAnnouncedClaimGivesEachDeliveryATicket) {
  claim();
  const v1::ConsumerCommand command = n1.commands().at(0);
  const v1::Holder& holder = command.subscribe().holder();
  EXPECT_TRUE(holder.id().ends_with('\0' + std::string(kSecret)));
  EXPECT_EQ(holder.attempt(), 2u);
  EXPECT_FALSE(command.subscribe().has_reclaim());
  deliver(command.consumer(), 1, 2);
  deliver(command.consumer(), 3, 1);
  EXPECT_EQ(client->next_reply().consume_ok().claim_grace_ms(), 30'000u);
  EXPECT_EQ(client->next().deliver().first_ticket(), ticket_base(2) + 1);
  const v1::Deliver later = client->next().deliver();
  EXPECT_EQ(later.first_ticket(), ticket_base(2) + 3);
  EXPECT_EQ(later.source(), a);
}

TEST_F(RouterClaimsTest, ClaimedDeliveriesGetTheFirstTagsAndFailAfterConsumeOk) {
  claim(
      fmt::format("running {{ source: {0} first: 70 count: 2 }} "
                  "running {{ source: {0} first: 40 count: 1 }} "
                  "acked {{ source: {0} first: 10 count: 5 }} acked {{ source: 99 count: 1 }}",
                  a));
  const v1::ConsumerCommand command = n1.commands().at(0);
  EXPECT_EQ(tickets_of(command.subscribe()), (std::vector<std::uint64_t>{70, 71, 40}));
  EXPECT_EQ(text_of(command.subscribe().reclaim().acked_tickets()), "10-14");
  EXPECT_EQ(command.subscribe().delivered(), 3u);
  reclaimed("n1", command.consumer(), {{1, 1}, {3, 3}});
  deliver(command.consumer(), 4, 1);
  EXPECT_EQ(told(), "reply 0, CLAIM_FAILED 2, deliver 4");
  settle(7, 1, 1);
  EXPECT_EQ(settles_of(n1.settles()), "ACK 1");

  const v1::Subscribe again = reconnect();
  EXPECT_EQ(runs_of(again), "1-1@101 acked, 3-4@103");
  EXPECT_EQ(tickets_of(again), tickets_of(command.subscribe()));
  EXPECT_TRUE(again.reclaim().acked_tickets().empty());
  reclaimed("n1", command.consumer(), {});
  EXPECT_EQ(told(), "REQUEUED 3-4");
}

TEST_F(RouterClaimsTest, AClaimIsRepeatedIfItsAnswerIsLost) {
  claim(
      fmt::format("running {{ source: {0} first: 70 count: 2 }} "
                  "acked {{ source: {0} first: 10 count: 1 }}",
                  a));
  const v1::Subscribe terms = n1.commands().at(0).subscribe();
  EXPECT_EQ(reconnect().ShortDebugString(), terms.ShortDebugString());
  EXPECT_EQ(told(), "");
}

TEST_F(RouterClaimsTest, AClaimIsDividedAmongPartitionsAndKeepsTheOrderOfItsTags) {
  partition();
  claim(fmt::format("running {{ source: {0} first: 70 count: 1 }} "
                    "running {{ source: 999 first: 70 count: 1 }} "
                    "running {{ source: {1} first: 70 count: 1 }} "
                    "running {{ source: {0} first: 80 count: 1 }}",
                    kPartition, a),
        "queue: 'a' prefetch_count: 3");
  const v1::ConsumerCommand first = n1.commands().at(0);
  const v1::ConsumerCommand second = n2.commands().at(0);
  EXPECT_EQ(tickets_of(first.subscribe()), (std::vector<std::uint64_t>{0, 70}));
  EXPECT_EQ(tickets_of(second.subscribe()), (std::vector<std::uint64_t>{70, 80}));
  reclaimed("n1", first.consumer(), {{2, 2}});
  EXPECT_EQ(told(), "reply 0, CLAIM_FAILED 2");
  settle(7, 4, 4);
  EXPECT_EQ(settles_of(n2.settles()), "");
  reclaimed("n2", second.consumer(), {{1, 2}});
  EXPECT_EQ(settles_of(n2.settles()), "ACK 2");

  from_node("n2", delivery(second.consumer(), 3, 2, ""));
  const v1::Deliver deliver = client->next().deliver();
  EXPECT_EQ(deliver.first_tag(), 5u);
  EXPECT_EQ(deliver.batch().messages().sizes_size(), 1) << "two claimed deliveries hold room";
  EXPECT_EQ(deliver.source(), kPartition);
  EXPECT_EQ(deliver.first_ticket(), ticket_base(2) + 3);
  settle(7, 1, 1);
  EXPECT_EQ(client->next().deliver().first_ticket(), ticket_base(2) + 4);
}

TEST_F(RouterClaimsTest, IgnoresTheClaimOfAConsumerThatCannotKeepDeliveries) {
  v1::SessionOwner owner;
  owner.set_router_id("r1");
  owner.set_router_incarnation(router->incarnation());
  owner.set_session_id(session_id);
  create_queue("mine", 0, &owner);
  for (const char* consume :
       {"queue: 'a' no_ack: true", "queue: 'a' displace: true", "queue: 'mine'"}) {
    claim("running { source: 1 first: 70 count: 2 }", consume);
    const v1::ConsumerCommand command = n1.commands().at(0);
    EXPECT_FALSE(command.subscribe().has_holder() || command.subscribe().has_reclaim()) << consume;
    deliver(command.consumer(), 1, 1);
    EXPECT_EQ(client->next_reply().consume_ok().claim_grace_ms(), 0u) << consume;
    EXPECT_EQ(client->next().deliver().first_ticket(), 0u) << consume;
  }
}

TEST_F(RouterClaimsTest, RefusesMalformedClaims) {
  v1::Claim valid = text_proto<v1::Claim>("running { first: 1 count: 65536 }");
  valid.set_secret(std::string(64, 's'));
  while (valid.acked_size() < 4096) valid.add_acked()->set_count(1);
  EXPECT_TRUE(check_claim(valid).is_ok());
  for (const std::string& change :
       {"secret: '" + std::string(15, 's') + "'", "secret: '" + std::string(65, 's') + "'",
        std::string("running { count: 1 }"), std::string("acked { count: 1 }")}) {
    v1::Claim invalid = valid;
    invalid.MergeFrom(text_proto<v1::Claim>(change));
    EXPECT_EQ(check_claim(invalid).code(), Code::kPreconditionFailed) << change;
  }
  claim("running { first: 1 count: 0 }");
  claim("acked { first: 18446744073709551615 count: 1 }");
  EXPECT_EQ(told(), "reply 406, reply 406");
  EXPECT_TRUE(n1.commands().empty());
}

TEST_F(RouterClaimsTest, AClosingWorkerReturnsItsJobsAtOnce) {
  hold_claimable();
  client->send(text_proto<v1::ClientFrame>("close { will_claim: true }"));
  const v1::Unsubscribe terms = n1.commands().at(0).unsubscribe();
  EXPECT_TRUE(terms.requeue());
  EXPECT_FALSE(terms.awaits_claim()) << "the router has not sent Reconnect";
}

TEST_F(RouterClaimsTest, AStoppingRouterLetsOnlyAnnouncedClaimsWait) {
  const std::uint64_t id = hold_claimable();
  start_consumer(8);
  router->begin_drain();
  router->close_sessions();
  const auto commands = n1.commands();
  ASSERT_EQ(commands.size(), 2u);
  for (const v1::ConsumerCommand& command : commands)
    EXPECT_EQ(command.unsubscribe().awaits_claim(), command.consumer() == id);
}

TEST_F(RouterClaimsTest, TheJobsOfAMovingClientWaitIfItWillClaim) {
  accept_reconnect();
  hold_claimable();
  router->begin_drain();
  client->send(text_proto<v1::ClientFrame>("close { will_claim: true }"));
  EXPECT_TRUE(n1.commands().at(0).unsubscribe().awaits_claim());
}

TEST_F(RouterClaimsTest, TheJobsOfAMovingClientReturnUncountedIfItCloses) {
  accept_reconnect();
  hold_claimable();
  router->begin_drain();
  close_session();
  const v1::Unsubscribe terms = n1.commands().at(0).unsubscribe();
  EXPECT_TRUE(terms.interrupted());
  EXPECT_FALSE(terms.awaits_claim());
}

TEST_F(RouterClaimsTest, GivesUpTheClaimOfAWorkerThatClosesWhileItsNodeIsDown) {
  hold_claimable();
  down("n1");
  close_session();
  up("n1");
  const auto commands = n1.commands();
  ASSERT_EQ(commands.size(), 1u);
  const v1::Subscribe& terms = commands[0].subscribe();
  EXPECT_EQ(terms.receiver(), v1::Subscribe::RECEIVER_CANCELLED);
  EXPECT_TRUE(terms.holder().id().ends_with(kSecret));
  EXPECT_FALSE(terms.has_reclaim());
  EXPECT_EQ(router->retained_count(), 0u);
}

TEST_F(RouterClaimsTest, GivesUpTheRoleOfAnIdleConsumerThatIsCancelledWhileItsNodeIsDown) {
  claim("", "queue: 'a' exclusive: true");
  subscribed("n1", n1.commands().at(0).consumer());
  down("n1");
  cancel(7, 2);
  up("n1");
  const auto commands = n1.commands();
  ASSERT_EQ(commands.size(), 1u);
  EXPECT_EQ(commands[0].subscribe().receiver(), v1::Subscribe::RECEIVER_CANCELLED);
}

TEST_F(RouterClaimsTest, AClaimThatTimesOutIsNotGivenUp) {
  down("n1");
  claim(fmt::format("running {{ source: {} first: 70 count: 1 }}", a));
  advance(config.timeouts.request);
  EXPECT_EQ(told(), "reply 600");
  up("n1");
  EXPECT_TRUE(n1.commands().empty());
}

}  // namespace
}  // namespace segue::router
