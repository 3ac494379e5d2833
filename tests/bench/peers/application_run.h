#pragma once

#include <atomic>
#include <chrono>
#include <cstdint>
#include <functional>
#include <latch>
#include <string>
#include <thread>
#include <vector>

#include "broker.h"
#include "load_run.h"

namespace segue::bench::peers {

/// One run of a workload that behaves like an ordinary AMQP application: every connection has its
/// own thread, and every publish and every ack is a write of its own.
class ApplicationRun {
 public:
  /// `broker` must be an AMQP broker whose queues exist. The references must outlive this object.
  ApplicationRun(Broker& broker, const Workload& workload) : broker_(broker), workload_(workload) {}

  /// Runs the pattern with this name, which the usage text in peer_load.cc describes.
  Measurement measure(const std::string& pattern);

 private:
  using Clock = std::chrono::steady_clock;

  void start(const std::string& pattern);
  void start_threads(std::size_t count, std::function<void()> body);

  // Each of these is the body of one thread.
  void call(bool has_reply_queue);
  void answer();
  void publish();
  void publish_steadily();
  void work();
  void notify();
  void listen();
  void broadcast();
  void subscribe();
  void get();
  void reconnect();

  /// Publishes the workload's initial backlog in batches.
  void fill();

  Broker& broker_;
  const Workload& workload_;
  const std::string body_ = std::string(workload_.size, 'x');
  std::atomic<bool> measuring_ = false;
  std::atomic<bool> stopping_ = false;
  std::atomic<std::uint64_t> published_ = 0;
  std::atomic<std::uint64_t> completed_ = 0;
  std::latch subscribed_{static_cast<std::ptrdiff_t>(workload_.connections)};
  std::vector<double> latencies_ms_;  // owned by the thread of publish_steadily() until it ends
  std::vector<std::thread> threads_;
};

}  // namespace segue::bench::peers
