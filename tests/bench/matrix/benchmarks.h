#pragma once

#include <cstdint>
#include <functional>
#include <string>

#include "common/base/status.h"
#include "tests/bench/matrix/results.h"

namespace segue::bench {

inline constexpr double kMib = 1 << 20;
inline constexpr char kQueue[] = "bench";
inline constexpr std::size_t kBodyBytes = 1024;
/// GC bounds the disk use of a queue to twice its live bytes plus this slack.
inline constexpr std::uint64_t kSlackBytes = 4ull << 20;

struct BenchmarkOptions {
  std::string binaries;        // directory of the programs under test
  std::string directory;       // scratch directory on the disk to measure
  std::uint64_t seconds = 4;   // duration of each measurement
  std::uint64_t count = 0;     // number of messages or queues, depending on the benchmark
  std::uint64_t minutes = 20;  // duration of the churn benchmark
  std::function<void(const std::string&)> progress;
};

// Each function runs one round of a benchmark on a new cluster and records its metrics in
// `results`. It returns an error if the broker misbehaves, for example by losing a message.
// broker_matrix.cc describes the workloads.

Status measure_encryption(const BenchmarkOptions& options, Results& results);
Status measure_queues(const BenchmarkOptions& options, Results& results);
Status measure_moves(const BenchmarkOptions& options, Results& results);
Status measure_sizing(const BenchmarkOptions& options, Results& results);
Status measure_garbage(const BenchmarkOptions& options, Results& results);
Status measure_churn(const BenchmarkOptions& options, Results& results);

}  // namespace segue::bench
