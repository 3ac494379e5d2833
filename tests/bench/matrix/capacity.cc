#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <cstdlib>
#include <cstring>
#include <deque>
#include <future>
#include <thread>

#include "segue/client.h"
#include "tests/bench/matrix/bench_client.h"
#include "tests/bench/matrix/benchmarks.h"
#include "tests/bench/matrix/process_memory.h"
#include "tests/bench/matrix/stopwatch.h"
#include "tests/bench/matrix/test_bed.h"

namespace segue::bench {

namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;

// Stays below the router's default limit of 1,024 outstanding requests per session.
constexpr std::size_t kMaxRequestsInFlight = 1000;
constexpr std::uint64_t kMemoryLimit = 512 << 20;

// Waits until the node has returned its temporary memory to the system, then measures it.
ProcessMemory stable_memory(TestBed& bed) {
  ProcessMemory last = memory_of(bed.pid("n1"));
  for (int i = 0; i < 50; ++i) {
    std::this_thread::sleep_for(milliseconds(100));
    const ProcessMemory now = memory_of(bed.pid("n1"));
    const bool still = now.resident_kib == last.resident_kib;
    last = now;
    if (still && i >= 20) break;
  }
  return last;
}

std::string queue_name(std::uint64_t number) {
  return fmt::format("queue-{:08}", number);
}

Status declare_all(client::Connection& connection, std::uint64_t count) {
  std::deque<std::future<client::Result<client::DeclaredQueue>>> open;
  const auto take = [&]() -> Status {
    const auto declared = open.front().get();
    open.pop_front();
    return declared ? Status::ok() : failed("declare", declared.error());
  };
  for (std::uint64_t i = 0; i < count; ++i) {
    if (open.size() >= kMaxRequestsInFlight) SEGUE_RETURN_IF_ERROR(take());
    open.push_back(connection.admin().declare_queue_async(queue_name(i)));
  }
  while (!open.empty()) SEGUE_RETURN_IF_ERROR(take());
  return Status::ok();
}

// Checks that all `count` queues are listed and available.
Status list_all(client::Connection& connection, std::uint64_t count) {
  const auto queues = connection.admin().list_all_queues();
  if (!queues) return failed("list", queues.error());
  std::uint64_t available = 0;
  for (const auto& queue : queues.value()) available += queue.available ? 1 : 0;
  if (queues.value().size() == count && available == count) return Status::ok();
  return Status(Code::kCorruption,
                fmt::format("expected {} queues, but {} are listed and {} are available", count,
                            queues.value().size(), available));
}

double per_queue(const ProcessMemory& after, const ProcessMemory& before, std::uint64_t count) {
  return (static_cast<double>(after.resident_kib) - static_cast<double>(before.resident_kib)) /
         static_cast<double>(count);
}

// Publishes messages whose bodies start with their sequence number.
Status publish_all(client::Connection& connection, const std::string& queue,
                   const BenchmarkOptions& options) {
  const auto header = client::PreparedHeader::to_queue(queue);
  std::string body(options.bytes, 'x');
  for (std::uint64_t i = 0; i < options.count; ++i) {
    std::memcpy(body.data(), &i, sizeof i);
    const auto published = connection.publisher().publish(header, body);
    if (!published) return failed("publish", published.error());
    if (i % 1'000'000 == 0) options.progress(std::to_string(i) + " published");
  }
  const auto confirmed = connection.publisher().wait_for_confirms(kStepTimeout);
  return confirmed ? Status::ok() : failed("publish", confirmed.error());
}

Status drain_all(client::Consumer& consumer, const BenchmarkOptions& options,
                 double& first_seconds) {
  const Stopwatch watch;
  std::uint64_t next = 0;
  while (next < options.count) {
    const auto batch = consumer.next_batch(1000, kStepTimeout);
    if (next == 0) first_seconds = watch.seconds();
    if (!batch) return failed("consume after " + std::to_string(next), batch.error());
    for (std::size_t i = 0; i < batch.value().size(); ++i, ++next) {
      std::uint64_t number = 0;
      const std::string_view body = batch.value().body(i);
      if (body.size() != options.bytes) return Status(Code::kCorruption, "wrong body size");
      std::memcpy(&number, body.data(), sizeof number);
      if (number != next) {
        return Status(Code::kCorruption,
                      fmt::format("expected message {}, received {}", next, number));
      }
      if (next % 1'000'000 == 0) options.progress(std::to_string(next) + " consumed");
    }
    batch.value().ack();
  }
  return Status::ok();
}

/// Returns a numeric field of the `log_replayed` line that the node logged after its latest WAL
/// replay, or 0 if the field is missing.
double replay_statistic(TestBed& bed, const std::string& field) {
  const std::string log = bed.cluster().log_tail("n1", 100);
  const std::size_t at = log.find(" " + field + "=", log.rfind("log_replayed"));
  return at == std::string::npos ? 0 : std::atof(log.c_str() + at + field.size() + 2);
}

}  // namespace

