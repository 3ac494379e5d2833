#include <fmt/format.h>
#include <signal.h>

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <cstring>
#include <optional>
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

constexpr milliseconds kGcPollInterval{20};
constexpr seconds kIdleTime{2};  // GC counts as idle after this long without a change
// The shortest TTL is long enough for all messages to reach segment files before any expires.
constexpr milliseconds kFirstExpiry{15'000};
constexpr milliseconds kExpirySpan{10'000};

/// Hashes `number` to a reproducible pseudo-random value.
std::uint64_t mixed(std::uint64_t number) {
  return (number * 0x9E37'79B9'7F4A'7C15ull) >> 40;
}

bool nine_of_ten(std::uint64_t number) {
  return mixed(number) % 10 != 0;
}

struct Pattern {
  const char* name;
  bool (*is_removed)(std::uint64_t number);
  /// How many times the benchmark requeues all messages before it starts removing them.
  int requeue_rounds = 0;
  int priorities = 1;
  bool expires = false;  // messages are removed by TTL instead of acknowledgement
};

constexpr Pattern kPatterns[] = {
    {"keep 1 in 1,000", [](std::uint64_t number) { return number % 1000 != 0; }},
    {"keep every other", [](std::uint64_t number) { return number % 2 != 0; }},
    {"keep the first", [](std::uint64_t number) { return number != 0; }},
    {"keep a random 10 %", nine_of_ten},
    {"keep 10 % after three requeues", nine_of_ten, 3},
    {"keep 10 % with 10 priorities", nine_of_ten, 0, 10},
    {"expire a random 90 %", nine_of_ten, 0, 1, true}};

struct GcSample {
  std::uint64_t file_bytes = 0;
  std::uint64_t valid_bytes = 0;
  std::uint64_t valid = 0;
  std::uint64_t copied_bytes = 0;
  std::uint64_t reclaimed_bytes = 0;
  std::uint64_t dropped_bytes = 0;
  bool collecting = false;

  bool operator==(const GcSample&) const = default;
};

struct Outcome {
  GcSample filled;
  GcSample after;
  double idle_seconds = 0;  // time from the last ack or expiry until GC became idle
};

Result<GcSample> gc_sample(client::Admin& admin) {
  const auto listed = list_all_segments(admin, kQueue);
  if (!listed) return failed("list segments", listed.error());
  GcSample gc_sample;
  for (const auto& segment : listed->segments()) {
    gc_sample.file_bytes += segment.bytes();
    gc_sample.valid_bytes += segment.valid_bytes();
    gc_sample.valid += segment.valid();
  }
  const auto garbage = collect_garbage(admin, v1::CollectGarbage::ACTION_STATUS);
  if (!garbage) return failed("get GC status", garbage.error());
  const v1::GarbageDescription& node = garbage->at(0);
  gc_sample.copied_bytes = node.copied_bytes();
  gc_sample.reclaimed_bytes = node.reclaimed_bytes();
  gc_sample.dropped_bytes = node.dropped_bytes();
  gc_sample.collecting = node.waiting_queues() > 0 || node.running();
  return gc_sample;
}

/// Publishes `count` messages. Returns the time by which all messages with a TTL have expired.
Result<Clock::time_point> publish_all(client::Connection& connection, const Pattern& pattern,
                                      std::uint64_t count) {
  const auto began = Clock::now();
  for (std::uint64_t i = 0; i < count; ++i) {
    client::Message message = client::Message::to_queue(kQueue, std::string(kBodyBytes, 'x'));
    std::memcpy(message.body.data(), &i, sizeof i);
    if (pattern.priorities > 1) {
      message.header.properties.priority =
          static_cast<std::uint32_t>(i % static_cast<std::uint64_t>(pattern.priorities));
    }
    if (pattern.expires && pattern.is_removed(i)) {
      const auto span = static_cast<std::uint64_t>(kExpirySpan.count());
      message.header.properties.expiration = kFirstExpiry + milliseconds(mixed(i + count) % span);
    }
    const auto taken = connection.publisher().publish(std::move(message));
    if (!taken) return failed("publish", taken.error());
  }
  const auto confirmed = connection.publisher().wait_for_confirms(kStepTimeout);
  if (!confirmed) return failed("publish", confirmed.error());
  if (pattern.expires && Clock::now() > began + kFirstExpiry / 2) {
    return Status(Code::kTimeout,
                  "publishing was too slow: messages would expire before the measurement");
  }
  return Clock::now() + kFirstExpiry + kExpirySpan;
}

Result<client::Consumer> subscribe(client::Connection& connection) {
  client::ConsumerOptions wanted;
  wanted.prefetch = 0;
  auto consumer = connection.subscribe(kQueue, wanted);
  if (!consumer) return failed("consume", consumer.error());
  return std::move(*consumer);
}

/// Calls `take(delivery)` for each of the next `count` messages.
template <typename Take>
Status take_all(client::Consumer& consumer, std::uint64_t count, Take take) {
  for (std::uint64_t taken = 0; taken < count;) {
    auto batch = consumer.next_batch(1000, kStepTimeout);
    if (!batch) return failed("consume after " + std::to_string(taken), batch.error());
    for (client::Delivery delivery : *batch) {
      take(std::move(delivery));
      ++taken;
    }
  }
  return Status::ok();
}

/// Receives every message and requeues them in reverse order.
Status requeue_all(const TestBed& bed, std::uint64_t count) {
  auto connection = connect(bed);
  if (!connection) return connection.status();
  auto consumer = subscribe(*connection);
  if (!consumer) return consumer.status();
  std::vector<client::Delivery> held;
  held.reserve(count);
  SEGUE_RETURN_IF_ERROR(take_all(
      *consumer, count, [&](client::Delivery delivery) { held.push_back(std::move(delivery)); }));
  for (auto at = held.rbegin(); at != held.rend(); ++at) at->requeue();
  // Wait until every message is redelivered. Returning closes the connection, which puts these
  // unacknowledged messages back in the queue.
  return take_all(*consumer, count, [](const client::Delivery&) {});
}

/// Acknowledges the messages that the pattern selects. The others stay unacknowledged.
Status acknowledge(client::Consumer& consumer, const Pattern& pattern, std::uint64_t count) {
  std::optional<client::Delivery> last;
  SEGUE_RETURN_IF_ERROR(take_all(consumer, count, [&](client::Delivery delivery) {
    std::uint64_t number = 0;
    std::memcpy(&number, delivery.body().data(), sizeof number);
    if (!pattern.is_removed(number)) return;
    if (last) last->ack();
    last = std::move(delivery);
  }));
  if (!last) return Status(Code::kInternalError, "there are too few messages for the pattern");
  // Once the broker confirms the last ack, it has also processed all earlier acks.
  const client::Status settled = last->ack_confirmed().get();
  return settled ? Status::ok() : failed("settle", settled.error());
}

/// Waits until GC is idle and the queue's files have stopped changing.
Status wait_idle(client::Admin& admin, Clock::time_point began, Outcome& outcome) {
  auto changed = began;
  while (Clock::now() < changed + kIdleTime) {
    std::this_thread::sleep_for(kGcPollInterval);
    const auto now = gc_sample(admin);
    if (!now) return now.status();
    if (now->collecting || !(*now == outcome.after)) changed = Clock::now();
    outcome.after = *now;
    if (changed > began + kStepTimeout) return Status(Code::kTimeout, "GC did not finish");
  }
  outcome.idle_seconds = std::chrono::duration<double>(changed - began).count();
  return Status::ok();
}

Result<Outcome> run(const Pattern& pattern, const BenchmarkOptions& options) {
  auto started = TestBed::start(options.directory + "/patterns", options.binaries);
  if (!started) return started.status();
  TestBed& bed = **started;
  auto connected = connect(bed);
  if (!connected) return connected.status();
  client::Connection& connection = *connected;
  client::QueueOptions queue;
  if (pattern.priorities > 1) queue.arguments["x-max-priority"] = pattern.priorities - 1;
  const auto declared = connection.admin().declare_queue(kQueue, queue);
  if (!declared) return failed("declare", declared.error());
  const auto last_expiry = publish_all(connection, pattern, options.count);
  if (!last_expiry) return last_expiry.status();
  // Restart the node cleanly, which flushes all messages to segment files. Messages acknowledged
  // while still in memory would leave nothing on disk for GC to reclaim.
  SEGUE_RETURN_IF_ERROR(bed.cluster().end("n1", SIGTERM, seconds(60)));
  SEGUE_RETURN_IF_ERROR(bed.cluster().start_again("n1"));
  const auto back = wait_available(connection, kQueue);
  if (!back) return back.status();

  Outcome outcome;
  const auto filled = gc_sample(connection.admin());
  if (!filled) return filled.status();
  outcome.filled = *filled;
  if (outcome.filled.valid != options.count) {
    return Status(Code::kInternalError, fmt::format("only {} of {} messages are in segment files",
                                                    outcome.filled.valid, options.count));
  }
  for (int i = 0; i < pattern.requeue_rounds; ++i) {
    SEGUE_RETURN_IF_ERROR(requeue_all(bed, options.count));
  }
  std::optional<client::Consumer> consumer;
  if (pattern.expires) {
    std::this_thread::sleep_until(*last_expiry);
  } else {
    auto subscribed = subscribe(connection);
    if (!subscribed) return subscribed.status();
    consumer = std::move(*subscribed);
    SEGUE_RETURN_IF_ERROR(acknowledge(*consumer, pattern, options.count));
  }
  SEGUE_RETURN_IF_ERROR(wait_idle(connection.admin(), Clock::now(), outcome));
  std::uint64_t left = 0;
  for (std::uint64_t i = 0; i < options.count; ++i) left += pattern.is_removed(i) ? 0 : 1;
  if (outcome.after.valid == left) return outcome;
  return Status(Code::kInternalError, fmt::format("{}: expected {} remaining messages, found {}",
                                                  pattern.name, left, outcome.after.valid));
}

void record(Results& results, const Pattern& pattern, const Outcome& outcome) {
  const GcSample& after = outcome.after;
  const std::uint64_t copied = after.copied_bytes - outcome.filled.copied_bytes;
  const std::uint64_t reclaimed = after.reclaimed_bytes - outcome.filled.reclaimed_bytes;
  const std::string name = pattern.name;
  results.record(name + ": disk use, MiB", after.file_bytes / kMib);
  results.record(name + ": ratio of disk use to the bound",
                 after.file_bytes / (2.0 * after.valid_bytes + kSlackBytes), at_most(1));
  results.record(name + ": bytes copied per byte reclaimed",
                 copied / std::max<double>(reclaimed, 1), at_most(2));
  results.record(name + ": time until GC is idle, s", outcome.idle_seconds);
}

}  // namespace

Status measure_patterns(const BenchmarkOptions& options, Results& results) {
  for (const Pattern& pattern : kPatterns) {
    options.progress(pattern.name);
    const auto outcome = run(pattern, options);
    if (!outcome) return outcome.status();
    record(results, pattern, *outcome);
  }
  return Status::ok();
}

}  // namespace segue::bench
