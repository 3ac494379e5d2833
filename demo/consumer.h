#pragma once

#include <atomic>
#include <chrono>
#include <memory>
#include <string>
#include <thread>

#include "common/base/clock.h"
#include "demo/shared_checker.h"
#include "segue/client.h"

namespace segue::demo {

/// Consumes one queue on its own connection and thread. Records each delivery in the checker and
/// acknowledges it. Not thread-safe.
class QueueConsumer {
 public:
  /// Connects and starts consuming. `index` identifies the queue in `shared_checker`, which must
  /// outlive the consumer.
  static client::Result<std::unique_ptr<QueueConsumer>> start(const std::string& router,
                                                              const std::string& queue,
                                                              std::size_t index,
                                                              SharedChecker& shared_checker);
  /// Calls stop().
  ~QueueConsumer();
  QueueConsumer(const QueueConsumer&) = delete;
  QueueConsumer& operator=(const QueueConsumer&) = delete;

  /// Stops the thread and closes the connection. Unprocessed deliveries return to the queue.
  void stop();
  /// Returns the number of deliveries received but not yet processed.
  std::size_t buffered() const { return consumer_.buffered(); }
  /// Returns the time from the first delivery to the last. Call only after stop().
  Duration active() const { return last_ - first_; }

 private:
  QueueConsumer(client::Connection connection, client::Consumer consumer, std::size_t index,
                SharedChecker& shared_checker);
  void run();
  void take(const client::Deliveries& deliveries);

  client::Connection connection_;
  client::Consumer consumer_;
  const std::size_t index_;
  SharedChecker& checker_;
  TimePoint first_{};
  TimePoint last_{};
  std::atomic<bool> stopping_{false};
  std::thread thread_;
};

}  // namespace segue::demo
