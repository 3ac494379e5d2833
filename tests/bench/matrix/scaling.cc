#include <fmt/format.h>

#include <future>
#include <stop_token>
#include <thread>
#include <vector>

#include "tests/bench/matrix/bench_client.h"
#include "tests/bench/matrix/benchmarks.h"
#include "tests/bench/matrix/placement.h"
#include "tests/bench/matrix/plots.h"
#include "tests/bench/matrix/quota.h"

namespace segue::bench {
namespace {

constexpr std::uint32_t kScalingQueuesPerNode = 8;
// The load runs for this long before the quota applies, so that the processes can allocate their
// memory and WAL files. It runs as long again before the measurement starts.
constexpr std::chrono::seconds kScalingWarmUp{3};

/// Returns the acknowledgements per second of all nodes during the next `period`. Each node reports
/// its count together with its uptime, so the age of a report does not distort the rate.
Result<double> acknowledgement_rate(client::Connection& connection, std::chrono::seconds period) {
  SEGUE_ASSIGN_OR_RETURN(before, wait_until_settled(connection));
  std::this_thread::sleep_for(period);
  SEGUE_ASSIGN_OR_RETURN(after, wait_until_settled(connection));
  double rate = 0;
  for (int index = 0; index < after.nodes_size(); ++index) {
    const v1::NodeDescription& first = before.nodes(index);
    const v1::NodeDescription& last = after.nodes(index);
    if (last.uptime_ms() <= first.uptime_ms()) {
      return Status(Code::kTimeout,
                    fmt::format("node {} sent no report; raise --seconds", last.id()));
    }
    rate += 1000 * static_cast<double>(last.traffic().acked() - first.traffic().acked()) /
            static_cast<double>(last.uptime_ms() - first.uptime_ms());
  }
  return rate;
}

Result<double> rate_under_quota(TestBed& bed, client::Connection& connection, Quota& quota,
                                std::chrono::seconds period) {
  std::this_thread::sleep_for(kScalingWarmUp);
  for (const auto& member : bed.cluster().members()) {
    SEGUE_RETURN_IF_ERROR(quota.limit_cpu(member.pid, kScalingCpuPercent));
  }
  std::this_thread::sleep_for(kScalingWarmUp);
  return acknowledgement_rate(connection, period);
}

/// Measures a new cluster of `size` nodes and as many routers. Nothing is placed by hand: the load
/// generator picks random queue names, and the clients pick their routers.
Result<double> throughput_with_quota(const BenchmarkOptions& options, std::uint32_t size) {
  Quota quota;
  SEGUE_ASSIGN_OR_RETURN(bed, TestBed::start_nodes(options.directory + "/scaling", options.binaries,
                                                   size, "", /*routers=*/size));
  SEGUE_ASSIGN_OR_RETURN(connection, connect(*bed));
  SEGUE_RETURN_IF_ERROR(wait_until_settled(connection).status());

  cli::LoadOptions load;
  load.consumers = 1;
  load.duration = kStepTimeout + std::chrono::seconds(options.seconds);
  std::stop_source stop;
  std::vector<std::future<Result<cli::LoadReport>>> runs;
  for (std::uint32_t queue = 0; queue < size * kScalingQueuesPerNode; ++queue) {
    runs.push_back(
        std::async(std::launch::async, run_load_on, std::cref(*bed), load, stop.get_token()));
  }
  const Result<double> rate =
      rate_under_quota(*bed, connection, quota, std::chrono::seconds(options.seconds));
  stop.request_stop();
  for (auto& run : runs) SEGUE_RETURN_IF_ERROR(run.get().status());
  return rate;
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
      results.record(fmt::format("{0} nodes and {0} routers, ratio to linear", nodes),
                     *rate / (nodes * one_node));
    }
  }
  results.plot = scaling_plot(results);
  return {};
}

}  // namespace segue::bench
