#include "tests/simulation/scenario.h"

#include <fmt/format.h>
#include <gtest/gtest.h>

#include "common/catalog/replica_sets.h"
#include "tests/fakes/environment.h"

namespace segue::simulation {

Scenario::Scenario(std::uint64_t seed, const Layout& layout) : Simulation(seed, layout) {
  settle();
  run_for(1s);
  world().record("fault");
}

void Scenario::play_seed(std::uint64_t seed, const Layout& layout,
                         const std::function<void(Scenario&)>& script) {
  SCOPED_TRACE(fmt::format("seed {}", seed));
  Scenario scenario(seed, layout);
  ASSERT_EQ(scenario.world().failure(), "");
  scenario.world().trace("scenario", "begins");
  script(scenario);
  scenario.world().trace("scenario", "ends");
  scenario.heal();
  if (scenario.world().has_guarantees()) scenario.finish();
  EXPECT_EQ(scenario.world().failure(), "");
}

void Scenario::play(const Layout& layout, const std::function<void(Scenario&)>& script,
                    std::uint64_t seeds) {
  const std::uint64_t first = number_from_environment("SEGUE_SIMULATION_SEED", 1);
  const std::uint64_t count =
      number_from_environment("SEGUE_SCENARIO_SEEDS", is_soak() ? 50 : seeds);
  for (std::uint64_t seed = first; seed < first + count; ++seed) play_seed(seed, layout, script);
}

void Scenario::sweep(const Layout& layout, std::uint64_t stride,
                     const std::function<bool(Scenario&, std::uint64_t)>& script) {
  bool more = true;
  for (std::uint64_t step = number_from_environment("SEGUE_SCENARIO_STEP", 0);
       more && !::testing::Test::HasFailure(); step += is_soak() ? 1 : stride) {
    SCOPED_TRACE(fmt::format("step {}", step));
    play_seed(number_from_environment("SEGUE_SIMULATION_SEED", 1), layout,
              [&](Scenario& scenario) { more = script(scenario, step); });
  }
}

SimulatedNode& Scenario::follower(std::size_t number) {
  std::vector<std::string> ids;
  for (const v1::ReplicaSet::Replica& replica : record().replicas()) {
    if (replica.node() != record().leader()) ids.push_back(replica.node());
  }
  return cluster().node(ids.at(number));
}

SimulatedNode& Scenario::outsider() {
  std::size_t index = 0;
  while (find_replica(record(), cluster().nodes().at(index).id()) != nullptr) ++index;
  return cluster().nodes()[index];
}

bool Scenario::is_member(const SimulatedNode& node) {
  return is_in_sync(record(), node.id());
}

v1::ClusterStatusOk Scenario::status() {
  v1::Request request;
  request.mutable_cluster_status();
  return ask(request).cluster_status_ok();
}

bool Scenario::within(Duration limit, const std::function<bool()>& done) {
  const TimePoint end = world().now() + limit;
  run_until("time passes", [&] { return world().now() > end || done(); });
  return world().now() <= end && world().failure().empty();
}

bool Scenario::confirms_within(Duration limit, ShardId shard) {
  const Ledger::MessageId message = publish(shard);
  return within(limit, [&] { return ledger().is_confirmed(message); });
}

bool Scenario::fails_over_from(const SimulatedNode& failed) {
  return confirms_within(3s) && &leader() != &failed;
}

void Scenario::stop(SimulatedNode& node) {
  node.crash(/*power_loss=*/true);
  node.keep_down(kUntilHealed);
}

void Scenario::cut_off_from_nodes(const SimulatedNode& node, Duration duration) {
  for (const Host& other : cluster().nodes()) {
    if (&other == &node) continue;
    network().partition(node, other, duration);
    network().partition(other, node, duration);
  }
}

void Scenario::cut_off_from_routers(const SimulatedNode& node, Duration duration) {
  for (const Host& other : cluster().routers()) {
    network().partition(node, other, duration);
    network().partition(other, node, duration);
  }
}

void Scenario::slow_down_links(const SimulatedNode& node, Duration delay) {
  for (const Host& other : cluster().nodes()) network().slow_down(node, other, delay, kUntilHealed);
}

void Scenario::heal() {
  etcd().stop(0s);
  etcd().slow_down(0s, 0s);
  for (SimulatedNode& node : cluster().nodes()) {
    cut_off_from_nodes(node, 0s);
    cut_off_from_routers(node, 0s);
    etcd().partition(node, 0s);
    node.slow_down_disk(0s, 0s);
    slow_down_links(node, 0s);
    node.heal();
    node.keep_down(0s);
  }
}

}  // namespace segue::simulation
