#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <filesystem>
#include <future>
#include <thread>

#include "tests/bench/matrix/bench_client.h"
#include "tests/bench/matrix/benchmarks.h"
#include "tests/bench/matrix/placement.h"
#include "tests/bench/matrix/process_memory.h"
#include "tests/bench/matrix/stopwatch.h"

namespace segue::bench {
namespace {

constexpr std::uint32_t kMovedShard = 0;
constexpr std::uint64_t kSmallShardMessages = 10 << 10;

/// The times of one unthrottled move, in seconds.
struct MoveTimes {
  double total = 0;
  double longest_round_trip = 0;
  double longest_handover_round_trip = 0;
};

/// Moves one shard back and forth between two nodes.
class MoveBenchmark {
 public:
  MoveBenchmark(const BenchmarkOptions& options, TestBed& bed, client::Connection& connection,
                Results& results)
      : options_(options), bed_(bed), connection_(connection), results_(results) {}

  Status run() {
    SEGUE_RETURN_IF_ERROR(adopt(wait_until_settled(connection_)));
    if (const auto small = grow_and_move(kSmallShardMessages); !small) return small.status();
    const auto large = grow_and_move(options_.count);
    if (!large) return large.status();
    SEGUE_RETURN_IF_ERROR(compare_with_copy(large->total));
    SEGUE_RETURN_IF_ERROR(measure_other_shards());
    for (const v1::NodeDescription& node : cluster_.nodes()) {
      const auto peak = static_cast<double>(memory_of(static_cast<pid_t>(node.pid())).peak_kib);
      results_.record(fmt::format("peak memory of {}, ratio to memory_limit", node.id()),
                      peak * 1024 / static_cast<double>(node.memory_limit()));
    }
    const auto backlog = wait_available(connection_, backlog_queue());
    if (!backlog) return backlog.status();
    if (backlog->ready == stored_) return {};
    return Status(Code::kCorruption,
                  fmt::format("{} of {} messages survived the moves", backlog->ready, stored_));
  }

 private:
  Status adopt(const Result<v1::ClusterStatusOk>& cluster) {
    if (!cluster) return cluster.status();
    cluster_ = *cluster;
    return {};
  }
  std::string backlog_queue() const { return queue_on_shard(cluster_, kMovedShard, "backlog-"); }
  const std::string& owner() const { return cluster_.shards()[kMovedShard].node(); }
  v1::ClusterChange move_away() const {
    v1::ClusterChange change;
    client::add_move(change, kMovedShard, owner() == "n1" ? "n2" : "n1");
    return change;
  }

  Result<MoveTimes> grow_and_move(std::uint64_t messages) {
    const std::string size = fmt::format("{} MiB", (messages * kBodyBytes) >> 20);
    options_.progress("moving " + size);
    SEGUE_RETURN_IF_ERROR(fill(messages));
    auto times = move_while_probing();
    if (!times) return times;
    results_.record(size + ": pause at the handover, ms",
                    1000 * times->longest_handover_round_trip);
    results_.record(size + ": longest round trip of the entire move, ms",
                    1000 * times->longest_round_trip);
    return times;
  }

  Status fill(std::uint64_t messages) {
    const auto declared = connection_.admin().declare_queue(backlog_queue());
    if (!declared) return failed("declare", declared.error());
    const auto header = client::PreparedHeader::to_queue(backlog_queue());
    const std::string body(kBodyBytes, 'x');
    for (; stored_ < messages; ++stored_) {
      const auto published = connection_.publisher().publish(header, body);
      if (!published) return failed("publish", published.error());
    }
    const auto confirmed = connection_.publisher().wait_for_confirms(kStepTimeout);
    return confirmed ? Status::ok() : failed("publish", confirmed.error());
  }

  // Sends one message at a time through the shard while it moves.
  Result<MoveTimes> move_while_probing() {
    const std::string queue = queue_on_shard(cluster_, kMovedShard, "probe-");
    const auto declared = connection_.admin().declare_queue(queue);
    if (!declared) return failed("declare", declared.error());
    auto consumer = connection_.subscribe(queue);
    if (!consumer) return failed("consume", consumer.error());
    const std::string source = owner();
    v1::ClusterChange change = move_away();
    change.set_bytes_per_second(0);
    const Stopwatch total;
    auto moved =
        std::async(std::launch::async, [&] { return change_and_wait(connection_, change); });
    MoveTimes times;
    for (bool done = false; !done;) {
      done = moved.wait_for(std::chrono::milliseconds(1)) == std::future_status::ready;
      const auto elapsed = round_trip(*consumer);
      if (!elapsed) return elapsed.status();
      times.longest_round_trip = std::max(times.longest_round_trip, *elapsed);
      // A message that the pause delays arrives only after the shard has changed its node.
      const auto cluster = cluster_status(connection_.admin());
      if (!cluster) return failed("status", cluster.error());
      if (cluster->shards()[kMovedShard].node() == source) continue;
      times.longest_handover_round_trip = std::max(times.longest_handover_round_trip, *elapsed);
    }
    times.total = total.seconds();
    SEGUE_RETURN_IF_ERROR(adopt(moved.get()));
    if (owner() == source) return Status(Code::kInternalError, "the shard did not move");
    return times;
  }

