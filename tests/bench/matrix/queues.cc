#include <fmt/format.h>

#include <chrono>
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

// Stays below the router's default limit of 1,024 outstanding requests per session.
constexpr std::size_t kMaxRequestsInFlight = 1000;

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
  results.record("memory per queue, KiB", per_queue(after, before, options.count));
  results.record("memory per queue after recovery, KiB",
                 per_queue(recovered, before, options.count));
  results.record("open descriptors with one queue", before.descriptors);
  results.record("open descriptors with all queues", after.descriptors);
  return Status::ok();
}

}  // namespace segue::bench
