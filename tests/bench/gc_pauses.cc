// Measures reactor pauses and confirm latency during garbage collection, for growing queue sizes.
// The baseline is our own stop-the-world collector in pauses/, not another product.
//
//     gc_pauses DIRECTORY [LARGEST_MIB [BODY_BYTES]]     (default 1024, 1024)
//
// Prints two Markdown tables. DIRECTORY is deleted afterwards.
#include <algorithm>
#include <atomic>
#include <chrono>
#include <cstdio>
#include <filesystem>
#include <string>
#include <thread>
#include <vector>

#include "common/protocol/message_batch.h"
#include "storage/api/disk_data_center.h"
#include "storage/io/posix_file_system.h"
#include "tests/bench/arguments.h"
#include "tests/bench/pauses/steady_publishes.h"
#include "tests/bench/pauses/stop_the_world_queue.h"

namespace segue::storage {
namespace {

constexpr std::uint32_t kPerBatch = 512;
constexpr std::uint64_t kMib = 1 << 20;
constexpr int kAcksPerIteration = 1000;
const QueueId kQueue{1};
const ShardId kShard{0};
// The measurements before and during GC use separate shards, so that each can number its WAL
// records from 1.
const ShardId kShardBeforeGc{1};
const ShardId kShardDuringGc{2};

using bench::SteadyPublishes;
using Clock = std::chrono::steady_clock;

double microseconds_since(Clock::time_point begin) {
  return std::chrono::duration<double, std::micro>(Clock::now() - begin).count();
}

// Selects two out of every three messages for acknowledgement.
bool acknowledged(std::uint64_t sequence) {
  return sequence % 3 != 0;
}

void check(const Status& status) {
  if (status.is_ok()) return;
  std::fprintf(stderr, "gc_pauses: %s\n", status.to_string().c_str());
  std::exit(1);
}

struct Figures {
  double longest_pause_us = 0;  // duration of the longest event loop iteration
  double longest_install_us = 0;
  double total_seconds = 0;
  std::uint64_t copied_bytes = 0;
  std::uint64_t left_bytes = 0;
};

/// The p99.9 confirm latency before and during garbage collection.
struct Latencies {
  double before_us = 0;
  double during_us = 0;
};

/// Drives the storage engine (DiskDataCenter) as a node's event loop would.
class Store {
 public:
  Store(const std::string& directory, std::size_t body_bytes) : body_bytes_(body_bytes) {
    DiskOptions options;
    options.directory = directory;
    options.cluster = "bench";
    options.node_id = "n1";
    auto opened = open_disk_data_center(
        files_, std::move(options),
        [](DiskDataCenter&, const std::vector<RecoveredShard>&) { return Status::ok(); },
        [](const ReplayedRecord&) { return Status::ok(); });
    check(opened.is_ok() ? Status::ok() : opened.status());
    disk_ = std::move(opened->disk);
  }
  ~Store() { disk_->stop(); }

  void fill(std::uint64_t messages) {
    check(disk_->collect(GcCommand::kPause, std::nullopt));
    const MessageBatchPtr batch = make_batch();
    std::uint64_t begun = 0;
    std::uint64_t ended = 0;
    for (std::uint64_t s = 1; s <= messages; s += kPerBatch) {
      disk_->store(kShard, kQueue, {{Sequence{s}, batch, 0, kPerBatch}}, [&](const Status& stored) {
        check(stored);
        ++ended;
      });
      ++begun;
      while (begun > ended + 32) run_iteration();
    }
    while (ended < begun) run_iteration();
    checkpoint();
    for (std::uint64_t s = 1; s <= messages; ++s) {
      if (acknowledged(s)) disk_->settle(kQueue, Sequence{s}, Sequence{s});
    }
  }

  /// Publishes with GC paused. Returns the p99.9 confirm latency in microseconds.
  double publish() {
    SteadyPublishes publishes;
    while (!publishes.long_enough() || !publishes.all_confirmed()) {
      if (!publishes.long_enough()) begin_due(kShardBeforeGc, publishes);
      take_confirms(kShardBeforeGc, publishes);
      sleep_briefly();
    }
    return publishes.p999_us();
  }

