// Runs benchmarks against real router and node processes and prints a Markdown report.

#include <fmt/format.h>
#include <unistd.h>

#include <CLI/CLI.hpp>
#include <algorithm>
#include <fstream>
#include <thread>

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
  // A format string: {0} to {3} are the values of --count, --seconds, --bytes and --minutes.
  const char* description;
};

constexpr Benchmark kBenchmarks[] = {
    {"throughput", measure_throughput, 0,
     "One producer publishes for {1} s with up to 1,000 unconfirmed messages and identical "
     "headers.\nEvery confirm follows a sync. \"End to end\" adds a consumer that acknowledges "
     "each message."},
    {"encryption", measure_encryption, 0,
     "Throughput workloads of {1} s with CURVE on both hops, each paired with an unencrypted run."},
    {"latency", measure_latency, 0,
     "Confirm latency of 1 KiB messages at 1,000/s, for {1} s just after the node starts."},
    {"drain", measure_drain, 1'000'000,
     "Consumes a backlog of {0} messages of 1 KiB, from disk and from memory."},
    {"garbage", measure_garbage, 1'000'000,
     "Latency at half the maximum throughput until GC has compacted another queue.\nThat queue has "
     "{0} "
     "messages of 1 KiB, two thirds of them acknowledged."},
    {"garbage-slow-disk", measure_slow_garbage, 1'000'000,
     "The same as `garbage`, with the node's disk throttled to 100 MB/s. Requires root."},
    {"queues", measure_queues, 100'000,
     "Declares and lists {0} queues on one node, then kills and restarts the node."},
    {"moves", measure_moves, 5 << 20,
     "Moves a shard with 10 MiB, and then with {0} messages of 1 KiB, between two nodes on one "
     "disk.\nThe pause is the longest time from publish to delivery on that shard as it changes "
     "its node."},
    {"scaling", measure_scaling, 0,
     "A new cluster with the default settings, in which each node and router is limited to the "
     "same CPU quota.\nFor each node, 8 queues with random names have a producer and a consumer of "
     "1 KiB messages, for {1} s.\nAll clients get the same list of routers. Requires root. See "
     "[the plot](scaling.svg) and [what this does not show](README.md#scaling)."},
    {"sizing", measure_sizing, 0,
     "CPU time to publish, deliver and acknowledge a message over TCP.\nThen the cost of links and "
     "catalog changes in clusters with 1,024 shards."},
    {"backlog", measure_backlog, 10'000'000,
     "Publishes {0} messages of {2} B to one queue, kills and restarts the node, and consumes "
     "them."},
    {"churn", measure_churn, 200'000,
     "Disk use during {3} min at full load, while a consumer holds {0} messages and acknowledges "
     "them in random order.\nThe bound is twice the live bytes plus 4 MiB. See [the "
     "plot](churn.svg)."},
    {"patterns", measure_patterns, 200'000,
     "Disk use after most of {0} messages of 1 KiB are removed in different patterns.\nThe bound "
     "is twice the live bytes plus 4 MiB."},
};

struct Settings {
  std::vector<std::string> names = {"throughput", "encryption", "latency",
                                    "drain",      "garbage",    "queues"};
  int rounds = 5;
  std::string title;
  std::string output;
  BenchmarkOptions options;
};

std::string describe(const Benchmark& benchmark, const BenchmarkOptions& options) {
  const std::uint64_t count = options.count != 0 ? options.count : benchmark.default_count;
  return fmt::format(fmt::runtime(benchmark.description), grouped(count), options.seconds,
                     options.bytes, options.minutes);
}

std::string cpu_model() {
  std::ifstream file("/proc/cpuinfo");
  for (std::string line; std::getline(file, line);) {
    if (line.starts_with("model name")) return line.substr(line.find(':') + 2);
  }
  return "unknown CPU";
}

Status write_file(const std::string& path, const std::string& text) {
  std::ofstream file(path);
  file << text << std::flush;
  return file ? Status::ok() : Status(Code::kIoError, "cannot write " + path);
}

// Returns the report that the output directory already holds, or an empty one.
Result<Report> earlier_report(const Settings& settings) {
  std::ifstream file(settings.output + "/results.json");
  if (settings.output.empty() || !file) return Report{};
  return report_from_json(std::string(std::istreambuf_iterator<char>(file), {}));
}

