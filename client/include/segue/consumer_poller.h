#pragma once

#include <chrono>
#include <cstdint>
#include <memory>
#include <vector>

#include "segue/consumer.h"

namespace segue::client {

/// Lets one thread wait for many consumers, which may belong to different connections. The cost of
/// a wait depends only on the number of ready consumers.
///
/// add() is thread-safe. Only one thread at a time may call wait().
class ConsumerPoller {
 public:
  ConsumerPoller();
  ~ConsumerPoller();
  ConsumerPoller(const ConsumerPoller&) = delete;
  ConsumerPoller& operator=(const ConsumerPoller&) = delete;

  /// Watches `consumer` until it is closed or destroyed. wait() identifies it by `key`. The
  /// consumer may be moved, and may outlive the poller.
  ///
  /// Returns NOT_ALLOWED if the consumer has a handler, or has been added to a poller before.
  Status add(Consumer& consumer, std::uint64_t key);

  /// Waits up to `timeout`, and returns the keys of the ready consumers. The result is empty after
  /// a timeout. Must not be called on a connection's I/O thread.
  ///
  /// A consumer is ready if Consumer::next() would return at once: it has a delivery, it was
  /// cancelled, or its connection was closed. It is reported for as long as that is true, so close
  /// a consumer that has ended. A disconnect discards buffered deliveries, so next() can still time
  /// out. After fork(), the child's wait() reports one consumer, whose next() returns the error.
  std::vector<std::uint64_t> wait(std::chrono::milliseconds timeout);

 private:
  struct Watch;
  struct ReadyList;

  /// Puts the consumer on the ready list as soon as it is ready.
  void arm(const Watch& watch);

  const std::shared_ptr<ReadyList> ready_;
  std::vector<Watch> reported_;  // the result of the previous wait()
};

}  // namespace segue::client
