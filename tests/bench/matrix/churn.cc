#include <algorithm>
#include <atomic>
#include <chrono>
#include <cstdint>
#include <optional>
#include <random>
#include <thread>
#include <utility>
#include <vector>

#include "client/operator_calls.h"
#include "segue/client.h"
#include "tests/bench/matrix/bench_client.h"
#include "tests/bench/matrix/benchmarks.h"
#include "tests/bench/matrix/test_bed.h"

namespace segue::bench {

namespace {

using Clock = std::chrono::steady_clock;
using std::chrono::milliseconds;
using std::chrono::seconds;

constexpr seconds kRun{60};

/// The size of a queue's segment files at one moment.
struct Sample {
  std::uint64_t file_bytes = 0;
  std::uint64_t valid_bytes = 0;
  std::uint64_t excess() const {
    const std::uint64_t bound = 2 * valid_bytes + kSlackBytes;
    return file_bytes > bound ? file_bytes - bound : 0;
  }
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

Status churn(Run& run, client::Connection& connection, Source& source, std::uint64_t held) {
  client::ConsumerOptions wanted;
  wanted.prefetch = 0;
  auto consumer = connection.subscribe(kQueue, wanted);
  if (!consumer) return failed("consume", consumer.error());
  Holder holder(held);
  const auto began = Clock::now();
  auto next_sample = began + seconds(1);
  const auto take = [&](milliseconds timeout) -> Status {
    auto batch = consumer->next_batch(1000, timeout);
    if (!batch) return failed("consume", batch.error());
    for (client::Delivery delivery : *batch) holder.take(std::move(delivery));
    return Status::ok();
  };
  while (Clock::now() < began + kRun) {
    SEGUE_RETURN_IF_ERROR(take(kStepTimeout));
    if (Clock::now() < next_sample) continue;
    next_sample += seconds(1);
    auto now = sample(connection.admin());
    if (!now) return now.status();
    run.samples.push_back(*now);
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

}  // namespace

Status measure_churn(const BenchmarkOptions& options, Results& results) {
  auto started = TestBed::start(options.directory + "/churn", options.binaries);
  if (!started) return started.status();
  auto consuming = connect(**started);
  if (!consuming) return consuming.status();
  auto publishing = connect(**started);
  if (!publishing) return publishing.status();
  const auto declared = consuming->admin().declare_queue(kQueue);
  if (!declared) return failed("declare", declared.error());
  options.progress("publishing and acknowledging at random");
  Run run;
  Source source(std::move(*publishing));
  SEGUE_RETURN_IF_ERROR(churn(run, *consuming, source, options.count));
  std::uint64_t peak_excess[2] = {};
  for (std::size_t i = 0; i < run.samples.size(); ++i) {
    std::uint64_t& peak = peak_excess[2 * i / run.samples.size()];
    peak = std::max(peak, run.samples[i].excess());
  }
  results.record("published/s", static_cast<double>(run.published) / kRun.count());
  results.record("acknowledged/s", static_cast<double>(run.acked) / kRun.count());
  results.record("peak disk use above the GC space guarantee, first half of the run, MiB",
                 peak_excess[0] / kMib);
  results.record("peak disk use above the GC space guarantee, second half of the run, MiB",
                 peak_excess[1] / kMib);
  results.record("time to reach the bound after the load, s", run.idle_seconds);
  results.record("copied, MiB", run.garbage.copied_bytes() / kMib);
  results.record("reclaimed, MiB",
                 (run.garbage.reclaimed_bytes() + run.garbage.dropped_bytes()) / kMib);
  return Status::ok();
}

}  // namespace segue::bench
