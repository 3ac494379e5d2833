#pragma once

#include <condition_variable>
#include <cstdint>
#include <mutex>
#include <set>
#include <string>

#include "segue/consumer.h"

namespace segue::client {

/// Implements Connection::serve(). Each thread waits for a delivery only while it has no job, so
/// the default prefetch follows what the threads can start.
class WorkerPool {
 public:
  /// Blocks until a stop is requested or the consumer ends.
  static Status serve(ConnectionCore& connection, const std::string& queue,
                      const ServeOptions& options, const Consumer::Handler& handler);

 private:
  WorkerPool(ConsumerCore& consumer, const Consumer::Handler& handler)
      : consumer_(consumer), handler_(handler) {}

  /// Runs jobs until the consumer ends, and returns why it has ended.
  Error work();
  Result<Delivery> next_job();
  void run(const Delivery& job);

  ConsumerCore& consumer_;
  const Consumer::Handler& handler_;
  std::mutex turn_;   // held by the one idle thread that waits, so that a delivery wakes only that
  std::mutex mutex_;  // guards `running_`
  std::condition_variable job_ended_;
  std::multiset<std::uint64_t> running_;  // the session of each running job
};

}  // namespace segue::client
