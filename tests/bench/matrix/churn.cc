#include <fmt/format.h>

#include <algorithm>
#include <atomic>
#include <chrono>
#include <cstdint>
#include <functional>
#include <mutex>
#include <optional>
#include <random>
#include <thread>
#include <utility>
#include <vector>

#include "cli/load/latency_histogram.h"
#include "client/operator_calls.h"
#include "segue/client.h"
#include "tests/bench/matrix/bench_client.h"
#include "tests/bench/matrix/benchmarks.h"
#include "tests/bench/matrix/plots.h"
#include "tests/bench/matrix/test_bed.h"

namespace segue::bench {

namespace {

using Clock = std::chrono::steady_clock;
using std::chrono::milliseconds;
using std::chrono::seconds;

constexpr char kProbeQueue[] = "probe";

/// The size of a queue's segment files at one moment, and the confirm times of the second before.
struct Sample {
  std::uint64_t file_bytes = 0;
  std::uint64_t valid_bytes = 0;
  double p50_ms = 0;
  double longest_ms = 0;

  std::uint64_t bound() const { return 2 * valid_bytes + kSlackBytes; }
  std::uint64_t excess() const { return file_bytes - std::min(file_bytes, bound()); }
};

/// Publishes on its own thread and connection until stopped.
class Source {
 public:
  explicit Source(client::Connection connection)
      : connection_(std::move(connection)), thread_([this] { run(); }) {}
  ~Source() { (void)stop(); }
  Source(const Source&) = delete;
  Source& operator=(const Source&) = delete;

  std::uint64_t published() const { return published_.load(); }
  Status stop() {
    stopped_ = true;
    if (thread_.joinable()) thread_.join();
    return status_;
  }

 private:
  void run() {
    const auto header = client::PreparedHeader::to_queue(kQueue);
    const std::string body(kBodyBytes, 'x');
    while (!stopped_) {
      if (const auto taken = connection_.publisher().publish(header, body); !taken) {
        status_ = failed("publish", taken.error());
        return;
      }
      ++published_;
    }
    const auto confirmed = connection_.publisher().wait_for_confirms(kStepTimeout);
    if (!confirmed) status_ = failed("publish", confirmed.error());
  }

  client::Connection connection_;
  std::atomic<bool> stopped_{false};
  std::atomic<std::uint64_t> published_{0};
  Status status_;
  std::thread thread_;
};

/// Times the confirms of one message every 10 ms, on its own thread and connection.
class Probe {
 public:
  explicit Probe(client::Connection connection)
      : connection_(std::move(connection)),
        thread_([this](const std::stop_token& stop) { run(stop); }) {}

  /// Stores the times since the previous call in `sample`.
  void report(Sample& sample) {
    const std::lock_guard lock(mutex_);
    const cli::LatencyHistogram times = std::exchange(times_ns_, {});
    sample.p50_ms = static_cast<double>(times.quantile(0.5)) / 1e6;
    sample.longest_ms = static_cast<double>(times.max()) / 1e6;
  }

 private:
  void run(const std::stop_token& stop) {
    const auto message = client::Message::to_queue(kProbeQueue, "x");
    for (; !stop.stop_requested(); std::this_thread::sleep_for(milliseconds(10))) {
      const auto began = Clock::now();
      const bool confirmed =
          static_cast<bool>(connection_.publisher().publish_confirmed(message).get());
      SEGUE_CHECK(confirmed);  // a rejection must not count as a fast confirm
      const std::lock_guard lock(mutex_);
      times_ns_.record(std::chrono::nanoseconds(Clock::now() - began).count());
    }
  }

  client::Connection connection_;
  std::mutex mutex_;
  cli::LatencyHistogram times_ns_;
  std::jthread thread_;
};

/// Holds `capacity` unacknowledged messages, and acknowledges a random one for each new delivery.
class Holder {
 public:
  explicit Holder(std::uint64_t capacity) : capacity_(capacity) {}

  void take(client::Delivery delivery) {
    if (held_.size() < capacity_) {
      held_.push_back(std::move(delivery));
      return;
    }
    std::uniform_int_distribution<std::size_t> any(0, held_.size() - 1);
    client::Delivery& victim = held_[any(random_)];
    victim.ack();
    victim = std::move(delivery);
    ++acked_;
  }
  std::uint64_t acked() const { return acked_; }

