#include <fmt/format.h>
#include <time.h>

#include <fstream>
#include <thread>

#include "tests/bench/matrix/bench_client.h"
#include "tests/bench/matrix/benchmarks.h"
#include "tests/bench/matrix/placement.h"
#include "tests/bench/matrix/process_memory.h"
#include "tests/bench/matrix/stopwatch.h"

namespace segue::bench {
namespace {

// Small files let one disk hold 100 nodes.
constexpr const char* kSmallNodes =
    "  wal_file_bytes: 1MiB\n  wal_reserve_bytes: 1MiB\n  segment_bytes: 1MiB\n"
    "limits:\n  max_message_bytes: 64KiB\n  max_frame_bytes: 256KiB\nshards: 1024\n";

/// Cumulative resource use. n1 leads the catalog, and n2 stands for any other node.
struct ClusterUsage {
  double router_seconds = 0;
  double leader_seconds = 0;
  double node_seconds = 0;
  double network_bytes = 0;  // all loopback traffic of the machine
};

double exact_cpu_seconds(pid_t pid) {
  clockid_t clock{};
  timespec time{};
  SEGUE_CHECK(::clock_getcpuclockid(pid, &clock) == 0 && ::clock_gettime(clock, &time) == 0);
  return static_cast<double>(time.tv_sec) + static_cast<double>(time.tv_nsec) / 1e9;
}

// Returns the resources used since `start`.
ClusterUsage usage_since(TestBed& bed, const ClusterUsage& start) {
  double bytes = 0;
  std::ifstream("/sys/class/net/lo/statistics/tx_bytes") >> bytes;
  return {exact_cpu_seconds(bed.pid("r1")) - start.router_seconds,
          exact_cpu_seconds(bed.pid("n1")) - start.leader_seconds,
          exact_cpu_seconds(bed.pid("n2")) - start.node_seconds, bytes - start.network_bytes};
}

void record_usage(Results& results, const std::string& name, const ClusterUsage& usage,
                  double units) {
  results.record(name + ": router CPU, ms", 1000 * usage.router_seconds / units);
  results.record(name + ": catalog leader CPU, ms", 1000 * usage.leader_seconds / units);
  results.record(name + ": CPU of one other node, ms", 1000 * usage.node_seconds / units);
  results.record(name + ": network, KiB", usage.network_bytes / 1024 / units);
}

void record_cpu_per_message(Results& results, const std::string& name,
                            const cli::LoadReport& report) {
  double router = 0;
  double nodes = 0;
  for (const auto& [id, cpu_seconds] : report.cluster_seconds)
    (id == "r1" ? router : nodes) += cpu_seconds;
  const auto messages = static_cast<double>(report.consumed);
  results.record(name + ": node CPU per message, us", 1e6 * nodes / messages);
  results.record(name + ": router CPU per message, us", 1e6 * router / messages);
}

Status measure_cluster_overhead(const BenchmarkOptions& options, std::uint32_t nodes,
                                Results& results) {
  constexpr int kDeclares = 100;
  const std::string name = fmt::format("{} nodes", nodes);
  options.progress(name);
  auto started =
      TestBed::start_nodes(options.directory + "/sizing", options.binaries, nodes, kSmallNodes);
  if (!started) return started.status();
  TestBed& bed = **started;
  auto connection = connect(bed);
  if (!connection) return connection.status();
  if (const auto settled = wait_until_settled(*connection); !settled) return settled.status();
  const std::chrono::seconds interval(options.seconds);
  std::this_thread::sleep_for(interval);  // lets the nodes finish their startup writes

  ClusterUsage start = usage_since(bed, {});
  std::this_thread::sleep_for(interval);
  record_usage(results, name + ", one idle second", usage_since(bed, start),
               static_cast<double>(options.seconds));
  const ProcessMemory router = memory_of(bed.pid("r1"));
  results.record(name + ": router memory, MiB", static_cast<double>(router.resident_kib) / 1024);
  results.record(name + ": router descriptors", static_cast<double>(router.descriptors));

  start = usage_since(bed, {});
  const Stopwatch watch;
  for (int i = 0; i < kDeclares; ++i) {
    const auto declared = connection->admin().declare_queue(fmt::format("queue-{}", i));
    if (!declared) return failed("declare", declared.error());
  }
  results.record(name + ", one declare: latency, ms", 1000 * watch.seconds() / kDeclares);
  record_usage(results, name + ", one declare", usage_since(bed, start), kDeclares);

  cli::LoadOptions load;
  load.queues = 100;
  load.consumers = 1;
  load.duration = interval;
  const auto report = run_load_on(bed, load);
  if (!report) return report.status();
  record_cpu_per_message(results, name + ", 1 KiB over 100 queues", *report);
  return {};
}

Status measure_cpu_per_message(const BenchmarkOptions& options, Results& results) {
  auto bed = TestBed::start_nodes(options.directory + "/sizing", options.binaries, 1, "");
  if (!bed) return bed.status();
  struct Traffic {
    const char* name;
    std::uint64_t size, queues, window;
  };
  for (const Traffic& traffic :
       {Traffic{"1 KiB", 1024, 1, 1000}, Traffic{"16 KiB", 16 << 10, 1, 1000},
        Traffic{"1 KiB over 100 queues", 1024, 100, 1000},
        Traffic{"1 KiB, one at a time", 1024, 1, 1}}) {
    cli::LoadOptions load;
    load.size = traffic.size;
    load.queues = traffic.queues;
    load.window = traffic.window;
    load.consumers = 1;
    load.duration = std::chrono::seconds(options.seconds);
    const auto report = run_load_on(**bed, load);
    if (!report) return report.status();
    record_cpu_per_message(results, traffic.name, *report);
  }
  return {};
}

}  // namespace

Status measure_sizing(const BenchmarkOptions& options, Results& results) {
  SEGUE_RETURN_IF_ERROR(measure_cpu_per_message(options, results));
  SEGUE_RETURN_IF_ERROR(measure_cluster_overhead(options, 10, results));
  return measure_cluster_overhead(options, 100, results);
}

}  // namespace segue::bench
