// One virtual host misbehaves, while another must keep moving and lose nothing. README.md lists
// the troubles and the checks.

#include <fmt/format.h>
#include <gtest/gtest.h>

#include <cstddef>
#include <cstdint>
#include <initializer_list>
#include <vector>

#include "tests/fakes/environment.h"
#include "tests/fakes/sanitized.h"
#include "tests/simulation/troubles.h"

namespace segue::simulation::troubles {
namespace {

struct Shape {
  std::size_t nodes = 3;
  std::uint32_t factor = 0;
  std::uint64_t node_memory_limit = 256 << 20;
  bool has_small_files = false;
};
using Begin = Trouble (*)(Stage&);

Layout layout_of(std::uint64_t seed, const Shape& shape) {
  Layout layout = FlowRun::layout_for(seed, /*router_memory_limit=*/64 << 20);
  layout.nodes = shape.nodes;
  layout.factor = shape.factor;
  layout.memory_limit = shape.node_memory_limit;
  layout.plain_queues = true;  // so that the default virtual host uses none of the pools
  layout.adjust_config = [shape, adjust = layout.adjust_config](ClusterConfig& config) {
    adjust(config);
    config.limits.max_sessions = 256;
    if (shape.has_small_files) scale_down_storage(config);
  };
  return layout;
}

/// Starts the shop's steady traffic, with and without confirms. Each message has a deadline.
std::vector<AmqpPublisher*> open_shop(Stage& stage) {
  FlowRun& run = stage.run;
  const AmqpQueue orders = run.declare(FlowRun::kShop, stage.shard);
  run.start_reader(run.busy_router(), {.queues = {orders}});
  std::vector<AmqpPublisher*> publishers;
  for (const std::size_t window : {0u, 1u}) {
    publishers.push_back(
        &run.start_publisher(run.busy_router(), {.queue = orders,
                                                 .count = SIZE_MAX,
                                                 .max_bytes = 2 << 10,
                                                 .window = window,
                                                 .interval = 400ms,
                                                 .deadline = kPrompt,
                                                 .failure = "tenant delays shop"}));
  }
  return publishers;
}

void play(FlowRun& run, const std::vector<Begin>& beginnings) {
  const auto is_intact = [&run] { return run.world().failure().empty(); };
  run.stop_traffic();  // to save CPU time during the long waits
  Stage stage{run, run.any_shard()};
  const std::vector<AmqpPublisher*> shop = open_shop(stage);
  std::vector<Trouble> begun;
  for (const Begin begin : beginnings) {
    if (is_intact()) begun.push_back(begin(stage));
  }
  for (const Trouble& trouble : begun) {
    if (is_intact()) trouble.check();
  }
  for (const Trouble& trouble : begun) {
    if (is_intact()) trouble.end();
  }
  stage.shop.finish();
  stage.tenant.finish();
  run.run_for(2s);
  for (AmqpPublisher* publisher : shop) publisher->kill();
  run.run_for(kPrompt);
  if (is_intact()) run.drain_and_finish();
}

/// Plays the troubles together for each seed. Consecutive seeds take the shapes in turn.
void for_each_seed(const std::vector<Shape>& shapes, const std::vector<Begin>& beginnings) {
  const std::uint64_t first = number_from_environment("SEGUE_SIMULATION_SEED", 1);
  const std::uint64_t count =
      number_from_environment("SEGUE_SIMULATION_SEEDS", is_soak()         ? 100
                                                        : SEGUE_SANITIZED ? 1
                                                                          : shapes.size());
  for (std::uint64_t seed = first; seed < first + count; ++seed) {
    const Shape& shape = shapes[(seed - 1) % shapes.size()];
    fmt::print("seed {}: {} nodes, factor {}\n", seed, shape.nodes, shape.factor);
    FlowRun run(seed, layout_of(seed, shape));
    if (run.world().failure().empty()) play(run, beginnings);
    EXPECT_EQ(run.world().failure(), "") << "seed " << seed;
  }
}

constexpr std::initializer_list<Shape> kSmallPools{
    {.nodes = 1, .node_memory_limit = kNodeMemoryLimit},
    {.factor = 3, .node_memory_limit = kNodeMemoryLimit}};
constexpr std::initializer_list<Shape> kAnyCluster{{.nodes = 1}, {.factor = 3}};
constexpr std::initializer_list<Shape> kThreeNodes{Shape()};

TEST(TenantSimulation, StuckKeys) {
  for_each_seed(kSmallPools, {stick_keys});
}

TEST(TenantSimulation, ManyDeduplicationWindows) {
  for_each_seed(kSmallPools, {fill_windows});
}

TEST(TenantSimulation, Reservations) {
  for_each_seed(kAnyCluster, {reserve_messages});
}

TEST(TenantSimulation, BacklogWithoutReplicas) {
  for_each_seed({{.nodes = 1, .has_small_files = true}, {.has_small_files = true}}, {fill_disks});
}

TEST(TenantSimulation, BacklogOnALargeDisk) {
  for_each_seed({{.nodes = 1, .has_small_files = true}}, {fill_large_disks});
}

TEST(TenantSimulation, BacklogWithReplicas) {
  for_each_seed(
      {{.factor = 3, .has_small_files = true}, {.nodes = 5, .factor = 3, .has_small_files = true}},
      {fill_disks});
}

TEST(TenantSimulation, SmallMessagesWaitForANode) {
  for_each_seed(kThreeNodes, {lose_node, block_small_messages});
}

TEST(TenantSimulation, LargeMessagesWaitForANode) {
  for_each_seed(kThreeNodes, {lose_node, block_large_messages});
}

TEST(TenantSimulation, LargeMessagesWaitForTheQuota) {
  for_each_seed(kAnyCluster, {fill_quota, block_large_messages});
}

TEST(TenantSimulation, BurstsBesideBlockedPublishers) {
  for_each_seed(kThreeNodes, {lose_node, block_beside_bursts});
}

TEST(TenantSimulation, MethodsAfterAWaitingPublish) {
  for_each_seed(kThreeNodes, {lose_node, block_a_channel});
}

TEST(TenantSimulation, PublishersLeaveDuringAnOutage) {
  for_each_seed(kThreeNodes, {lose_node, leave_while_waiting});
}

TEST(TenantSimulation, MorePublishersLeaveThanFit) {
  for_each_seed(kThreeNodes, {lose_node, leave_in_crowds});
}

TEST(TenantSimulation, PublishersLeaveAFullVirtualHost) {
  for_each_seed(kAnyCluster, {fill_quota, leave_while_waiting});
}

TEST(TenantSimulation, SlowUploadsOfMixedSizes) {
  for_each_seed({{.nodes = 1}, Shape()}, {upload_slowly});
}

TEST(TenantSimulation, AllPoolsAtOnce) {
  for_each_seed({{.nodes = 1, .node_memory_limit = kNodeMemoryLimit}},
                {stick_keys, fill_windows, reserve_messages, upload_slowly});
}

TEST(TenantSimulation, SeveralTroublesDuringAnOutage) {
  for_each_seed(
      {{.node_memory_limit = kNodeMemoryLimit}},
      {stick_keys, reserve_messages, lose_node, leave_while_waiting, block_large_messages});
}

TEST(TenantSimulation, SeveralTroublesBesideABacklog) {
  for_each_seed({{.nodes = 1, .node_memory_limit = kNodeMemoryLimit, .has_small_files = true},
                 {.factor = 3, .node_memory_limit = kNodeMemoryLimit, .has_small_files = true}},
                {stick_keys, fill_disks, leave_while_waiting, block_small_messages});
}

}  // namespace
}  // namespace segue::simulation::troubles