 private:
  const std::size_t capacity_;
  std::mt19937_64 random_{1};
  std::vector<client::Delivery> held_;
  std::uint64_t acked_ = 0;
};

Result<Sample> sample(client::Admin& admin) {
  const auto listed = list_all_segments(admin, kQueue);
  if (!listed) return failed("list segments", listed.error());
  Sample sample;
  for (const auto& segment : listed->segments()) {
    sample.file_bytes += segment.bytes();
    sample.valid_bytes += segment.valid_bytes();
  }
  return sample;
}

struct Run {
  std::vector<Sample> samples;
  std::uint64_t published = 0;
  std::uint64_t acked = 0;
  Sample after;
  // How long GC took to catch up after publishing stopped. It has caught up once disk use is at
  // most 2 * live bytes + kSlackBytes.
  double idle_seconds = 0;
  v1::GarbageDescription garbage;
};

Status churn(Run& run, client::Connection& connection, Source& source, Probe& probe,
             const BenchmarkOptions& options) {
  client::ConsumerOptions wanted;
  wanted.prefetch = 0;
  auto consumer = connection.subscribe(kQueue, wanted);
  if (!consumer) return failed("consume", consumer.error());
  Holder holder(options.count);
  const auto began = Clock::now();
  auto next_sample = began + seconds(1);
  const auto take = [&](milliseconds timeout) -> Status {
    auto batch = consumer->next_batch(1000, timeout);
    if (!batch) return failed("consume", batch.error());
    for (client::Delivery delivery : *batch) holder.take(std::move(delivery));
    return Status::ok();
  };
  while (Clock::now() < began + std::chrono::minutes(options.minutes)) {
    SEGUE_RETURN_IF_ERROR(take(kStepTimeout));
    if (Clock::now() < next_sample) continue;
    next_sample += seconds(1);
    auto now = sample(connection.admin());
    if (!now) return now.status();
    probe.report(*now);
    run.samples.push_back(*now);
    options.progress(fmt::format("{:.0f} MiB in files, {:.0f} MiB live, longest confirm {:.0f} ms",
                                 now->file_bytes / kMib, now->valid_bytes / kMib, now->longest_ms));
  }
  run.published = source.published();
  run.acked = holder.acked();
  SEGUE_RETURN_IF_ERROR(source.stop());
  // Wait until GC has shrunk the queue's files to twice the live bytes plus kSlackBytes. The
  // messages in `holder` stay unacknowledged meanwhile.
  const auto ended = Clock::now();
  do {
    auto now = sample(connection.admin());
    if (!now) return now.status();
    run.after = *now;
    run.idle_seconds = std::chrono::duration<double>(Clock::now() - ended).count();
    if (Clock::now() > ended + kStepTimeout) {
      return Status(Code::kInternalError, "disk use did not return to its bound");
    }
    while (consumer->next_batch(1000, milliseconds(100))) {
    }
  } while (run.after.excess() > 0);
  const auto garbage = collect_garbage(connection.admin(), v1::CollectGarbage::ACTION_STATUS);
  if (!garbage) return failed("get GC status", garbage.error());
  run.garbage = garbage->at(0);
  return Status::ok();
}

std::string churn_plot(const std::vector<Sample>& samples, std::uint64_t minutes) {
  const auto series = [&](const char* name, auto value_of, double unit) {
    Series curve{name, {}};
    for (const Sample& each : samples) curve.values.push_back(std::invoke(value_of, each) / unit);
    return curve;
  };
  return time_plot(
      {{"Segment files of the queue, MiB",
        {series("on disk", &Sample::file_bytes, kMib), series("bound", &Sample::bound, kMib),
         series("live", &Sample::valid_bytes, kMib)}},
       {"Confirms of another client in each second, ms",
        {series("median", &Sample::p50_ms, 1), series("longest", &Sample::longest_ms, 1)}}},
      static_cast<double>(minutes));
}

}  // namespace

Status measure_churn(const BenchmarkOptions& options, Results& results) {
  auto started = TestBed::start(options.directory + "/churn", options.binaries);
  if (!started) return started.status();
  auto consuming = connect(**started);
  if (!consuming) return consuming.status();
  auto publishing = connect(**started);
  if (!publishing) return publishing.status();
  auto probing = connect(**started);
  if (!probing) return probing.status();
  for (const char* queue : {kQueue, kProbeQueue}) {
    const auto declared = consuming->admin().declare_queue(queue);
    if (!declared) return failed("declare", declared.error());
  }
  options.progress("publishing and acknowledging at random");
  Run run;
  Source source(std::move(*publishing));
  Probe probe(std::move(*probing));
  SEGUE_RETURN_IF_ERROR(churn(run, *consuming, source, probe, options));
  results.plot = churn_plot(run.samples, options.minutes);
  std::uint64_t peak_excess[2] = {};
  double late_file_bytes = 0;
  double late_bound = 0;
  for (std::size_t i = 0; i < run.samples.size(); ++i) {
    std::uint64_t& peak = peak_excess[2 * i / run.samples.size()];
    peak = std::max(peak, run.samples[i].excess());
    if (2 * i < run.samples.size()) continue;
    late_file_bytes += static_cast<double>(run.samples[i].file_bytes);
    late_bound += static_cast<double>(run.samples[i].bound());
  }
  results.record("published/s", static_cast<double>(run.published) / (60 * options.minutes));
  results.record("acknowledged/s", static_cast<double>(run.acked) / (60 * options.minutes));
  results.record("mean disk use / mean bound, second half of the run",
                 late_file_bytes / late_bound);
  results.record("seconds above the bound", std::ranges::count_if(run.samples, &Sample::excess));
  results.record("peak disk use above the bound, first half of the run, MiB",
                 peak_excess[0] / kMib);
  results.record("peak disk use above the bound, second half of the run, MiB",
                 peak_excess[1] / kMib);
  results.record("time to reach the bound after the load, s", run.idle_seconds);
  results.record("copied, MiB", run.garbage.copied_bytes() / kMib);
  results.record("reclaimed, MiB",
                 (run.garbage.reclaimed_bytes() + run.garbage.dropped_bytes()) / kMib);
  return Status::ok();
}

}  // namespace segue::bench
