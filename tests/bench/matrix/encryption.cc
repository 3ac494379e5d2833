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

/// Runs `segue bench` against a new cluster.
Result<json> run_broker(const BenchmarkOptions& options, Arguments load, bool encrypted = false) {
  const ScratchDirectory directory(options.directory + "/broker");
  Arguments status = {"status", "--timeout", "1s"};
  if (encrypted) {
    SEGUE_RETURN_IF_ERROR(create_key_files(directory.path() + "/key"));
    load.push_back(fmt::format("--router-key-file={}/key.pub", directory.path()));
    status.push_back(load.back());
  }
  const auto bed =
      TestBed::start(directory.path(), options.binaries,
                     encrypted ? "security: {cluster_key_file: key, router_key_file: key}\n" : "");
  if (!bed) return bed.status();
  const std::string segue = options.binaries + "/segue";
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

}  // namespace

Status measure_encryption(const BenchmarkOptions& options, Results& results) {
  const std::pair<std::string, Arguments> workloads[] = {
      {"publish 100 B", {"--size", "100"}},
      {"publish 1 KiB", {"--size", "1024"}},
      {"publish 16 KiB", {"--size", "16384"}},
      {"end to end 1 KiB", {"--size", "1024", "--consumers", "1"}},
  };
  for (const auto& [name, load] : workloads) {
    options.progress(name);
    const auto plain = run_broker(options, load);
    if (!plain) return plain.status();
    const auto curve = run_broker(options, load, /*encrypted=*/true);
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

}  // namespace segue::bench
