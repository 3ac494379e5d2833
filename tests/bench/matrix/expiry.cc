#include <fmt/core.h>

#include <algorithm>
#include <chrono>
#include <random>
#include <thread>
#include <utility>
#include <vector>

#include "segue/client.h"
#include "tests/bench/matrix/bench_client.h"
#include "tests/bench/matrix/benchmarks.h"
#include "tests/bench/matrix/process_memory.h"
#include "tests/bench/matrix/test_bed.h"

namespace segue::bench {

namespace {

using Clock = std::chrono::steady_clock;
using std::chrono::milliseconds;
using std::chrono::seconds;

constexpr milliseconds kSpan{60'000};  // expiry times are spread randomly over this interval
constexpr milliseconds kLead{45'000};  // time between the first publish and the first expiry
constexpr milliseconds kSampleInterval{250};

struct ExpirySample {
  Clock::time_point requested;
  Clock::time_point replied;
  std::uint64_t ready = 0;
  std::uint64_t file_bytes = 0;
  std::uint64_t valid_bytes = 0;
};

/// Publishes `count` messages and fills `due` with their earliest possible expiry times, sorted.
Status publish_all(client::Connection& connection, std::uint64_t count,
                   std::vector<Clock::time_point>& due) {
  std::mt19937_64 random(1);
  const auto begin = Clock::now();
  due.reserve(count);
  for (std::uint64_t i = 0; i < count; ++i) {
    const auto now = Clock::now();
    const auto passed = std::chrono::duration_cast<milliseconds>(now - begin);
    const milliseconds at =
        kLead + milliseconds(random() % static_cast<std::uint64_t>(kSpan.count()));
    if (passed >= kLead) return Status(Code::kTimeout, "publishing took too long");
    client::Message message = client::Message::to_queue(kQueue, std::string(kBodyBytes, 'x'));
    message.header.properties.expiration = at - passed;
    due.push_back(now + (at - passed));
    const auto taken = connection.publisher().publish(std::move(message));
    if (!taken) return failed("publish", taken.error());
  }
  const auto confirmed = connection.publisher().wait_for_confirms(kStepTimeout);
  if (!confirmed) return failed("publish", confirmed.error());
  std::sort(due.begin(), due.end());
  return Status::ok();
}

Result<ExpirySample> expiry_sample(client::Admin& admin) {
  ExpirySample now;
  now.requested = Clock::now();
  const auto status = admin.queue_status(kQueue);
  now.replied = Clock::now();
  if (!status) return failed("get queue status", status.error());
  now.ready = status->ready;
  const auto listed = admin.list_all_segments(kQueue);
  if (!listed) return failed("list segments", listed.error());
  for (const auto& segment : listed->segments) {
    now.file_bytes += segment.bytes;
    now.valid_bytes += segment.valid_bytes;
  }
  return now;
}

/// Returns the expiry lag in seconds: how long ago the most overdue message should have left the
/// queue.
double lateness(const ExpirySample& expiry_sample, const std::vector<Clock::time_point>& due) {
  const std::uint64_t gone = due.size() - std::min<std::uint64_t>(expiry_sample.ready, due.size());
  if (gone == due.size()) return 0;
  return std::max(0.0, std::chrono::duration<double>(expiry_sample.requested - due[gone]).count());
}

}  // namespace

Status measure_expiry(const BenchmarkOptions& options, Results& results) {
  auto started = TestBed::start(options.directory + "/expiry", options.binaries);
  if (!started) return started.status();
  TestBed& bed = **started;
  auto connected = connect(bed);
  if (!connected) return connected.status();
  client::Connection& connection = *connected;
  const auto declared = connection.admin().declare_queue(kQueue);
  if (!declared) return failed("declare", declared.error());

  options.progress("publishing " + std::to_string(options.count) + " messages");
  std::vector<Clock::time_point> due;
  const auto begin = Clock::now();
  SEGUE_RETURN_IF_ERROR(publish_all(connection, options.count, due));
  const double publishing = std::chrono::duration<double>(Clock::now() - begin).count();
  const ProcessMemory filled = memory_of(bed.pid("n1"));
  options.progress("kill -9 and recovery");
  SEGUE_RETURN_IF_ERROR(restart_node(bed));
  const auto back = wait_available(connection, kQueue);
  if (!back) return back.status();
  options.progress("waiting for the messages to expire");

  std::vector<double> late;
  double peak_excess = 0;
  double peak_file_bytes = 0;
  for (std::uint64_t left = 1; left > 0;) {
    auto now = expiry_sample(connection.admin());
    if (!now) return now.status();
    left = now->ready;
    const auto not_due = static_cast<std::uint64_t>(
        due.end() - std::upper_bound(due.begin(), due.end(), now->replied));
    if (now->ready < not_due) {
      return Status(Code::kInternalError,
                    fmt::format("{} messages expired early", not_due - now->ready));
    }
    if (now->requested > due.front() && now->requested < due.back())
      late.push_back(lateness(*now, due));
    if (now->requested > due.back() + kStepTimeout) {
      return Status(Code::kTimeout, fmt::format("{} messages did not expire", left));
    }
    const double bound = 2.0 * static_cast<double>(now->valid_bytes) + kSlackBytes;
    peak_excess = std::max(peak_excess, static_cast<double>(now->file_bytes) - bound);
    peak_file_bytes = std::max(peak_file_bytes, static_cast<double>(now->file_bytes));
    std::this_thread::sleep_for(kSampleInterval);
  }
  const ProcessMemory after = memory_of(bed.pid("n1"));
  if (late.empty()) return Status(Code::kInternalError, "no sample was taken during expiry");
  results.record("published/s", options.count / publishing);
  results.record("peak memory while publishing, MiB", filled.peak_kib / 1024.0);
  results.record("median expiry lateness, s", median(late));
  results.record("maximum expiry lateness, s", std::ranges::max(late), at_most(1));
  results.record("peak disk use, MiB", peak_file_bytes / kMib);
  results.record("peak disk use above the GC space guarantee, MiB", peak_excess / kMib);
  results.record("peak memory after recovery, MiB", after.peak_kib / 1024.0);
  return Status::ok();
}

}  // namespace segue::bench
