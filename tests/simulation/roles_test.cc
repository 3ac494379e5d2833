// Scenarios about the roles of consumers, and about dead letters during a failover.

#include <gtest/gtest.h>

#include "common/base/sharding.h"
#include "common/catalog/replica_sets.h"
#include "tests/simulation/scenario.h"

namespace segue::simulation {

namespace {

TEST(Roles, SurviveANodeThatIsCutOffFromAllRouters) {
  Scenario::play(Scenario::kThreeNodes, [](Scenario& s) {
    s.start_contest();
    s.run_for(2s);
    for (SimulatedNode& node : s.cluster().nodes()) {
      s.cut_off_from_routers(node, 7s);
      s.run_for(9s);
    }
  });
}

TEST(Roles, SurviveTheLossOfOneRoutersLinks) {
  Scenario::play(Scenario::kThreeNodes, [](Scenario& s) {
    s.start_contest();
    s.run_for(2s);
    for (const Host& router : s.cluster().routers()) {
      for (const Host& node : s.cluster().nodes()) s.network().partition(node, router, 1500ms);
      s.run_for(4s);
    }
  });
}

// A node holds the frames of a router that has seen a newer catalog, including its resubscriptions.
TEST(Roles, SurviveWhileTheNodeLacksTheRoutersCatalog) {
  for (const std::size_t router : {0, 1}) {
    Simulation simulation(1);
    Cluster& cluster = simulation.cluster();
    simulation.start_contest();
    simulation.run_for(2s);
    simulation.world().record("fault");
    for (const char* node : {"n2", "n3"})
      simulation.network().partition(cluster.node("n1"), cluster.node(node), 12s);
    v1::Request request;
    request.mutable_set_policy()->set_name("unused");
    request.mutable_set_policy()->set_pattern("^unused$");
    (*request.mutable_set_policy()->mutable_definition())["max-length"].set_int_value(1);
    simulation.ask(request);
    for (const char* node : {"n2", "n3"})
      simulation.network().partition(cluster.node(node), cluster.routers()[router], 1500ms);
    simulation.run_for(15s);
    simulation.finish();
    EXPECT_EQ(simulation.world().failure(), "") << "router " << router;
  }
}

TEST(Roles, SurviveAMoveWhoseSourceOrTargetDies) {
  for (const char* victim : {"n2", "n3"}) {
    for (const char* event : {"shard_sealed", "shard_moved"}) {
      Simulation simulation(1);
      simulation.start_contest();
      simulation.run_for(2s);
      World& world = simulation.world();
      world.record("fault");
      world.on_event([&](std::string_view name) {
        if (name == event) world.after(0s, [&] { simulation.cluster().node(victim).crash(false); });
      });
      for (std::uint16_t shard = 0; shard < Cluster::kShards; ++shard) {
        simulation.move(ShardId(shard), "n2");
        simulation.move(ShardId(shard), "n3");
      }
      simulation.run_for(6s);
      world.clear_observers();
      simulation.finish();
      EXPECT_EQ(world.failure(), "") << victim << " after " << event;
    }
  }
}

// The router closes each connection on which it hears nothing, which must not look like its death.
TEST(Roles, ARouterThatCannotHearTheNodesKeepsItsExclusiveQueues) {
  Scenario::play(Scenario::kThreeNodes, [](Scenario& s) {
    v1::Request request;
    request.mutable_queue_declare()->set_exclusive(true);
    s.ask(request);
    for (const Host& router : s.cluster().routers()) {
      for (const Host& node : s.cluster().nodes()) s.network().partition(node, router, 9s);
      s.run_for(10s);
    }
    EXPECT_FALSE(s.world().happened("queue_auto_deleted"));
  });
}

/// Returns the nodes with a replica of the catalog, except the followers of `shard`.
std::vector<SimulatedNode*> catalog_nodes_beside(Scenario& s, ShardId shard) {
  std::vector<SimulatedNode*> nodes;
  for (const v1::ReplicaSet::Replica& replica : s.record(kCatalogShard).replicas()) {
    if (replica.node() == s.leader(shard).id() || !is_in_sync(s.record(shard), replica.node()))
      nodes.push_back(&s.cluster().node(replica.node()));
  }
  return nodes;
}

TEST(DeadLetters, FollowAFailoverWhileTheCatalogIsDown) {
  Scenario::play(Scenario::kFiveNodes, [](Scenario& s) {
    ShardId shard{1};
    while (catalog_nodes_beside(s, shard).size() < 3) ASSERT_LT(++shard.value, Cluster::kShards);
    QueuePlan plan{.kind = QueuePlan::kExpiring, .backlog = true};
    do {
      plan.name = s.name_on(shard);
    } while (shard_of("/", plan.consumed_name(), Cluster::kShards) != shard);
    const QueuePlan& queue = s.add_queue(plan);
    s.run_for(1s);

    SimulatedNode& old = s.leader(shard);
    for (SimulatedNode* node : catalog_nodes_beside(s, shard)) s.stop(*node);
    s.stop(old);
    const Ledger::MessageId message = s.producer().publish(queue);
    s.run_for(6s);
    EXPECT_FALSE(s.is_served(kCatalogShard));
    EXPECT_NE(s.browse(queue.consumed_name()).find(Ledger::body_of(message)), std::string::npos);
  });
}

}  // namespace

}  // namespace segue::simulation
