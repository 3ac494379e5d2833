#pragma once

#include <atomic>
#include <chrono>
#include <cstdint>
#include <future>
#include <string>
#include <vector>

#include "broker.h"

namespace segue::bench::peers {

/// The sides of a workload that are measured.
enum class Mode {
  kPublishAndConsume,
  kPublish,  // nothing is consumed, so a backlog grows
  kConsume,  // a backlog of `Workload::messages` is published before the clock starts
};

struct Measurement {
  double seconds = 0;
  std::uint64_t confirmed = 0;
  std::uint64_t consumed = 0;
  /// Messages per second. If both sides are measured, the rate of the slower side.
  double rate = 0;
  /// The sorted confirm latencies of a workload with a fixed rate.
  std::vector<double> latencies_ms;
};

/// One run of a workload, with a thread for each connection.
class LoadRun {
 public:
  /// Requires that the workload's queues exist and are empty.
  LoadRun(Broker& broker, const Workload& workload, Mode mode);

  /// Runs the workload and closes its connections. Call it only once.
  Measurement measure();

 private:
  using Clock = std::chrono::steady_clock;

  /// Publishes until the run stops or reaches its message limit, then waits for the last confirms.
  void publish(Sender& sender);
  void consume(Receiver& receiver);

  /// Returns how many messages a sender may publish now, after `sent` messages.
  std::uint64_t allowance(std::uint64_t sent, std::uint64_t unconfirmed) const;
  Clock::time_point scheduled_time(MessageNumber number) const;

  /// Waits for the end of the run, and returns the counts after the warm-up.
  Measurement observe();

  Broker& broker_;
  const Workload& workload_;
  Mode mode_;
  std::string body_;
  Clock::time_point start_;
  std::atomic<bool> stopping_ = false;
  std::atomic<std::uint64_t> confirmed_ = 0;
  std::atomic<std::uint64_t> consumed_ = 0;
  std::promise<void> limit_reached_;
  std::vector<double> latencies_ms_;  // written by the only sender of a workload with a fixed rate
};

}  // namespace segue::bench::peers
