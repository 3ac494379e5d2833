#include <chrono>
#include <filesystem>
#include <string>
#include <thread>
#include <vector>

#include "segue/client.h"
#include "tests/bench/matrix/bench_client.h"
#include "tests/bench/matrix/benchmarks.h"
#include "tests/bench/matrix/latency_rounds.h"
#include "tests/bench/matrix/test_bed.h"

namespace segue::bench {

namespace {

namespace fs = std::filesystem;

/// WAL space that must be preallocated before measuring. It exceeds what one measurement writes, so
/// publishes never wait for a new WAL file.
constexpr std::uint64_t kPreparedBytes = 4ull << 30;
constexpr const char* kWithout =
    "  checkpoint_wal_bytes: 64GiB\n  checkpoint_interval: 24h\n  wal_reserve_bytes: 4GiB\n";
constexpr const char* kWith = "  checkpoint_wal_bytes: 256MiB\n";

std::uint64_t log_bytes(const std::string& directory) {
  std::uint64_t bytes = 0;
  std::error_code error;
  for (auto at = fs::recursive_directory_iterator(directory, error);
       !error && at != fs::recursive_directory_iterator(); at.increment(error)) {
    if (at->path().extension() == ".wal") bytes += at->file_size(error);
  }
  return bytes;
}

Status wait_until_prepared(const std::string& directory) {
  const auto deadline = std::chrono::steady_clock::now() + kStepTimeout;
  while (log_bytes(directory) < kPreparedBytes) {
    if (std::chrono::steady_clock::now() > deadline) {
      return Status(Code::kTimeout, directory + ": the WAL files were not preallocated in time");
    }
    std::this_thread::sleep_for(std::chrono::milliseconds(50));
  }
  return {};
}

/// Measures latencies while publishing `rate` messages per second. If `rate` is 0 and `prepared` is
/// false, `rate` is first set to half of the measured maximum throughput.
Result<Latencies> measure(const BenchmarkOptions& options, const char* storage, bool prepared,
                          double& rate) {
  auto started = TestBed::start(options.directory + "/checkpoints", options.binaries, storage);
  if (!started) return started.status();
  const TestBed& bed = **started;
  auto connected = connect(bed);
  if (!connected) return connected.status();
  if (prepared) SEGUE_RETURN_IF_ERROR(wait_until_prepared(bed.directory()));
  if (!prepared) {
    // Publishing at full speed finds the maximum throughput, and makes the node allocate its WAL
    // files before latency is measured.
    const auto full = run_latency_load(bed, 0);
    if (!full) return full.status();
    if (rate == 0) rate = full->publish_per_s() / 2;
  }
  options.progress(std::string(prepared ? "without" : "with") + " checkpoints at " +
                   std::to_string(static_cast<std::uint64_t>(rate)) + "/s");
  return latencies_at(bed, static_cast<std::uint64_t>(rate));
}

}  // namespace

Status measure_checkpoints(const BenchmarkOptions& options, Results& results) {
  double rate = 0;
  const auto busy = measure(options, kWith, false, rate);
  if (!busy) return busy.status();
  const auto quiet = measure(options, kWithout, true, rate);
  if (!quiet) return quiet.status();
  results.record("offered load, messages/s", rate);
  record_latencies(results, "checkpoints", *quiet, *busy, at_most(1.5));
  return Status::ok();
}

}  // namespace segue::bench
