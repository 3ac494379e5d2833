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
  kDrain,    // that backlog exists already
};

struct Measurement {
  double seconds = 0;
  std::uint64_t confirmed = 0;
  std::uint64_t consumed = 0;
  /// Messages per second. If both sides are measured, the rate of the slower side.
  double rate = 0;
  /// Messages per second of the bulk publisher that ran beside the workload, if any.
  double bulk_rate = 0;
  /// The CPUs that this process kept busy, or 0 if that was not measured.
  double driver_cores = 0;
  /// The sorted confirm latencies of a workload with a fixed rate.
  std::vector<double> latencies_ms;
};

/// One run of a workload, with a thread for each connection.
class LoadRun {
 public:
  /// Requires that the workload's queues exist, and are empty unless `mode` is kDrain.
  LoadRun(Broker& broker, const Workload& workload, Mode mode);

  /// Runs the workload and closes its connections. Call it only once.
  Measurement measure();

 private:
  using Clock = std::chrono::steady_clock;

  /// Publishes until the run stops or reaches its message limit, then waits for the last confirms.
  void publish(Sender& sender);
  void consume(Receiver& receiver);
  /// Returns the mean number of messages that a reader has consumed.
  std::uint64_t consumed() const { return consumed_ / workload_.readers; }

  /// Returns how many messages a sender may publish now, after `sent` messages.
  std::uint64_t allowance(std::uint64_t sent, std::uint64_t unconfirmed) const;
  Clock::time_point scheduled_time(MessageNumber number) const;

  /// Waits for the end of the run, and returns the counts after the warm-up.
  Measurement observe();
  /// Waits for the remaining deliveries. Requires that the senders have finished.
  void await_deliveries() const;

  Broker& broker_;
  const Workload& workload_;
  Mode mode_;
  std::string body_;
  Clock::time_point start_;
  std::atomic<bool> stopping_ = false;
  std::atomic<bool> awaits_deliveries_ = workload_.verify;  // keeps the receivers running
  std::atomic<std::uint64_t> confirmed_ = 0;
  std::atomic<std::uint64_t> consumed_ = 0;
  std::atomic<std::size_t> finished_readers_ = 0;
  std::promise<void> limit_reached_;
  std::vector<double> latencies_ms_;  // written by the only sender of a workload with a fixed rate
};

}  // namespace segue::bench::peers
