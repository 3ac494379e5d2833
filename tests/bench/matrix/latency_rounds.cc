#include "tests/bench/matrix/latency_rounds.h"

#include <fmt/core.h>

#include <iterator>

#include "client/cli/load/latency_histogram.h"
#include "tests/bench/matrix/bench_client.h"

namespace segue::bench {

namespace {

constexpr double kQuantiles[] = {0.5, 0.99, 0.999};
constexpr const char* kNames[] = {"p50", "p99", "p99.9"};

std::vector<double> quantiles(const cli::LatencyHistogram& histogram) {
  std::vector<double> values;
  for (const double quantile : kQuantiles) {
    values.push_back(static_cast<double>(histogram.quantile(quantile)) / 1000);
  }
  return values;
}

}  // namespace

Result<cli::LoadReport> run_latency_load(const TestBed& bed, std::uint64_t rate) {
  cli::LoadOptions options;
  options.consumers = 1;
  options.rate = rate;
  options.duration = kLatencyRun;
  return run_load_on(bed, options);
}

Result<Latencies> latencies_at(const TestBed& bed, std::uint64_t rate) {
  const auto report = run_latency_load(bed, rate);
  if (!report) return report.status();
  return Latencies{quantiles(report->confirm_ns), quantiles(report->end_to_end_ns)};
}

void record_latencies(Results& results, const std::string& activity, const Latencies& quiet,
                      const Latencies& busy, Target target) {
  const auto record = [&](const char* kind, const auto& without, const auto& with) {
    for (std::size_t i = 0; i < std::size(kNames); ++i) {
      results.record(fmt::format("{} {} without {}, us", kind, kNames[i], activity), without[i]);
      results.record(fmt::format("{} {} with {}, us", kind, kNames[i], activity), with[i]);
    }
    results.record(fmt::format("{} p99.9 ratio", kind), with.back() / without.back(), target);
  };
  record("confirm", quiet.confirm, busy.confirm);
  record("delivery", quiet.end_to_end, busy.end_to_end);
}

}  // namespace segue::bench
