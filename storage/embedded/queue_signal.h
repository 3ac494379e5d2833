#pragma once

#include <atomic>
#include <cstdint>
#include <mutex>
#include <optional>

#include "common/base/status.h"
#include "storage/io/thread_signal.h"

namespace segue::storage {

/// Delivers wake-ups from the I/O threads to a SegmentedQueue. Wakes the waiting callers or, if
/// there are none, the driver thread, which does the queue's work between calls. Thread-safe;
/// `mutex_` guards only `failure_`.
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
  /// Marks all earlier notifications as handled. Call immediately before pumping.
  void begin_pump() {
    if (needs_pump_.load()) needs_pump_.exchange(false);
  }
  /// Wakes the waiting callers, but never the driver thread.
  void notify_callers() {
    if (waiters_.load() == 0) return;
    epoch_.fetch_add(1);
    epoch_.notify_all();
  }

  /// Registers a caller before it checks its condition. wait() returns after any notification since
  /// construction.
  class Caller {
   public:
    explicit Caller(QueueSignal& signal) : signal_(signal) {
      signal_.waiters_.fetch_add(1);
      epoch_ = signal_.epoch_.load();
    }
    ~Caller() {
      signal_.waiters_.fetch_sub(1);
      // notify() did not wake the driver thread while this caller was registered. A caller that
      // waited will call pump() itself; any other caller must forward the wake-up.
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

  /// Returns the signal on which the driver thread sleeps.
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
