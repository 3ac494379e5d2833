#include <fmt/format.h>

#include <fstream>
#include <nlohmann/json.hpp>
#include <thread>
#include <utility>

#include "cli/local_cluster/child_process.h"
#include "common/zmq/key_file.h"
#include "tests/bench/matrix/benchmarks.h"
#include "tests/bench/matrix/test_bed.h"

namespace segue::bench {

namespace {

using Arguments = std::vector<std::string>;
using nlohmann::json;

constexpr int kProgramTimeoutMs = 300'000;
constexpr std::chrono::seconds kReadyTimeout{30};

/// Runs `program` with `--json` and returns its parsed output.
Result<json> run_program(const BenchmarkOptions& options, const std::string& program,
                         Arguments arguments) {
  const ScratchDirectory scratch(options.directory + "/output");
  const std::string log = scratch.path() + "/log";
  arguments.emplace_back("--json");
  auto process = cli::ChildProcess::start({program, arguments, log});
  if (!process) return process.status();
  const auto end = process->wait(kProgramTimeoutMs);
  std::ifstream file(log);
  const std::string text(std::istreambuf_iterator<char>(file), {});
  json output = json::parse(text, nullptr, /*allow_exceptions=*/false);
  if (!end || end->signal != 0 || end->exit_code != 0 || !output.is_object()) {
    return Status(Code::kInternalError, fmt::format("{} failed: {:.2000}", program, text));
  }
  return Result<json>(std::move(output));
}

Result<json> run_pipeline(const BenchmarkOptions& options, Arguments load) {
  load.insert(load.end(),
              {"--seconds", fmt::format("{}s", options.seconds), "--dir", options.directory});
  return run_program(options, options.binaries + "/pipeline_ceiling", load);
}

/// Runs `segue bench` against a new cluster, taking all programs from `binaries`.
Result<json> run_broker(const BenchmarkOptions& options, const std::string& binaries,
                        Arguments load, bool encrypted = false) {
  const ScratchDirectory directory(options.directory + "/broker");
  Arguments status = {"status", "--timeout", "1s"};
  if (encrypted) {
    SEGUE_RETURN_IF_ERROR(create_key_files(directory.path() + "/key"));
    load.push_back(fmt::format("--router-key-file={}/key.pub", directory.path()));
    status.push_back(load.back());
  }
  const auto bed =
      TestBed::start(directory.path(), binaries,
                     encrypted ? "security: {cluster_key_file: key, router_key_file: key}\n" : "");
  if (!bed) return bed.status();
  const std::string segue = binaries + "/segue";
  const std::string& router = (*bed)->router();
  status.insert(status.end(), {"--router", router});
  const auto deadline = std::chrono::steady_clock::now() + kReadyTimeout;
  for (;;) {
    const auto ready = run_program(options, segue, status);
    if (ready) break;
    if (std::chrono::steady_clock::now() > deadline) return ready.status();
    std::this_thread::sleep_for(std::chrono::milliseconds(50));
  }
  load.insert(load.begin(), {"bench", "--for", fmt::format("{}s", options.seconds), "--durability",
                             "sync", "--router", router});
  return run_program(options, segue, load);
}

/// Returns the CPU time per message of the client, router and node together, in microseconds.
double cpu_per_message(const json& run) {
  double total = run.at("cpu_seconds");
  for (const double member : run.at("cluster_cpu_seconds")) total += member;
  return total * 1e6 / run.at("confirmed").get<double>();
}

struct Workload {
  std::string name;
  Arguments publisher;  // command-line flags for both `segue bench` and `pipeline_ceiling`
  const char* queues;
  bool consume;
  Target target;  // for the ratio to the bare pipeline
};

Status measure_workload(const BenchmarkOptions& options, const Workload& workload,
                        Results& results) {
  options.progress(workload.name);
  const auto pipeline = run_pipeline(options, workload.publisher);
  if (!pipeline) return pipeline.status();
  Arguments load = workload.publisher;
  load.insert(load.end(), {"--queues", workload.queues});
  if (workload.consume) load.insert(load.end(), {"--consumers", "1"});
  const auto broker = run_broker(options, options.binaries, load);
  if (!broker) return broker.status();

  const char* field = workload.consume ? "consume_per_s" : "publish_per_s";
  const double rate = broker->at(field);
  results.record(workload.name + ": messages/s", rate);
  results.record(workload.name + ": CPU per message, us", cpu_per_message(*broker));
  results.record(workload.name + ": ratio to bare pipeline",
                 rate / pipeline->at("publish_per_s").get<double>(), workload.target);
  if (options.baseline.empty()) return Status::ok();
  const auto baseline = run_broker(options, options.baseline, load);
  if (!baseline) return baseline.status();
  results.record(workload.name + ": ratio to baseline build",
                 rate / baseline->at(field).get<double>());
  return Status::ok();
}

}  // namespace

Status measure_throughput(const BenchmarkOptions& options, Results& results) {
  const Target half = at_least(0.5);
  const Workload workloads[] = {
      {"publish 100 B", {"--size", "100"}, "1", false, half},
      {"publish 1 KiB", {"--size", "1024"}, "1", false, half},
      {"publish 16 KiB", {"--size", "16384"}, "1", false, half},
      {"publish 1 KiB, 50 queues", {"--size", "1024"}, "50", false, {}},
      {"publish 1 KiB, one at a time", {"--size", "1024", "--window", "1"}, "1", false, {}},
      {"end to end 100 B", {"--size", "100"}, "1", true, {}},
      {"end to end 1 KiB", {"--size", "1024"}, "1", true, half},
      {"end to end 16 KiB", {"--size", "16384"}, "1", true, {}},
      {"end to end 1 KiB, 50 queues", {"--size", "1024"}, "50", true, {}},
  };
  for (const Workload& workload : workloads) {
    SEGUE_RETURN_IF_ERROR(measure_workload(options, workload, results));
  }
  return Status::ok();
}

Status measure_encryption(const BenchmarkOptions& options, Results& results) {
  const std::pair<std::string, Arguments> workloads[] = {
      {"publish 100 B", {"--size", "100"}},
      {"publish 1 KiB", {"--size", "1024"}},
      {"publish 16 KiB", {"--size", "16384"}},
      {"end to end 1 KiB", {"--size", "1024", "--consumers", "1"}},
  };
  for (const auto& [name, load] : workloads) {
    options.progress(name);
    const auto plain = run_broker(options, options.binaries, load);
    if (!plain) return plain.status();
    const auto curve = run_broker(options, options.binaries, load, /*encrypted=*/true);
    if (!curve) return curve.status();
    const char* field = name.starts_with("publish") ? "publish_per_s" : "consume_per_s";
    const double rate = curve->at(field);
    results.record(name + ": messages/s", rate);
    results.record(name + ": ratio to unencrypted", rate / plain->at(field).get<double>());
    results.record(name + ": added CPU per message, us",
                   cpu_per_message(*curve) - cpu_per_message(*plain));
  }
  return Status::ok();
}

Status measure_latency(const BenchmarkOptions& options, Results& results) {
  const Arguments load = {"--size", "1024", "--rate", "1000"};
  const auto pipeline = run_pipeline(options, load);
  if (!pipeline) return pipeline.status();
  const auto broker = run_broker(options, options.binaries, load);
  if (!broker) return broker.status();
  for (const std::string quantile : {"p50", "p99"}) {
    const double own = broker->at("confirm_latency_us").at(quantile);
    const double bare = pipeline->at("confirm_latency_us").at(quantile);
    results.record(quantile + ", us", own);
    results.record("bare pipeline " + quantile + ", us", bare);
    results.record(quantile + ": ratio to bare pipeline", own / bare, at_most(1.5));
  }
  return Status::ok();
}

}  // namespace segue::bench