Status run(const Settings& settings) {
  const ScratchDirectory scratch(
      fmt::format("{}/segue-bench.{}", settings.options.directory, ::getpid()));
  // Read this first, so that a damaged file does not waste a long run.
  const Result<Report> earlier = earlier_report(settings);
  if (!earlier) return earlier.status();
  Report report;
  for (const Benchmark& benchmark : kBenchmarks) {
    report.benchmarks.push_back({benchmark.name, describe(benchmark, settings.options), "", {}});
    const auto selects = [&](const std::string& name) {
      return name == benchmark.name || name == "all";
    };
    if (std::ranges::none_of(settings.names, selects)) continue;
    report.benchmarks.back().origin = fmt::format("{} ({}, {} cores)", settings.title, cpu_model(),
                                                  std::thread::hardware_concurrency());
    BenchmarkOptions options = settings.options;
    options.binaries = cli::own_directory();
    options.directory = scratch.path();
    if (options.count == 0) options.count = benchmark.default_count;
    options.progress = [](const std::string& step) { fmt::print(stderr, "    {}\n", step); };
    for (int round = 1; round <= settings.rounds; ++round) {
      fmt::print(stderr, "==> {}, round {} of {}\n", benchmark.name, round, settings.rounds);
      SEGUE_RETURN_IF_ERROR(benchmark.measure(options, report.benchmarks.back()));
    }
  }
  fmt::print("{}", report_to_markdown(report));
  if (settings.output.empty()) return Status::ok();
  report.complete_from(*earlier);
  SEGUE_RETURN_IF_ERROR(write_file(settings.output + "/results.json", report_to_json(report)));
  for (const Results& results : report.benchmarks) {
    if (results.plot.empty()) continue;
    SEGUE_RETURN_IF_ERROR(write_file(settings.output + "/" + results.name + ".svg", results.plot));
  }
  return write_file(settings.output + "/RESULTS.md", report_to_markdown(report));
}

}  // namespace
}  // namespace segue::bench

int main(int argc, char** argv) {
  using namespace segue::bench;
  Settings settings;
  BenchmarkOptions& options = settings.options;
  options.directory = "build/bench";
  std::vector<std::string> names = {"all"};
  std::string footer = "Benchmarks:\n";
  for (const Benchmark& benchmark : kBenchmarks) {
    names.emplace_back(benchmark.name);
    footer += fmt::format("\n{}\n{}\n", benchmark.name, describe(benchmark, options));
  }

  CLI::App app("Runs benchmarks against a local cluster and prints a Markdown report.");
  app.footer(footer)->option_defaults()->always_capture_default();
  app.add_option("BENCHMARK", settings.names, "Benchmarks to run, or 'all'")
      ->check(CLI::IsMember(names).description(""));
  app.add_option("-r,--rounds", settings.rounds, "Rounds per benchmark")->check(CLI::Range(1, 100));
  app.add_option("-s,--seconds", options.seconds, "Duration of each throughput and latency run")
      ->check(CLI::Range(1, 600));
  app.add_option("-m,--minutes", options.minutes, "Duration of the churn benchmark")
      ->check(CLI::Range(1, 600));
  app.add_option("-n,--count", options.count,
                 "Number of messages or queues; 0 uses the benchmark's default");
  app.add_option("-b,--bytes", options.bytes, "Body size for the backlog benchmark")
      ->check(CLI::Range(8, 1 << 20));
  app.add_option("-d,--dir", options.directory, "Directory on the disk to measure");
  app.add_option("--baseline", options.baseline,
                 "Compare throughput with the programs in this directory")
      ->check(CLI::ExistingDirectory);
  app.add_option("--output", settings.output,
                 "Update results.json and RESULTS.md in this directory")
      ->check(CLI::ExistingDirectory);
  app.add_option("--title", settings.title, "Line that identifies the run in the report");
  CLI11_PARSE(app, argc, argv);

  const segue::Status status = run(settings);
  if (!status.is_ok()) fmt::print(stderr, "error: {}\n", status.message());
  return status.is_ok() ? 0 : 1;
}
