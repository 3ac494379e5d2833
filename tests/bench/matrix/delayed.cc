#include <fmt/core.h>

#include <algorithm>
#include <chrono>
#include <cstring>
#include <random>
#include <thread>
#include <unordered_set>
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

constexpr std::size_t kDelayedBodyBytes = 100;
constexpr std::int64_t kSpanMs = 3'600'000;  // due times are spread randomly over this interval
constexpr seconds kSampled{60};

std::int64_t wall_ms() {
  return std::chrono::duration_cast<milliseconds>(
             std::chrono::system_clock::now().time_since_epoch())
      .count();
}

/// The start of each message body: the message's number and due time.
struct Body {
  std::uint64_t number = 0;
  std::int64_t due_ms = 0;
};

Status publish_all(client::Connection& connection, std::uint64_t count, std::int64_t first_ms) {
  std::mt19937_64 random(1);
  for (std::uint64_t i = 0; i < count; ++i) {
    const Body body{i, first_ms + static_cast<std::int64_t>(random() % kSpanMs)};
    client::Message message =
        client::Message::to_queue(kQueue, std::string(kDelayedBodyBytes, 'x'));
    std::memcpy(message.body.data(), &body, sizeof body);
    message.header.properties.deliver_at = client::Timestamp(milliseconds(body.due_ms));
    const auto taken = connection.publisher().publish(std::move(message));
    if (!taken) return failed("publish", taken.error());
  }
  const auto confirmed = connection.publisher().wait_for_confirms(kStepTimeout);
  if (!confirmed) return failed("publish", confirmed.error());
  return Status::ok();
}

/// Consumes until the time `first_ms` + kSampled. Returns how late each message arrived, in
/// milliseconds.
Result<std::vector<std::int64_t>> consume(client::Connection& connection, std::int64_t first_ms) {
  auto consumer = connection.subscribe(kQueue);
  if (!consumer) return failed("subscribe", consumer.error());
  std::vector<std::int64_t> late;
  std::unordered_set<std::uint64_t> seen;
  std::int64_t last_due = 0;
  while (wall_ms() < first_ms + std::chrono::duration_cast<milliseconds>(kSampled).count()) {
    const auto batch = consumer->next_batch(10'000, seconds(1));
    const std::int64_t now = wall_ms();
    if (!batch) continue;
    for (const client::Delivery& delivery : *batch) {
      Body body;
      std::memcpy(&body, delivery.body().data(), sizeof body);
      late.push_back(now - body.due_ms);
      const bool wrong = now < body.due_ms || body.due_ms < last_due;
      if (wrong || !seen.insert(body.number).second) {
        return Status(
            Code::kInternalError,
            fmt::format("message {} was delivered early, twice or out of order", body.number));
      }
      last_due = body.due_ms;
    }
    batch->ack();
  }
  if (late.empty()) return Status(Code::kTimeout, "no message was delivered");
  return late;
}

}  // namespace

Status measure_delayed(const BenchmarkOptions& options, Results& results) {
  auto started = TestBed::start(options.directory + "/delayed", options.binaries);
  if (!started) return started.status();
  TestBed& bed = **started;
  auto connected = connect(bed);
  if (!connected) return connected.status();
  client::Connection& connection = *connected;
  const auto declared = connection.admin().declare_queue(kQueue);
  if (!declared) return failed("declare", declared.error());

  options.progress("publishing " + std::to_string(options.count) + " messages");
  // Leave enough time to publish every message before the first one is due.
  const std::int64_t first_ms = wall_ms() + 30'000 + static_cast<std::int64_t>(options.count / 15);
  const auto begin = Clock::now();
  SEGUE_RETURN_IF_ERROR(publish_all(connection, options.count, first_ms));
  const double publishing = std::chrono::duration<double>(Clock::now() - begin).count();
  const ProcessMemory filled = memory_of(bed.pid("n1"));
  options.progress("kill -9 and recovery");
  const auto killed = Clock::now();
  SEGUE_RETURN_IF_ERROR(restart_node(bed));
  const auto status = wait_available(connection, kQueue);
  if (!status) return status.status();
  const double recovery = std::chrono::duration<double>(Clock::now() - killed).count();
  if (wall_ms() > first_ms) return Status(Code::kTimeout, "publishing took too long");
  if (status->delayed != options.count || status->ready != 0) {
    return Status(Code::kInternalError, fmt::format("only {} of {} messages are delayed",
                                                    status->delayed, options.count));
  }
  options.progress("consuming messages as they become due");
  while (wall_ms() < first_ms - 100) std::this_thread::sleep_for(milliseconds(20));
  auto late = consume(connection, first_ms);
  if (!late) return late.status();
  const ProcessMemory after = memory_of(bed.pid("n1"));
  std::sort(late->begin(), late->end());
  results.record("published/s", options.count / publishing);
  results.record("peak memory while publishing, MiB", filled.peak_kib / 1024.0);
  results.record("recovery after kill -9, s", recovery);
  results.record("lateness p50, ms", (*late)[late->size() / 2]);
  results.record("lateness p99, ms", (*late)[late->size() * 99 / 100]);
  results.record("maximum lateness, ms", late->back());
  results.record("peak memory after recovery, MiB", after.peak_kib / 1024.0);
  return Status::ok();
}

}  // namespace segue::bench
