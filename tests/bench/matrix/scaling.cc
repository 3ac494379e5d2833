#include <fmt/core.h>

#include <future>
#include <vector>

#include "tests/bench/matrix/bench_client.h"
#include "tests/bench/matrix/benchmarks.h"
#include "tests/bench/matrix/placement.h"
#include "tests/bench/matrix/plots.h"
#include "tests/bench/matrix/quota.h"

namespace segue::bench {
namespace {

// Runs a producer and a consumer for each queue, and returns the total messages per second.
Result<double> load_each(const TestBed& bed, const std::vector<std::string>& queues,
                         cli::LoadOptions load) {
  load.consumers = 1;
  std::vector<std::future<Result<cli::LoadReport>>> runs;
  for (const std::string& queue : queues) {
    load.queue_names = {queue};
    runs.push_back(std::async(std::launch::async, [&bed, load] { return run_load_on(bed, load); }));
  }
  double total = 0;
  for (auto& run : runs) {
    const auto report = run.get();
    if (!report) return report.status();
    total += report->consume_per_s();
  }
  return total;
}

Result<double> throughput_with_quota(const BenchmarkOptions& options, std::uint32_t nodes) {
  Quota quota;
  auto bed = TestBed::start_nodes(options.directory + "/scaling", options.binaries, nodes);
  if (!bed) return bed.status();
  auto connection = connect(**bed);
  if (!connection) return connection.status();
  if (const auto started = wait_until_settled(*connection); !started) return started.status();
  v1::ClusterChange rebalance;
  rebalance.set_rebalance(true);
  const auto cluster = change_and_wait(*connection, rebalance);
  if (!cluster) return cluster.status();
  const std::vector<std::string> queues = queue_on_each_node(*cluster);
  // Let every node allocate its memory and WAL files before the quota applies.
  cli::LoadOptions load;
  load.count = 200'000;
  if (auto warm_up = load_each(**bed, queues, load); !warm_up) return warm_up;
  for (const v1::NodeDescription& node : cluster->nodes()) {
    SEGUE_RETURN_IF_ERROR(quota.limit_cpu(static_cast<pid_t>(node.pid()), kScalingCpuPercent));
  }
  load.count.reset();
  load.duration = std::chrono::seconds(options.seconds);
  return load_each(**bed, queues, load);
}

}  // namespace

Status measure_scaling(const BenchmarkOptions& options, Results& results) {
  double one_node = 0;
  for (const std::uint32_t nodes : kScalingNodes) {
    options.progress(scaling_metric(nodes));
    const auto rate = throughput_with_quota(options, nodes);
    if (!rate) return rate.status();
    results.record(scaling_metric(nodes), *rate);
    if (nodes == 1) {
      one_node = *rate;
    } else {
      results.record(fmt::format("{} nodes, ratio to linear", nodes), *rate / (nodes * one_node),
                     at_least(0.85));
    }
  }
  results.plot = scaling_plot(results);
  return {};
}

}  // namespace segue::bench
