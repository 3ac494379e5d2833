#pragma once

#include <mutex>
#include <optional>
#include <string>

#include "segue/consumer.h"

namespace segue::client {

class PublishWindow;

/// Implements Connection::serve(). Each thread waits for a delivery only while it has no job, so
/// the default prefetch follows what the threads can start.
class WorkerPool {
 public:
  /// Blocks until a stop is requested or the consumer ends.
  static Status serve(ConnectionCore& connection, const std::string& queue,
                      const ServeOptions& options, const Consumer::Handler& handler);

 private:
  WorkerPool(ConsumerCore& consumer, PublishWindow& window, const Consumer::Handler& handler)
      : consumer_(consumer), window_(window), handler_(handler) {}

  /// Runs jobs until the consumer ends, and returns why it has ended.
  Error work();
  Result<Deliveries> next_job();
  /// Runs the handler, and settles the job now or once its publishes are confirmed.
  void run(const Delivery& job);
  /// Returns the text of the handler's exception, or nullopt if it has returned.
  std::optional<std::string> call_handler(const Delivery& job);
  /// Acknowledges the job, or requeues it if there is a `failure`.
  static void settle(const Delivery& job, const std::optional<std::string>& failure);

  ConsumerCore& consumer_;
  PublishWindow& window_;
  const Consumer::Handler& handler_;
  std::mutex turn_;  // held by the one idle thread that waits, so that a delivery wakes only that
};

}  // namespace segue::client