  /// Runs GC while publishing and while acknowledging half of the remaining messages.
  Figures collect(std::uint64_t messages, double& publish_us) {
    check(disk_->collect(GcCommand::kResume, std::nullopt));
    check(disk_->collect(GcCommand::kRun, std::nullopt));
    Figures figures;
    std::uint64_t consumed = 0;
    SteadyPublishes publishes;
    const auto begin = Clock::now();
    bool collected = false;
    while (!collected || !publishes.long_enough() || !publishes.all_confirmed()) {
      if (!collected || !publishes.long_enough()) begin_due(kShardDuringGc, publishes);
      const auto iteration_start = Clock::now();
      take_confirms(kShardDuringGc, publishes);
      if (!collected) {
        figures.longest_pause_us =
            std::max(figures.longest_pause_us, microseconds_since(iteration_start));
      }
      for (const ShardId shard : disk_->take_wanted_checkpoints()) begin_checkpoint(shard);
      if (!collected && !disk_->stats().gc.running && checkpoints_ == 0) {
        collected = true;
        figures.total_seconds = microseconds_since(begin) / 1e6;
      }
      for (int i = 0; i < kAcksPerIteration && !collected && consumed < messages / 2; ++i) {
        ++consumed;
        disk_->settle(kQueue, Sequence{consumed}, Sequence{consumed});
      }
      sleep_briefly();
    }
    publish_us = publishes.p999_us();
    figures.longest_install_us =
        std::chrono::duration<double, std::micro>(disk_->stats().gc.longest_pause).count();
    figures.copied_bytes = disk_->stats().gc.copied_bytes;
    figures.left_bytes = disk_->stored(kQueue).disk_bytes;
    return figures;
  }

 private:
  MessageBatchPtr make_batch() const {
    MessageBatchBuilder builder;
    for (std::uint32_t i = 0; i < kPerBatch; ++i) builder.add("header", body_);
    return MessageBatch::parse(SharedBytes::from(builder.take().batch),
                               SharedBytes::from(std::string(body_bytes_ * kPerBatch, 'b')))
        .value();
  }
  void begin_due(ShardId log, SteadyPublishes& publishes) {
    std::uint64_t index = publishes.begun();
    publishes.begin_due();
    while (index < publishes.begun()) {
      LogRecord record;
      record.shard = log;
      record.index = LogIndex{++index};
      record.bodies = {body_};
      check(disk_->append(std::move(record)));
    }
    disk_->flush();
  }
  void take_confirms(ShardId log, SteadyPublishes& publishes) {
    for (const Committed& committed : disk_->poll()) {
      if (committed.shard == log) publishes.confirmed(committed.up_to.value);
    }
  }
  void run_iteration() {
    disk_->poll();
    sleep_briefly();
  }
  static void sleep_briefly() { std::this_thread::sleep_for(std::chrono::microseconds(50)); }
  void begin_checkpoint(ShardId shard) {
    ++checkpoints_;
    disk_->checkpoint(shard, LogIndex{1}, "state", [this](const Status& done) {
      check(done);
      --checkpoints_;
    });
  }
  void checkpoint() {
    begin_checkpoint(kShard);
    while (checkpoints_ > 0) run_iteration();
  }

