#pragma once

#include <chrono>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "client/cli/terminal/console.h"
#include "demo/consumer.h"
#include "demo/demo_cluster.h"
#include "demo/producer.h"
#include "demo/report.h"
#include "demo/resize_steps.h"

namespace segue::demo {

struct DemoOptions {
  std::string file_name;                  // for display only
  std::string binaries;                   // directory of segue-router and segue-node
  std::uint64_t messages = 0;             // minimum messages to send; the input repeats as needed
  std::uint64_t producers = 0;            // at least 1
  std::uint64_t rate = 0;                 // messages per second; 0 picks a rate for a 10 s demo
  std::string victim;                     // the node to kill; empty picks a busy one
  std::chrono::milliseconds deadline{0};  // time limit for the entire run
};

/// Runs the demo once. Starts a cluster and publishes a file's records while consuming them.
/// Midway, kills and restarts a node, restarts the router, and grows and shrinks the cluster.
/// Finally verifies the deliveries and prints a report. Not thread-safe.
class DemoRun final : private ResizeSteps::Runner {
 public:
  DemoRun(cli::Console& console, const RecordFile& file, DemoOptions options);

  /// Returns the exit code, which is cli::kExitOk if every check passed.
  int run(DemoDirectory& directory);

 private:
  struct PlacedQueue {
    QueuePlan plan;
    std::uint32_t shard = 0;
    std::string node;
  };

  // The steps of the demo, in order. Each reports its own error and returns false if the demo
  // cannot continue.
  bool start_cluster(const std::string& directory);
  bool declare_queues();
  bool declare_queue(std::size_t index);
  bool start_clients();
  bool crash_node();
  bool restart_router();
  bool resize_cluster();
  bool finish_publishing();
  bool wait_for_empty_queues();

  void stop_clients();
  void stop_cluster();
  int report();

  std::string choose_victim();
  std::string queues_of(const std::string& node) const;
  bool queues_are_empty();
  std::uint64_t confirmed();
  void show_progress(const std::string& waiting_for);
  bool wait_until(const std::string& waiting_for, const std::function<bool()>& done) override;
  bool give_up(int exit_code, const std::string& why) override;
  // Prints each queue's counters, to diagnose a timeout.
  void print_queues();
  bool fail(Check check, const std::string& what);
  void print_step(const std::string& line) override;

  cli::Console& console_;
  const RecordFile& file_;
  const DemoOptions options_;
  const SystemClock clock_;
  const TimePoint start_;
  PublishPlan plan_;
  std::vector<PlacedQueue> queues_;
  SharedChecker checker_;
  std::uint64_t rate_;
  std::unique_ptr<DemoCluster> cluster_;
  std::optional<client::Connection> connection_;  // for admin requests
  std::optional<Pace> pace_;
  std::vector<std::unique_ptr<QueueConsumer>> consumers_;
  std::vector<std::unique_ptr<Producer>> producers_;
  TimePoint publishing_since_{};
  Duration publishing_time_{0};
  int exit_code_ = 0;
};

}  // namespace segue::demo
