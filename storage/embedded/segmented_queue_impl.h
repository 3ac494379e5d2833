#pragma once

#include <atomic>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <thread>

#include "common/base/clock.h"
#include "common/process/fork_guard.h"
#include "common/process/logging.h"
#include "storage/embedded/embedded_queue.h"
#include "storage/embedded/queue_signal.h"
#include "storage/embedded/segmented_queue_open.h"
#include "storage/io/posix_file_system.h"

namespace segue::storage {

/// Wraps an EmbeddedQueue in a thread-safe, blocking interface. Owns the mutex that guards the
/// queue. Also owns a thread that does the queue's background work between API calls.
class SegmentedQueue::Impl {
 public:
  Impl(SegmentedQueueOptions options, SegmentedQueueOpener::Parts parts);
  ~Impl();

  Status open();
  Status close();
  /// Stops without flushing, to simulate a killed process.
  void abandon();
  void tick();

  /// Holds the queue's lock for one public API call. With Durability::kEveryCall, concurrent calls
  /// share one WAL sync. Each call leaves the sync to the next thread that is waiting for the lock.
  class Call {
   public:
    explicit Call(Impl& impl);
    ~Call();
    Call(const Call&) = delete;
    Call& operator=(const Call&) = delete;

    /// Returns an error if the queue is closed, has failed or was inherited through fork().
    const Status& status() const { return status_; }
    /// Retries `attempt` until it returns true or the queue fails. Releases the lock while waiting
    /// for I/O. If `writes` is true, flushes the WAL before each attempt.
    template <typename Attempt>
    Status until(Attempt attempt, bool writes = true);
    /// Waits until the enqueued messages are durable. Messages that do not fit on disk are removed
    /// from the queue, and `undone` is set to their count. Requires Durability::kEveryCall.
    Status commit_offers(std::uint64_t& undone);
    /// Waits until the removal of consumed messages is durable. Does nothing unless the queue uses
    /// Durability::kEveryCall.
    Status commit_settles();
    /// Requests a checkpoint that includes all changes so far, and waits for it to finish.
    Status checkpoint();
    EmbeddedQueue& queue() { return impl_.queue_; }

   private:
    void flush();
    Status committed();

    Impl& impl_;
    std::unique_lock<std::mutex> lock_;
    Status status_;
  };

  /// Returns true after fork(), in the child. It must then neither lock nor destroy this object.
  bool is_inherited() const { return fork_guard_.is_inherited(); }
  bool syncs_every_call() const { return options_.durability == Durability::kEveryCall; }
  const SegmentedQueueOptions& options() const { return options_; }
  std::uint64_t size() const;
  SegmentedQueueStats stats() const;
  EmbeddedQueue::Ready ready(Call& call, Status& status);
  DiskStats disk_stats() const;
  /// Blocks until all earlier changes are durable.
  Status sync(Call& call);

 private:
  TimePoint now() const { return clock_.now(); }
  void pump();
  void run();
  void stop_thread();
  DiskOptions disk_options();

  const ForkGuard fork_guard_;
  const SegmentedQueueOptions options_;
  SegmentedQueueOpener::Parts parts_;
  PosixFileSystem posix_;
  SystemClock system_clock_;
  const Clock& clock_;
  QueueSignal signal_;
  Logger log_;
  mutable std::mutex mutex_;
  EmbeddedQueue queue_;
  bool closed_ = true;
  /// The number of threads waiting for `mutex_`. A call can leave its WAL flush to one of them, so
  /// that they share a sync. Used only with Durability::kEveryCall.
  std::atomic<std::uint32_t> lock_waiters_{0};
  /// How many times in a row the WAL flush was left to another thread. The count is limited, so
  /// that the flush cannot be postponed forever.
  std::uint32_t deferred_flushes_ = 0;
  std::atomic<bool> stopping_{false};
  std::thread thread_;
};

template <typename Attempt>
Status SegmentedQueue::Impl::Call::until(Attempt attempt, bool writes) {
  for (;;) {
    QueueSignal::Caller caller(impl_.signal_);
    if (writes) flush();
    impl_.pump();
    if (impl_.signal_.failed()) return impl_.signal_.failure();
    if (impl_.closed_) return Status(Code::kPreconditionFailed, "the queue was closed");
    if (attempt()) return {};
    // The attempt may have filled the write buffer. Loop again so that pump() starts writing the
    // buffer to disk. Sleeping now would wait for I/O that has not been started.
    if (impl_.queue_.needs_pump()) continue;
    lock_.unlock();
    if (impl_.parts_.manual) {
      std::this_thread::yield();
    } else {
      caller.wait();
    }
    lock_.lock();
  }
}

}  // namespace segue::storage
