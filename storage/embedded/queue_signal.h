#pragma once

#include <atomic>
#include <cstdint>
#include <mutex>
#include <optional>

#include "common/base/status.h"
#include "storage/io/thread_signal.h"

namespace segue::storage {

/// Lets the I/O threads wake a SegmentedQueue. A notification wakes the application threads that
/// are blocked in a queue call. If there are none, it wakes the queue's background (driver) thread.
///
/// Thread-safe. `mutex_` guards only `failure_`.
class QueueSignal {
 public:
  /// Signals that I/O has completed, so some thread must process it with EmbeddedQueue::pump().
  void notify() {
    needs_pump_.store(true);
    epoch_.fetch_add(1);
    if (waiters_.load() > 0) {
      epoch_.notify_all();
    } else {
      driver_.notify();
    }
  }
  /// Marks all earlier notifications as handled. Call immediately before processing completed I/O
  /// with EmbeddedQueue::pump().
  void begin_pump() {
    if (needs_pump_.load()) needs_pump_.exchange(false);
  }
  /// Wakes the application threads that are blocked in a queue call, but never the queue's
  /// background (driver) thread.
  void notify_callers() {
    if (waiters_.load() == 0) return;
    epoch_.fetch_add(1);
    epoch_.notify_all();
  }

  /// Registers an application thread as a waiter. To avoid a lost wake-up, construct the Caller
  /// first, then check the condition, then call wait(). If a notification arrived in between,
  /// wait() returns immediately.
  class Caller {
   public:
    explicit Caller(QueueSignal& signal) : signal_(signal) {
      signal_.waiters_.fetch_add(1);
      epoch_ = signal_.epoch_.load();
    }
    ~Caller() {
      signal_.waiters_.fetch_sub(1);
      // Make sure that some thread processes completed I/O. While this Caller existed, notify() did
      // not wake the background thread. If this thread called wait(), it processes the I/O itself.
      // Otherwise wake the background thread now.
      if (!waited_ && signal_.needs_pump_.load()) signal_.driver_.notify();
    }
    Caller(const Caller&) = delete;
    Caller& operator=(const Caller&) = delete;
    void wait() {
      waited_ = true;
      signal_.epoch_.wait(epoch_);
    }

   private:
    QueueSignal& signal_;
    std::uint32_t epoch_ = 0;
    bool waited_ = false;
  };

  /// Returns the signal on which the queue's background thread sleeps.
  ThreadSignal& driver() { return driver_; }

  /// Records a fatal I/O error, after which the state on disk is unknown. Keeps the first error.
  void fail(const Status& status) {
    {
      const std::lock_guard lock(mutex_);
      if (failure_.is_ok()) failure_ = status;
    }
    failed_.store(true);
    notify();
  }
  bool failed() const { return failed_.load(std::memory_order_relaxed); }
  Status failure() const {
    const std::lock_guard lock(mutex_);
    return failure_;
  }

 private:
  std::atomic<std::uint32_t> epoch_{0};
  std::atomic<std::uint32_t> waiters_{0};
  std::atomic<bool> needs_pump_{false};
  ThreadSignal driver_;
  std::atomic<bool> failed_{false};
  mutable std::mutex mutex_;
  Status failure_;
};

}  // namespace segue::storage
