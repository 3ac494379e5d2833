#include <fmt/format.h>

#include <chrono>
#include <future>
#include <string>
#include <vector>

#include "cli/load/latency_histogram.h"
#include "cli/load/load_generator.h"
#include "client/operator_calls.h"
#include "segue/client.h"
#include "tests/bench/matrix/bench_client.h"
#include "tests/bench/matrix/benchmarks.h"
#include "tests/bench/matrix/test_bed.h"

namespace segue::bench {

namespace {

// Pauses GC, fills the queue and acknowledges two out of every three messages.
Status make_garbage(client::Connection& connection, const std::string& queue, std::uint64_t count) {
  const auto paused = collect_garbage(connection.admin(), v1::CollectGarbage::ACTION_PAUSE);
  if (!paused) return failed("pause collecting", paused.error());
  const auto declared = connection.admin().declare_queue(queue);
  if (!declared) return failed("declare", declared.error());
  const auto header = client::PreparedHeader::to_queue(queue);
  const std::string body(kBodyBytes, 'x');
  for (std::uint64_t i = 0; i < count; ++i) {
    const auto published = connection.publisher().publish(header, body);
    if (!published) return failed("publish", published.error());
  }
  const auto confirmed = connection.publisher().wait_for_confirms(kStepTimeout);
  if (!confirmed) return failed("publish", confirmed.error());
  client::ConsumerOptions wanted;
  wanted.prefetch = 0;
  auto consumer = connection.subscribe(queue, wanted);
  if (!consumer) return failed("consume", consumer.error());
  std::future<client::Status> settled;
  for (std::uint64_t taken = 0; taken < count;) {
    const auto batch = consumer->next_batch(1000, kStepTimeout);
    if (!batch) return failed("consume", batch.error());
    for (std::size_t i = 0; i < batch->size(); ++i, ++taken) {
      // Keep pairs, because a consumer may hold only so many ranges of unacknowledged messages.
      if (taken / 2 % 3 == 0) continue;
      if (taken + 6 < count) {
        (*batch)[i].ack();
      } else {
        settled = (*batch)[i].ack_confirmed();
      }
    }
  }
  // Once the broker confirms the last ack, it has also processed all earlier acks.
  const client::Status all = settled.get();
  return all ? Status::ok() : failed("settle", all.error());
}

constexpr std::chrono::seconds kPeriod{5};
constexpr int kMaxPeriods = 60;

/// Runs one publisher and one consumer of 1 KiB messages for kPeriod. A `rate` of 0 is unlimited.
Result<cli::LoadReport> run_period(const TestBed& bed, std::uint64_t rate) {
  cli::LoadOptions options;
  options.consumers = 1;
  options.rate = rate;
  options.duration = kPeriod;
  return run_load_on(bed, options);
}

/// Adds the confirm latencies of one period to `all`.
Status measure_period(const BenchmarkOptions& options, const TestBed& bed, std::uint64_t rate,
                      const char* state, cli::LatencyHistogram& all) {
  SEGUE_ASSIGN_OR_RETURN(report, run_period(bed, rate));
  all.merge(report.confirm_ns);
  options.progress(fmt::format("{}: p50 {} us, p99.9 {} us", state,
                               report.confirm_ns.quantile(0.5) / 1000,
                               report.confirm_ns.quantile(0.999) / 1000));
  return Status::ok();
}

void record_quantile(Results& results, const char* name, double quantile,
                     const cli::LatencyHistogram& quiet, const cli::LatencyHistogram& busy) {
  const double without = static_cast<double>(quiet.quantile(quantile)) / 1000;
  const double with = static_cast<double>(busy.quantile(quantile)) / 1000;
  results.record(fmt::format("confirm {} without GC, us", name), without);
  results.record(fmt::format("confirm {} with GC, us", name), with);
  results.record(fmt::format("confirm {} ratio", name), with / without);
}

}  // namespace

Status measure_garbage(const BenchmarkOptions& options, Results& results) {
  auto started = TestBed::start(options.directory + "/garbage", options.binaries);
  if (!started) return started.status();
  const TestBed& bed = **started;
  auto connected = connect(bed);
  if (!connected) return connected.status();
  options.progress("creating garbage");
  SEGUE_RETURN_IF_ERROR(make_garbage(*connected, "garbage", options.count));
  options.progress("measuring the maximum throughput");
  SEGUE_ASSIGN_OR_RETURN(full, run_period(bed, 0));
  const auto rate = static_cast<std::uint64_t>(full.publish_per_s() / 2);
  cli::LatencyHistogram quiet;
  SEGUE_RETURN_IF_ERROR(measure_period(options, bed, rate, "before GC", quiet));

  client::Admin& admin = connected->admin();
  for (const auto action : {v1::CollectGarbage::ACTION_RESUME, v1::CollectGarbage::ACTION_RUN}) {
    const auto reply = collect_garbage(admin, action);
    if (!reply) return failed("collect", reply.error());
  }
  cli::LatencyHistogram busy;
  v1::GarbageDescription node;
  int periods = 0;
  do {
    if (++periods > kMaxPeriods) return Status(Code::kInternalError, "GC did not finish");
    SEGUE_RETURN_IF_ERROR(measure_period(options, bed, rate, "during GC", busy));
    const auto garbage = collect_garbage(admin, v1::CollectGarbage::ACTION_STATUS);
    if (!garbage) return failed("get GC status", garbage.error());
    node = garbage->at(0);
  } while (node.running());
  if (node.copies() == 0) return Status(Code::kInternalError, "GC did not run");
  // A longer run meets more outliers, so measure for equally long without GC.
  for (int i = 1; i < periods; ++i) {
    SEGUE_RETURN_IF_ERROR(measure_period(options, bed, rate, "after GC", quiet));
  }
  results.record("offered load, messages/s", rate);
  record_quantile(results, "p50", 0.5, quiet, busy);
  record_quantile(results, "p99", 0.99, quiet, busy);
  record_quantile(results, "p99.9", 0.999, quiet, busy);
  results.record("GC finished within, s", periods * kPeriod.count());
  results.record("copied, MiB", node.copied_bytes() / kMib);
  results.record("reclaimed, MiB", node.reclaimed_bytes() / kMib);
  results.record("longest reactor pause, us", node.longest_pause_us());
  return Status::ok();
}

}  // namespace segue::bench
