// Runs a benchmark against real router and node processes, and prints JSON for report.py.

#include <fmt/format.h>
#include <unistd.h>

#include <CLI/CLI.hpp>
#include <algorithm>
#include <string>
#include <vector>

#include "cli/local_cluster/local_cluster.h"
#include "common/text/number_format.h"
#include "tests/bench/matrix/benchmarks.h"
#include "tests/bench/matrix/test_bed.h"

namespace segue::bench {
namespace {

struct Benchmark {
  const char* name;
  Status (*measure)(const BenchmarkOptions&, Results&);
  std::uint64_t default_count;
  // A format string: {0} to {2} are the values of --count, --seconds and --minutes.
  const char* description;
};

constexpr Benchmark kBenchmarks[] = {
    {"encryption", measure_encryption, 0,
     "Throughput workloads of {1} s with CURVE on both hops, each paired with an unencrypted run."},
    {"queues", measure_queues, 100'000,
     "Declares and lists {0} queues on one node, then kills and restarts the node."},
    {"moves", measure_moves, 5 << 20,
     "Moves a shard with 10 MiB, and then with {0} messages of 1 KiB, between two nodes on one "
     "disk.\nThe pause is the longest time from publish to delivery on that shard as it changes "
     "its node."},
    {"sizing", measure_sizing, 0,
     "CPU time to publish, deliver and acknowledge a message over TCP.\nThen the cost of links and "
     "catalog changes in clusters with 1,024 shards."},
    {"garbage", measure_garbage, 1'000'000,
     "Confirm times at half the maximum throughput, until garbage collection (GC) has compacted "
     "another queue.\nThat queue has {0} messages of 1 KiB, two thirds of them acknowledged."},
    {"churn", measure_churn, 200'000,
     "Disk use during {2} min at full load, while a consumer holds {0} messages and acknowledges "
     "them in random order.\nThe bound is twice the live bytes plus 4 MiB."},
};

std::string describe(const Benchmark& benchmark, const BenchmarkOptions& options) {
  return fmt::format(fmt::runtime(benchmark.description), grouped(options.count), options.seconds,
                     options.minutes);
}

Status run(const Benchmark& benchmark, BenchmarkOptions options, int rounds) {
  const ScratchDirectory scratch(fmt::format("{}/segue-bench.{}", options.directory, ::getpid()));
  options.binaries = cli::own_directory();
  options.directory = scratch.path();
  if (options.count == 0) options.count = benchmark.default_count;
  options.progress = [](const std::string& step) { fmt::print(stderr, "    {}\n", step); };
  Results results{benchmark.name, describe(benchmark, options)};
  for (int round = 1; round <= rounds; ++round) {
    fmt::print(stderr, "==> {}, round {} of {}\n", benchmark.name, round, rounds);
    SEGUE_RETURN_IF_ERROR(benchmark.measure(options, results));
  }
  fmt::print("{}\n", results.to_json());
  return Status::ok();
}

}  // namespace
}  // namespace segue::bench

int main(int argc, char** argv) {
  using namespace segue::bench;
  std::string name;
  int rounds = 3;
  BenchmarkOptions options;
  options.directory = "build/bench";
  std::vector<std::string> names;
  for (const Benchmark& benchmark : kBenchmarks) names.emplace_back(benchmark.name);

  CLI::App app("Runs a benchmark against a local cluster.", "./dev bench");
  app.option_defaults()->always_capture_default();
  app.add_option("BENCHMARK", name)->required()->check(CLI::IsMember(names));
  app.add_option("-r,--rounds", rounds, "Number of rounds")->check(CLI::Range(1, 100));
  app.add_option("-s,--seconds", options.seconds, "Duration of each measurement")
      ->check(CLI::Range(1, 600));
  app.add_option("-m,--minutes", options.minutes, "Duration of the churn benchmark")
      ->check(CLI::Range(1, 600));
  app.add_option("-n,--count", options.count,
                 "Number of messages or queues; 0 uses the benchmark's default");
  app.add_option("-d,--dir", options.directory, "Directory on the disk to measure");
  CLI11_PARSE(app, argc, argv);

  const Benchmark& benchmark = *std::ranges::find(kBenchmarks, name, &Benchmark::name);
  const segue::Status status = run(benchmark, options, rounds);
  if (!status.is_ok()) fmt::print(stderr, "error: {}\n", status.message());
  return status.is_ok() ? 0 : 1;
}
