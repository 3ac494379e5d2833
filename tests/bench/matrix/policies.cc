#include <algorithm>
#include <atomic>
#include <chrono>
#include <deque>
#include <future>
#include <optional>
#include <thread>
#include <vector>

#include "segue/client.h"
#include "tests/bench/matrix/bench_client.h"
#include "tests/bench/matrix/benchmarks.h"
#include "tests/bench/matrix/latency_rounds.h"
#include "tests/bench/matrix/test_bed.h"

namespace segue::bench {

namespace {

using Clock = std::chrono::steady_clock;
using std::chrono::milliseconds;

constexpr std::uint64_t kRate = 2'000;  // messages per second
constexpr milliseconds kChangeInterval{500};
constexpr std::size_t kWindow = 500;  // maximum number of outstanding queue declares

Status declare_queues(client::Connection& connection, std::uint64_t count) {
  std::deque<std::future<client::Result<client::DeclaredQueue>>> open;
  for (std::uint64_t i = 0; i < count || !open.empty(); ++i) {
    if (i < count) {
      open.push_back(connection.admin().declare_queue_async("many." + std::to_string(i)));
    }
    if (i < count && open.size() < kWindow) continue;
    const auto declared = open.front().get();
    if (!declared) return failed("declare", declared.error());
    open.pop_front();
  }
  return Status::ok();
}

/// Repeatedly sets, replaces and deletes a policy that matches all queues, until stopped.
class Changes {
 public:
  explicit Changes(client::Connection& connection)
      : connection_(connection), thread_([this] { run(); }) {}
  ~Changes() { stop(); }
  void stop() {
    stopping_ = true;
    if (thread_.joinable()) thread_.join();
  }
  /// The duration of each policy change, and the first error. The background thread writes both, so
  /// read them only after stop().
  std::vector<double> milliseconds_each;
  std::optional<client::Error> error;

 private:
  void run() {
    for (int step = 0; !stopping_ && !error; ++step) {
      client::PolicyDescription policy{"many", "^many\\.", "queues", 0, {}};
      policy.definition = {{"max-length", 1000 + step}, {"message-ttl", 3'600'000}};
      const auto begin = Clock::now();
      const auto done = step % 3 == 2 ? connection_.admin().delete_policy(policy.name)
                                      : connection_.admin().set_policy(policy);
      if (!done) error = done.error();
      milliseconds_each.push_back(
          std::chrono::duration<double, std::milli>(Clock::now() - begin).count());
      std::this_thread::sleep_for(kChangeInterval);
    }
  }

  client::Connection& connection_;
  std::atomic<bool> stopping_ = false;
  std::thread thread_;  // declared last because it uses the other members
};

}  // namespace

Status measure_policies(const BenchmarkOptions& options, Results& results) {
  auto started = TestBed::start(options.directory + "/policies", options.binaries);
  if (!started) return started.status();
  TestBed& bed = **started;
  auto connected = connect(bed);
  if (!connected) return connected.status();
  options.progress("declaring " + std::to_string(options.count) + " queues");
  SEGUE_RETURN_IF_ERROR(declare_queues(*connected, options.count));
  const auto quiet = latencies_at(bed, kRate);
  if (!quiet) return quiet.status();
  Changes changing(*connected);
  const auto busy = latencies_at(bed, kRate);
  changing.stop();
  if (!busy) return busy.status();
  if (changing.error) return failed("change the policy", *changing.error);
  record_latencies(results, "policy changes", *quiet, *busy);
  results.record("median policy change, ms", median(changing.milliseconds_each));
  results.record("slowest policy change, ms", std::ranges::max(changing.milliseconds_each));
  return Status::ok();
}

}  // namespace segue::bench