  Result<double> round_trip(client::Consumer& consumer) {
    const Stopwatch watch;
    const auto published = connection_.publisher().publish(
        client::PreparedHeader::to_queue(consumer.queue()), "probe");
    if (!published) return failed("publish", published.error());
    const auto delivery = consumer.next(kStepTimeout);
    if (!delivery) return failed("consume", delivery.error());
    delivery->ack();
    return watch.seconds();
  }

  // Waits until the disk's free space stops growing, so that deletions do not slow the next step.
  void wait_for_deletions() const {
    for (std::uintmax_t before = 0;;) {
      ::sync();
      const std::uintmax_t free = std::filesystem::space(bed_.directory()).free;
      if (free <= before) return;
      before = free;
      std::this_thread::sleep_for(std::chrono::seconds(1));
    }
  }

  Status compare_with_copy(double move_seconds) {
    wait_for_deletions();
    const ScratchDirectory copy(bed_.directory() + "/copy");
    const std::string files =
        fmt::format("{}/{}/shards/{}", bed_.directory(), owner(), kMovedShard);
    const Stopwatch watch;
    std::error_code error;
    std::filesystem::copy(files, copy.path(), std::filesystem::copy_options::recursive, error);
    if (error)
      return Status(Code::kIoError, fmt::format("cannot copy {}: {}", files, error.message()));
    ::sync();
    const double copy_seconds = watch.seconds();
    results_.record("unthrottled move, s", move_seconds);
    results_.record("copying and syncing the same files, s", copy_seconds);
    results_.record("speed ratio of move to copy", copy_seconds / move_seconds);
    return {};
  }

  // Compares the throughput during a move with the mean of the runs before and after it.
  Status measure_other_shards() {
    wait_for_deletions();
    cli::LoadOptions load;
    load.queue_names = queue_on_each_node(cluster_);
    load.queues = load.queue_names.size();
    load.consumers = 1;
    load.duration = std::chrono::seconds(options_.seconds);
    if (const auto warm_up = run_load_on(bed_, load); !warm_up) return warm_up.status();
    const auto before = run_load_on(bed_, load);
    if (!before) return before.status();
    const std::string source = owner();
    const auto started = change_cluster(connection_.admin(), move_away());
    if (!started) return failed("move", started.error());
    const auto during = run_load_on(bed_, load);
    if (!during) return during.status();
    const auto progress = shard_status(connection_.admin());
    if (!progress) return failed("status", progress.error());
    v1::ClusterChange cancel;
    cancel.add_cancel_move(kMovedShard);
    SEGUE_RETURN_IF_ERROR(adopt(change_and_wait(connection_, cancel)));
    if (owner() != source) {
      return Status(Code::kInternalError, "the move ended before the load did; raise --count");
    }
    wait_for_deletions();
    const auto after = run_load_on(bed_, load);
    if (!after) return after.status();
    const double quiet = (before->consume_per_s() + after->consume_per_s()) / 2;
    const auto copied =
        static_cast<double>(progress->shards()[kMovedShard].report().copied_bytes());
    results_.record("move at the default limit, MiB/s", copied / kMib / during->consume_seconds);
    results_.record("other shards without a move, messages/s", quiet);
    results_.record("other shards during that move, ratio", during->consume_per_s() / quiet);
    return {};
  }

  const BenchmarkOptions& options_;
  TestBed& bed_;
  client::Connection& connection_;
  Results& results_;
  v1::ClusterStatusOk cluster_;
  std::uint64_t stored_ = 0;
};

}  // namespace

Status measure_moves(const BenchmarkOptions& options, Results& results) {
  auto bed = TestBed::start_nodes(options.directory + "/moves", options.binaries, 2);
  if (!bed) return bed.status();
  auto connection = connect(**bed);
  if (!connection) return connection.status();
  return MoveBenchmark(options, **bed, *connection, results).run();
}

}  // namespace segue::bench
