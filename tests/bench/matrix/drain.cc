#include "tests/bench/matrix/bench_client.h"
#include "tests/bench/matrix/benchmarks.h"
#include "tests/bench/matrix/test_bed.h"

namespace segue::bench {

namespace {

constexpr const char* kOnDisk = "";
constexpr const char* kInMemory =
    "  checkpoint_wal_bytes: 64GiB\n  checkpoint_interval: 24h\nmemory_limit: 12GiB\n";

Result<double> consumed_per_s(const BenchmarkOptions& options, const char* storage) {
  auto bed = TestBed::start(options.directory + "/drain", options.binaries, storage);
  if (!bed) return bed.status();
  cli::LoadOptions load;
  load.consumers = 1;
  load.count = options.count;
  load.drain = true;
  const auto report = run_load_on(**bed, load);
  if (!report) return report.status();
  return report->consume_per_s();
}

}  // namespace

Status measure_drain(const BenchmarkOptions& options, Results& results) {
  const auto from_disk = consumed_per_s(options, kOnDisk);
  if (!from_disk) return from_disk.status();
  const auto from_memory = consumed_per_s(options, kInMemory);
  if (!from_memory) return from_memory.status();
  results.record("consumed/s from disk", *from_disk);
  results.record("consumed/s from memory", *from_memory);
  results.record("ratio of disk to memory", *from_disk / *from_memory, at_least(0.7));
  return Status::ok();
}

}  // namespace segue::bench
