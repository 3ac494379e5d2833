// The fault scenarios that README.md lists, by number. Each ends with all checks of a random run.

#include "tests/simulation/scenario.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "common/catalog/replica_sets.h"
#include "node/shards/host/host_statistics.h"
#include "storage/directory/data_directory.h"

namespace segue::simulation {

namespace {

using ::testing::HasSubstr;

constexpr ShardId kShard = Scenario::kShard;
constexpr ShardId kCatalog{0};
const Layout kThree = Scenario::kThreeNodes;
const Layout kFive = Scenario::kFiveNodes;

void run_steps(Scenario& s, std::uint64_t steps, const std::function<bool()>& done) {
  const std::uint64_t end = s.cluster().steps() + steps;
  s.run_until("the step", [&] { return s.cluster().steps() >= end || done(); });
}

TEST(Scenario, 01_LeaderKilledAtEachStep) {
  Scenario::sweep(kThree, 29, [](Scenario& s, std::uint64_t step) {
    // These messages are enqueued, become due or expire, and are settled during the sweep.
    const QueuePlan& delayed = s.add_queue({s.name_on(kShard), QueuePlan::kDelayed});
    const QueuePlan& expiring = s.add_queue({s.name_on(kShard), QueuePlan::kExpiring});
    for (int i = 0; i < 5; ++i) s.producer().publish(delayed);
    s.producer().publish(expiring);
    const TimePoint end = s.world().now() + 400ms;
    run_steps(s, step, [&] { return s.world().now() > end; });
    const bool more = s.world().now() <= end;
    SimulatedNode& old = s.leader();
    s.stop(old);
    EXPECT_TRUE(s.fails_over_from(old));
    return more;
  });
}

TEST(Scenario, 02_RestartedFollowerKeepsAndCommitsItsTail) {
  Scenario::play(kThree, [](Scenario& s) {
    SimulatedNode& old = s.leader();
    EXPECT_TRUE(s.confirms_within(1s));
    const std::uint64_t committed = old.report(kShard).committed();
    s.stop(old);
    for (SimulatedNode* node : {&s.follower(0), &s.follower(1)}) {
      node->crash(/*power_loss=*/true);
      node->start();
      EXPECT_GE(node->report(kShard).last_index(), committed);
    }
    EXPECT_TRUE(s.confirms_within(6s));
    EXPECT_GT(s.leader().report(kShard).committed(), committed);
  });
}

TEST(Scenario, 03_DifferentTailsConverge) {
  Scenario::sweep(kThree, 7, [](Scenario& s, std::uint64_t call) {
    // Two successive leaders each log entries that no other replica receives.
    SimulatedNode& first = s.leader();
    s.cut_off_from_nodes(first);
    EXPECT_TRUE(s.fails_over_from(first));
    SimulatedNode& second = s.leader();
    s.cut_off_from_nodes(second);
    EXPECT_FALSE(s.confirms_within(500ms));
    EXPECT_GT(first.report(kShard).last_index(), first.report(kShard).committed());
    EXPECT_GT(second.report(kShard).last_index(), second.report(kShard).committed());
    second.crash(/*power_loss=*/true);

    // The first one loses power while it replaces its tail.
    const std::uint64_t epoch = first.report(kShard).last_epoch();
    s.heal();
    s.run_until("the tail is replaced", [&] { return first.report(kShard).last_epoch() > epoch; });
    first.cut_power_at(1 + call);
    s.run_for(1s);
    return call < 20;
  });
}

TEST(Scenario, 04_LeaderLosesAnEntryThatItHasSent) {
  Scenario::play(kThree, [](Scenario& s) {
    SimulatedNode& old = s.leader();
    const std::uint64_t epoch = s.record().epoch();
    old.stall_wal(500ms);
    EXPECT_FALSE(s.confirms_within(300ms));
    old.crash(/*power_loss=*/true);
    old.start();
    EXPECT_LT(old.report(kShard).last_index(), s.follower(0).report(kShard).last_index());
    s.run_until("the shard is served", [&] { return s.is_served(); });
    EXPECT_GT(s.record().epoch(), epoch);
  });
}

TEST(Scenario, 05_FollowersFailInTurnAndThenTheLeaderLosesItsDisk) {
  Scenario::play(kThree, [](Scenario& s) {
    SimulatedNode& old = s.leader();
    SimulatedNode& last = s.follower(1);
    s.stop(s.follower(0));
    s.run_for(4s);
    EXPECT_TRUE(s.confirms_within(1s));
    s.stop(last);
    EXPECT_FALSE(s.confirms_within(5s));
    EXPECT_TRUE(s.is_member(last));
    old.replace_disk();
    s.heal();
    s.run_until("the shard is served", [&] { return s.is_served(); });
    EXPECT_EQ(s.leader().id(), last.id());
  });
}

/// Stops all nodes except `stale`, which has lost data, and checks that it does not take over.
void expect_no_takeover_by(Scenario& s, SimulatedNode& stale) {
  for (SimulatedNode& node : s.cluster().nodes()) {
    if (&node != &stale) s.stop(node);
  }
  EXPECT_FALSE(s.within(8s, [&] { return &s.leader() == &stale; }));
  s.heal();
  s.settle();
  EXPECT_TRUE(s.is_member(stale));
}

TEST(Scenario, 06_WipedReplicaDoesNotLead) {
  Scenario::play(kThree, [](Scenario& s) {
    SimulatedNode& wiped = s.follower(0);
    const std::uint64_t copy = wiped.copy_id(kShard);
    wiped.replace_disk();
    expect_no_takeover_by(s, wiped);
    EXPECT_NE(wiped.copy_id(kShard), copy);
  });
}

TEST(Scenario, 06_ReplicaWipedWhileItJoinsDoesNotLead) {
  Scenario::play(kThree, [](Scenario& s) {
    SimulatedNode& wiped = s.follower(0);
    s.stop(wiped);
    s.run_for(4s);
    EXPECT_FALSE(s.is_member(wiped));
    s.etcd().delay_swaps(6s);
    s.heal();
    s.run_for(5s);
    wiped.replace_disk();
    expect_no_takeover_by(s, wiped);
  });
}

TEST(Scenario, 06_ReplicaFromAnOldImageDoesNotLead) {
  Scenario::play(kThree, [](Scenario& s) {
    SimulatedNode& stale = s.follower(0);
    const SimulatedNode::DiskImage image = stale.disk_image();
    EXPECT_TRUE(s.confirms_within(1s));
    stale.replace_disk(image);
    expect_no_takeover_by(s, stale);
  });
}

TEST(Scenario, 07_AllNodesLosePower) {
  Scenario::play(kFive, [](Scenario& s) {
    EXPECT_TRUE(s.confirms_within(1s));
    for (SimulatedNode& node : s.cluster().nodes()) s.stop(node);
    s.heal();
    EXPECT_TRUE(s.confirms_within(6s));
  });
}

/// Checks that the leader does nothing more once `fault` has led to a failover.
void expect_fenced(Scenario& s, const std::function<void(SimulatedNode&)>& fault) {
  const QueuePlan& queue = s.add_queue({.name = s.name_on(kShard), .auto_delete = true});
  s.run_for(1s);
  SimulatedNode& old = s.leader();
  fault(old);
  EXPECT_TRUE(s.fails_over_from(old));
  s.cut_off_from_nodes(old);
  const auto delivered = [&] {
    return old.process().memory().statistics().activity.traffic.total(node::Flow::kDelivered);
  };
  const std::uint64_t deliveries = delivered();
  s.run_for(5s);
  EXPECT_EQ(delivered(), deliveries);
  s.heal();
  s.settle();
  const Ledger::MessageId message = s.producer().publish(queue);
  EXPECT_TRUE(s.within(1s, [&] { return s.ledger().is_confirmed(message); }));
}

TEST(Scenario, 08_PausedLeaderIsFenced) {
  Scenario::play(kThree,
                 [](Scenario& s) { expect_fenced(s, [](SimulatedNode& old) { old.pause(4s); }); });
}

TEST(Scenario, 08_CutOffLeaderIsFenced) {
  Scenario::play(kThree, [](Scenario& s) {
    expect_fenced(s, [&](SimulatedNode& old) {
      s.cut_off_from_nodes(old);
      s.etcd().partition(old, Scenario::kUntilHealed);
    });
  });
}

TEST(Scenario, 08_LeaderWithoutRoutersHandsOverOnce) {
  Scenario::play(kThree, [](Scenario& s) {
    s.run_for(4s);  // the shards return to their homes
    SimulatedNode& old = s.leader();
    const std::uint64_t epoch = s.record().epoch();
    s.cut_off_from_routers(old);
    EXPECT_TRUE(s.confirms_within(15s));
    s.run_for(10s);
    EXPECT_EQ(s.record().epoch(), epoch + 1);
    s.heal();
    EXPECT_TRUE(s.within(15s, [&] { return &s.leader() == &old; }));
  });
}

TEST(Scenario, 09_LeadershipSettlesAfterAOneWayPartition) {
  for (const bool outgoing : {true, false}) {
    Scenario::play(kThree, [&](Scenario& s) {
      SimulatedNode& old = s.leader();
      const std::uint64_t epoch = s.record().epoch();
      for (SimulatedNode* other : {&s.follower(0), &s.follower(1)})
        s.network().partition(outgoing ? old : *other, outgoing ? *other : old, 20s);
      EXPECT_TRUE(s.confirms_within(6s));
      s.run_for(10s);
      EXPECT_EQ(s.record().epoch(), epoch + 1);
      s.heal();
      s.run_until("the old leader is in sync", [&] { return s.is_member(old); });
      EXPECT_FALSE(s.within(1s, [&] { return &s.leader() == &old; }));
    });
  }
}

TEST(Scenario, 10_NodeWithAHungDiskIsReplaced) {
  Scenario::play(kThree, [](Scenario& s) {
    SimulatedNode& old = s.leader();
    old.stall_wal(6s);
    EXPECT_TRUE(s.fails_over_from(old));
    s.run_for(4s);
    s.settle();
    SimulatedNode& follower = s.follower(0);
    follower.stall_wal(6s);
    EXPECT_TRUE(s.confirms_within(3s));
    EXPECT_FALSE(s.is_member(follower));
  });
}

TEST(Scenario, 10_NodeWithAFullDiskIsReplaced) {
  for (const bool leads : {true, false}) {
    Scenario::play(kThree, [&](Scenario& s) {
      SimulatedNode& full = leads ? s.leader() : s.follower(0);
      full.fill_disk(15s);
      EXPECT_TRUE(s.within(12s, [&] { return !s.is_member(full); }));
      EXPECT_TRUE(s.confirms_within(3s));
    });
  }
}

TEST(Scenario, 11_SwapsWithUnknownOutcomes) {
  for (const auto fault : {&Etcd::lose_replies, &Etcd::delay_swaps}) {
    Scenario::play(kThree, [&](Scenario& s) {
      // The set shrinks and grows, and the leader dies before it knows that it has grown.
      SimulatedNode& follower = s.follower(0);
      (s.etcd().*fault)(3s);
      s.stop(follower);
      EXPECT_TRUE(s.confirms_within(6s));
      EXPECT_FALSE(s.is_member(follower));
      (s.etcd().*fault)(6s);
      s.heal();
      s.run_for(5s);
      s.stop(s.leader());
      EXPECT_TRUE(s.confirms_within(8s));
    });
  }
}

TEST(Scenario, 12_EtcdIsDownAndThenAReplicaFails) {
  Scenario::play(kThree, [](Scenario& s) {
    s.etcd().stop(Scenario::kUntilHealed);
    for (int i = 0; i < 10; ++i) {
      s.run_for(1s);
      EXPECT_TRUE(s.confirms_within(200ms));
    }
    s.stop(s.follower(0));
    EXPECT_FALSE(s.confirms_within(5s));
    s.etcd().stop(0s);
    EXPECT_TRUE(s.confirms_within(6s));
  });
}

// The follower cannot know whether it has started from an old disk image, or how many nodes the
// cluster has had since that image was taken.
TEST(Scenario, 12_AFollowerThatRestartsWhileEtcdIsDownWaitsForIt) {
  Scenario::play(kThree, [](Scenario& s) {
    s.run_for(4s);  // the shards return to their homes
    s.etcd().stop(16s);
    s.follower(0).crash(/*power_loss=*/true);
    EXPECT_FALSE(s.confirms_within(15s));
    EXPECT_TRUE(s.confirms_within(15s));
  });
}

TEST(Scenario, 13_EtcdLosesItsData) {
  for (const bool emptied : {true, false}) {
    Scenario::play(kThree, [&](Scenario& s) {
      // According to the backup, a stale replica is in sync.
      const std::size_t backup = emptied ? 0 : s.etcd().revision();
      SimulatedNode& stale = s.follower(0);
      s.stop(stale);
      s.run_for(4s);
      const std::size_t revision = s.etcd().revision();
      s.etcd().roll_back(backup);
      s.run_for(2s);
      s.heal();
      s.run_for(5s);
      EXPECT_TRUE(s.confirms_within(1s));
      EXPECT_EQ(s.etcd().revision(), revision);
      for (SimulatedNode& node : s.cluster().nodes()) EXPECT_TRUE(node.stores(kShard));
      EXPECT_THAT(s.status().DebugString(), HasSubstr("segue cluster recover"));

      s.admin().start_recovering();
      s.settle();
      SimulatedNode& old = s.leader();
      s.stop(old);
      EXPECT_TRUE(s.fails_over_from(old));
    });
  }
}

TEST(Scenario, 13_OneLostChangeFreezesAllShards) {
  Scenario::play(kThree, [](Scenario& s) {
    // A node cannot know which changes it has missed, so any other record may be outdated too.
    const std::size_t backup = s.etcd().revision();
    const ShardId other{2};
    s.move(other, s.leader(other).id() == "n1" ? "n2" : "n1");
    s.run_until("a record changes", [&] { return s.etcd().revision() > backup; });
    s.settle();
    s.etcd().roll_back(backup);
    const std::size_t revision = s.etcd().revision();
    s.run_for(5s);
    s.stop(s.leader());
    s.run_for(5s);
    EXPECT_EQ(s.etcd().revision(), revision);
    s.admin().start_recovering();
  });
}

TEST(Scenario, 14_AnyFileOfOneReplicaIsDamaged) {
  Scenario::sweep(kThree, 5, [](Scenario& s, std::uint64_t step) {
    const QueuePlan& queue = s.add_queue({.name = s.name_on(kShard), .backlog = true});
    for (int i = 0; i < 50; ++i) s.producer().publish(queue);
    s.run_for(500ms);
    SimulatedNode& victim = s.leader();
    victim.shut_down();  // this writes the messages to segment files
    s.run_until("the node stops", [&] { return !victim.is_up(); });
    const std::size_t files = victim.damage_file(step / 2, /*truncates=*/step % 2 == 1);
    return step + 1 < 2 * files;
  });
}

TEST(Scenario, 15_ShardLeaderAndCatalogLeaderDieTogether) {
  Scenario::play(kFive, [](Scenario& s) {
    v1::Request request;
    request.mutable_queue_declare()->set_name("deleted");
    request.mutable_queue_declare()->set_durable(true);
    s.ask(request);
    request.mutable_queue_delete()->set_name("deleted");
    s.ask(request);
    const QueuePlan& queue = s.add_queue({.name = s.name_on(kShard), .backlog = true});
    const Ledger::MessageId message = s.producer().publish(queue);
    s.run_until("the confirm", [&] { return s.ledger().is_confirmed(message); });
    for (SimulatedNode* node : {&s.leader(), &s.leader(kCatalog)}) {
      s.stop(*node);
      node->keep_down(5s);
    }
    EXPECT_THAT(s.browse(queue.name), HasSubstr(Ledger::body_of(message)));
    s.settle();
    request.mutable_list_queues()->set_names_only(true);
    EXPECT_THAT(s.ask(request).DebugString(), Not(HasSubstr("\"deleted\"")));
  });
}

TEST(Scenario, 16_ANodeDiesAtEachStepOfAMove) {
  for (const int role : {0, 1, 2}) {
    Scenario::sweep(kFive, 197, [&](Scenario& s, std::uint64_t step) {
      SimulatedNode& target = s.outsider();
      SimulatedNode& victim = *std::array{&s.leader(), &target, &s.leader(kCatalog)}[role];
      const auto moved = [&] { return target.serves(kShard) && s.cluster().is_settled(); };
      s.move(kShard, target.id());
      s.run_until("the move is accepted", [&] { return s.admin().is_idle(); });
      run_steps(s, step, moved);
      const bool interrupted = !moved();
      victim.crash(/*power_loss=*/true);
      s.settle();
      EXPECT_TRUE(target.serves(kShard));
      return interrupted;
    });
  }
}

TEST(Scenario, 17_ShardReturnsToAFormerNode) {
  Scenario::play(kFive, [](Scenario& s) {
    s.add_queue({s.name_on(kShard), QueuePlan::kExpiring});
    SimulatedNode& home = s.leader();
    SimulatedNode& visited = s.outsider();
    const auto move_to = [&](SimulatedNode& target) {
      s.move(kShard, target.id());
      s.settle();
      s.run_for(500ms);
    };
    move_to(visited);
    const std::uint64_t first_copy = visited.copy_id(kShard);
    move_to(home);
    EXPECT_FALSE(visited.stores(kShard));
    move_to(visited);
    const std::uint64_t copy = visited.copy_id(kShard);
    EXPECT_NE(copy, first_copy);
    visited.crash(/*power_loss=*/true);
    s.run_for(3s);
    s.settle();
    EXPECT_EQ(visited.copy_id(kShard), copy);
  });
}

TEST(Scenario, 18_StalledShardsHoldBoundedMemoryAndWal) {
  static constexpr std::uint64_t kMemory = 1 << 20;
  Scenario::play({.nodes = 5, .factor = 3, .memory_limit = kMemory}, [&](Scenario& s) {
    // Publishes more than the memory limit.
    const auto load = [&](ShardId shard) {
      const QueuePlan& queue = s.add_queue({.name = s.name_on(shard), .backlog = true});
      return [&s, &queue] {
        for (int round = 0; round < 50; ++round) {
          Ledger::MessageId last = 0;
          for (int i = 0; i < 50; ++i) last = s.producer().publish(queue);
          ASSERT_TRUE(s.within(5s, [&] { return s.ledger().is_confirmed(last); }));
          for (SimulatedNode& node : s.cluster().nodes()) {
            if (!node.is_up()) continue;
            const v1::NodeState state = node.process().memory().state();
            ASSERT_LE(state.memory_bytes(), kMemory) << node.id();
            ASSERT_LE(state.wal_bytes(), 2 * kMemory) << node.id();
          }
        }
      };
    };
    const auto load_shard = load(kShard);
    load_shard();
    SimulatedNode& learner = s.outsider();
    s.move(kShard, learner.id());
    s.run_until("the copy begins", [&] { return find_replica(s.record(), learner.id()); });
    learner.pause(15s);
    load_shard();
    s.settle();

    // Find two replicas whose loss leaves another shard its majority, next to the third replica.
    for (std::uint16_t number = 0; number < Cluster::kShards; ++number) {
      const v1::ReplicaSet& other = s.record(ShardId(number));
      SimulatedNode& second = s.follower(0);
      if (is_in_sync(other, learner.id()) && is_in_sync(other, second.id())) continue;
      const auto load_other = load(ShardId(number));
      s.publish();
      s.stop(learner);
      s.stop(second);
      load_other();
      EXPECT_FALSE(s.is_served());
      return;
    }
    ADD_FAILURE() << "all shards have the same replicas";
  });
}

TEST(Scenario, 19_AResendGetsTheSameRefusal) {
  Scenario::play(kThree, [](Scenario& s) {
    const QueuePlan& open = s.add_queue({.name = s.name_on(kShard), .backlog = true});
    const std::string full = s.name_on(kShard);
    v1::Request request;
    v1::QueueDeclare& declare = *request.mutable_queue_declare();
    declare.set_name(full);
    declare.set_durable(true);
    (*declare.mutable_arguments())["x-max-length"].set_int_value(0);
    (*declare.mutable_arguments())["x-overflow"].set_string_value("reject-publish");
    s.ask(request);
    request.mutable_exchange_declare()->set_name("both");
    request.mutable_exchange_declare()->set_type("fanout");
    request.mutable_exchange_declare()->set_durable(true);
    s.ask(request);
    for (const std::string& name : {open.name, full}) {
      request.mutable_bind()->set_exchange("both");
      request.mutable_bind()->set_queue(name);
      s.ask(request);
    }

    // The leader commits the message, but its answer never arrives.
    SimulatedNode& old = s.leader();
    for (const Host& router : s.cluster().routers()) s.network().partition(old, router, 1min);
    const Ledger::MessageId message = s.producer().publish(open, "both");
    s.run_for(200ms);
    EXPECT_EQ(s.ledger().rejection(message), "");
    s.stop(old);
    EXPECT_TRUE(s.within(3s, [&] { return !s.ledger().rejection(message).empty(); }));
    EXPECT_THAT(s.ledger().rejection(message), HasSubstr(full));
    EXPECT_THAT(s.browse(open.name), HasSubstr(Ledger::body_of(message)));
  });
}

TEST(Scenario, 20_WallClocksDifferAndJump) {
  Scenario::play(kThree, [](Scenario& s) {
    SimulatedNode& old = s.leader();
    old.set_wall_clock_error(10s);
    s.follower(0).set_wall_clock_error(-10s);
    s.follower(1).set_wall_clock_error(-5s);
    s.run_for(6s);
    const v1::ClusterStatusOk status = s.status();
    for (const v1::NodeDescription& node : status.nodes()) EXPECT_NE(node.clock_skew_ms(), 0);
    EXPECT_TRUE(s.confirms_within(1s));
    const std::int64_t logged = old.report(kShard).last_message_ms();
    EXPECT_GT(logged, old.wall_ms() - 1000);
    s.stop(old);
    EXPECT_TRUE(s.fails_over_from(old));
    EXPECT_GE(s.leader().report(kShard).last_message_ms(), logged);
  });
}

TEST(Scenario, 21_ReplicationWaitsForTheLastNode) {
  Scenario::play({.nodes = 3, .factor = 3, .converts = true}, [](Scenario& s) {
    s.cluster().configure_replication();
    for (const char* id : {"n1", "n2"}) s.cluster().node(id).reload();
    s.run_for(10s);
    EXPECT_EQ(s.etcd().revision(), 0u);
    const v1::ClusterStatusOk status = s.status();
    for (const v1::ShardDescription& shard : status.shards())
      EXPECT_EQ(shard.placement().mode(), v1::ShardPlacement::MODE_SINGLE);
    s.cluster().node("n3").reload();
    EXPECT_TRUE(s.within(10s, [&] { return s.cluster().is_settled(); }));
  });
}

TEST(Scenario, 21_ShardsAreAddedJustBeforeTheConversion) {
  Scenario::play({.nodes = 3, .factor = 3, .converts = true}, [](Scenario& s) {
    // Stall the catalog leader's WAL, so that the new shards are still uncommitted when replication
    // is enabled.
    s.cluster().node("n1").stall_wal(2s);
    v1::ClusterChange change;
    change.set_shard_count(Cluster::kShards + 2);
    s.admin().change(change);
    s.run_for(500ms);
    s.cluster().configure_replication();
    for (SimulatedNode& node : s.cluster().nodes()) node.reload();
    EXPECT_TRUE(s.within(20s, [&] {
      return s.record(ShardId(Cluster::kShards + 1)).version() > 0 && s.cluster().is_settled();
    }));
  });
}

TEST(Scenario, 21_AShardIsStillSealedForACancelledMoveAtTheConversion) {
  Scenario::play({.nodes = 3, .factor = 3, .converts = true}, [](Scenario& s) {
    SimulatedNode& source = s.cluster().node("n2");
    ShardId shard(0);
    while (!source.serves(shard)) ++shard.value;
    const QueuePlan& queue = s.add_queue({.name = s.name_on(shard), .durable = false});
    s.run_for(1s);
    // The consumer leaves this message unacknowledged. A second delivery must have the redelivered
    // flag.
    s.stop_traffic();
    s.producer().publish(queue);
    s.run_for(1s);

    s.cluster().node("n3").stall_background(1s);
    s.move(shard, "n3");
    s.run_for(200ms);
    s.cluster().configure_replication();
    for (SimulatedNode& node : s.cluster().nodes()) node.reload();
    s.run_until("the seal", [&] { return s.world().happened("shard_sealed"); });
    s.cut_off_from_nodes(source, 400ms);
    v1::ClusterChange change;
    change.add_cancel_move(shard.value);
    s.admin().change(change);
    EXPECT_TRUE(s.within(400ms, [&] { return s.world().happened("replication_started"); }));
  });
}

TEST(Scenario, 21_DeadLettersOfTransientQueuesAreInFlightDuringTheConversion) {
  Scenario::play({.nodes = 3, .factor = 3, .converts = true}, [](Scenario& s) {
    std::vector<const QueuePlan*> queues;
    for (std::uint16_t shard = 0; shard < Cluster::kShards; ++shard) {
      queues.push_back(&s.add_queue(
          {.name = s.name_on(ShardId(shard)), .kind = QueuePlan::kExpiring, .durable = false}));
    }
    for (SimulatedNode& node : s.cluster().nodes()) s.slow_down_links(node, 200ms);
    s.cluster().configure_replication();
    for (SimulatedNode& node : s.cluster().nodes()) node.reload();
    for (int round = 0; round < 40; ++round) {
      for (const QueuePlan* queue : queues) s.producer().publish(*queue);
      s.run_for(100ms);
    }
    EXPECT_TRUE(s.world().happened("replica_added"));
  });
}

TEST(Scenario, 22_BackupFromBeforeAMoveIsRestored) {
  Scenario::play(kFive, [](Scenario& s) {
    SimulatedNode& old = s.leader();
    SimulatedNode::DiskImage backup = old.disk_image();
    backup.files.place("/" + old.id() + "/" + storage::kRestoredMarkerName, "");
    s.move(kShard, s.outsider().id());
    s.settle();
    old.replace_disk(backup);
    s.cut_off_from_nodes(old);
    s.etcd().partition(old, Scenario::kUntilHealed);
    EXPECT_FALSE(s.within(10s, [&] { return old.serves(kShard); }));
    EXPECT_TRUE(old.is_up());
    EXPECT_TRUE(s.confirms_within(1s));
  });
}

}  // namespace

}  // namespace segue::simulation