Status measure_queues(const BenchmarkOptions& options, Results& results) {
  auto started = TestBed::start(options.directory + "/queues", options.binaries);
  if (!started) return started.status();
  TestBed& bed = **started;
  auto connected = connect(bed);
  if (!connected) return connected.status();
  client::Connection& connection = *connected;
  // Declare one queue before measuring, so that the node's one-time allocations do not count as
  // memory per queue.
  SEGUE_RETURN_IF_ERROR(declare_all(connection, 1));
  auto first = wait_available(connection, queue_name(0));
  if (!first) return first.status();
  const ProcessMemory before = stable_memory(bed);

  options.progress("declaring " + std::to_string(options.count) + " queues");
  const Stopwatch declaring;
  SEGUE_RETURN_IF_ERROR(declare_all(connection, options.count));
  const double declare_seconds = declaring.seconds();
  const ProcessMemory after = stable_memory(bed);
  options.progress("listing");
  const Stopwatch listing;
  SEGUE_RETURN_IF_ERROR(list_all(connection, options.count));
  const double list_seconds = listing.seconds();

  options.progress("kill -9 and recovery");
  SEGUE_RETURN_IF_ERROR(restart_node(bed));
  const Stopwatch recovering;
  const auto last = wait_available(connection, queue_name(options.count - 1));
  if (!last) return last.status();
  const double recover_seconds = recovering.seconds();
  SEGUE_RETURN_IF_ERROR(list_all(connection, options.count));
  const ProcessMemory recovered = stable_memory(bed);

  const auto count = static_cast<double>(options.count);
  results.record("declares/s", count / declare_seconds);
  results.record("time to list all queues, s", list_seconds);
  results.record("recovery after kill -9, s", recover_seconds);
  results.record("memory per queue, KiB", per_queue(after, before, options.count), at_most(4));
  results.record("memory per queue after recovery, KiB",
                 per_queue(recovered, before, options.count), at_most(4));
  results.record("open descriptors with one queue", before.descriptors);
  results.record("open descriptors with all queues", after.descriptors);
  return Status::ok();
}

Status measure_backlog(const BenchmarkOptions& options, Results& results) {
  auto started = TestBed::start(options.directory + "/backlog", options.binaries,
                                fmt::format("memory_limit: {}\n", kMemoryLimit));
  if (!started) return started.status();
  TestBed& bed = **started;
  auto connected = connect(bed);
  if (!connected) return connected.status();
  client::Connection& connection = *connected;
  const std::string queue = "backlog";
  const auto declared = connection.admin().declare_queue(queue);
  if (!declared) return failed("declare", declared.error());

  const Stopwatch publishing;
  SEGUE_RETURN_IF_ERROR(publish_all(connection, queue, options));
  const double publish_seconds = publishing.seconds();
  const ProcessMemory filled = memory_of(bed.pid("n1"));

  options.progress("kill -9 and recovery");
  SEGUE_RETURN_IF_ERROR(restart_node(bed));
  const Stopwatch recovering;
  const auto status = wait_available(connection, queue);
  if (!status) return status.status();
  const double recover_seconds = recovering.seconds();
  if (status->ready != options.count) {
    return Status(Code::kCorruption,
                  fmt::format("only {} of {} messages are ready after the restart", status->ready,
                              options.count));
  }
  const ProcessMemory recovered = memory_of(bed.pid("n1"));
  const double log_mb = replay_statistic(bed, "log_bytes") / 1e6;
  const double log_seconds = std::max(replay_statistic(bed, "log_milliseconds"), 1.0) / 1000;

  client::ConsumerOptions wanted;
  wanted.prefetch = 10'000;
  double first_seconds = 0;
  const Stopwatch draining;
  auto consumer = connection.subscribe(queue, wanted);
  if (!consumer) return failed("consume", consumer.error());
  SEGUE_RETURN_IF_ERROR(drain_all(*consumer, options, first_seconds));
  const double drain_seconds = draining.seconds();
  const ProcessMemory drained = memory_of(bed.pid("n1"));

  const auto count = static_cast<double>(options.count);
  const auto record_peak = [&](const std::string& phase, const ProcessMemory& memory) {
    results.record("peak memory " + phase + ", ratio to memory_limit",
                   memory.peak_kib * 1024.0 / kMemoryLimit, at_most(1));
  };
  results.record("published/s", count / publish_seconds);
  record_peak("while publishing", filled);
  results.record("recovery after kill -9, s", recover_seconds);
  results.record("WAL verification and replay, MB/s", log_mb / log_seconds);
  record_peak("during recovery", recovered);
  results.record("time to first delivery, s", first_seconds);
  results.record("consumed/s", count / drain_seconds);
  record_peak("while consuming", drained);
  return Status::ok();
}

}  // namespace segue::bench