  const std::size_t body_bytes_;
  const SharedBytes body_ = SharedBytes::from(std::string(body_bytes_, 'b'));
  PosixFileSystem files_;
  std::unique_ptr<DiskDataCenter> disk_;
  int checkpoints_ = 0;
};

/// Publishes until `over` is set and enough samples exist. Returns the p99.9 latency in
/// microseconds.
double publish(bench::StopTheWorldQueue& queue, const std::atomic<bool>& over) {
  SteadyPublishes publishes;
  while (!over || !publishes.long_enough()) {
    std::this_thread::sleep_until(publishes.next_due());
    const std::uint64_t confirmed = publishes.begun();
    publishes.begin_due();
    check(queue.publish(publishes.begun() - confirmed));
    publishes.confirmed(publishes.begun());
  }
  return publishes.p999_us();
}

/// Runs the stop-the-world collector that Segue's GC is compared with. Returns how long it held the
/// queue's lock, in microseconds.
double collect_baseline(const std::string& directory, std::uint64_t messages,
                        std::size_t body_bytes, Latencies& latencies) {
  const auto queue = bench::StopTheWorldQueue::create(directory, messages, body_bytes);
  check(queue.status());
  std::atomic<bool> over{true};
  latencies.before_us = publish(**queue, over);
  over = false;
  double pause_us = 0;
  std::thread collector([&] {
    const auto pause = (*queue)->collect(acknowledged);
    check(pause.status());
    pause_us = *pause;
    over = true;
  });
  latencies.during_us = publish(**queue, over);
  collector.join();
  return pause_us;
}

std::string latency_row(std::uint64_t mib, const Latencies& ours, const Latencies& baseline) {
  char row[200];
  std::snprintf(row, sizeof row, "| %llu MiB | %.1f ms | %.1f ms | %.1f ms | %.1f ms |\n",
                static_cast<unsigned long long>(mib), ours.before_us / 1000, ours.during_us / 1000,
                baseline.before_us / 1000, baseline.during_us / 1000);
  return row;
}

void run(const std::string& directory, std::uint64_t largest_mib, std::size_t body_bytes) {
  std::filesystem::create_directories(directory);
  std::printf(
      "| queue size | longest pause | longest segment swap | GC duration | copied | remaining | "
      "stop-the-world pause |\n| --- | --- | --- | --- | --- | --- | --- |\n");
  std::string latencies =
      "\n| queue size | confirm p99.9 | during GC | stop-the-world p99.9 | during its GC |\n| --- "
      "| --- | --- | --- | --- |\n";
  for (std::uint64_t mib = 1; mib <= largest_mib; mib *= 4) {
    const std::uint64_t messages =
        std::max<std::uint64_t>(1, mib * kMib / body_bytes / kPerBatch) * kPerBatch;
    Figures ours;
    Latencies our_latencies;
    {
      Store store(directory + "/node", body_bytes);
      store.fill(messages);
      our_latencies.before_us = store.publish();
      ours = store.collect(messages, our_latencies.during_us);
    }
    std::filesystem::remove_all(directory + "/node");
    Latencies baseline;
    const double pause_us = collect_baseline(directory, messages, body_bytes, baseline);
    std::printf("| %llu MiB | %.0f us | %.0f us | %.3f s | %.1f MiB | %.1f MiB | %.1f ms |\n",
                static_cast<unsigned long long>(mib), ours.longest_pause_us,
                ours.longest_install_us, ours.total_seconds,
                static_cast<double>(ours.copied_bytes) / kMib,
                static_cast<double>(ours.left_bytes) / kMib, pause_us / 1000);
    std::fflush(stdout);
    latencies += latency_row(mib, our_latencies, baseline);
  }
  std::printf("%s", latencies.c_str());
  std::filesystem::remove_all(directory);
}

}  // namespace
}  // namespace segue::storage

int main(int argc, char** argv) {
  std::string directory;
  std::uint64_t largest_mib = 1024;
  std::size_t body_bytes = 1024;
  CLI::App app(
      "Measures reactor pauses and confirm latency during garbage collection, compared with a "
      "simple stop-the-world collector. Prints two Markdown tables for queues of 1 MiB, 4 MiB, 16 "
      "MiB and so on.");
  segue::bench::add_directory(
      app, directory,
      "Scratch directory on the disk to measure. It is deleted afterwards, with all its contents");
  segue::bench::add_number(app, "LARGEST_MIB", largest_mib, "Size of the largest queue, in MiB");
  segue::bench::add_number(app, "BODY_BYTES", body_bytes, "Message body size in bytes");
  CLI11_PARSE(app, argc, argv);
  segue::storage::run(directory, largest_mib, body_bytes);
  return 0;
}
