#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "client/cli/load/load_generator.h"
#include "common/base/status.h"
#include "tests/bench/matrix/report.h"
#include "tests/bench/matrix/test_bed.h"

namespace segue::bench {

/// Duration of each latency measurement.
inline constexpr std::chrono::milliseconds kLatencyRun{8'000};

/// Latencies in microseconds at p50, p99 and p99.9.
struct Latencies {
  std::vector<double> confirm;
  std::vector<double> end_to_end;
};

/// Runs one publisher and one consumer of 1 KiB messages for kLatencyRun. A `rate` of 0 is
/// unlimited.
Result<cli::LoadReport> run_latency_load(const TestBed& bed, std::uint64_t rate);
Result<Latencies> latencies_at(const TestBed& bed, std::uint64_t rate);

/// Records how a background `activity` affects latency. `quiet` was measured without the activity,
/// and `busy` with it. `target` is the goal for the ratio busy / quiet at p99.9.
void record_latencies(Results& results, const std::string& activity, const Latencies& quiet,
                      const Latencies& busy, Target target = {});

}  // namespace segue::bench
