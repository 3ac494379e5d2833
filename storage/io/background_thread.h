#pragma once

#include <atomic>
#include <condition_variable>
#include <deque>
#include <functional>
#include <memory>
#include <mutex>
#include <optional>
#include <thread>
#include <utility>

#include "common/base/step.h"
#include "storage/io/disk_budget.h"

namespace segue::storage {

/// Disk work that runs off the reactor thread.
struct BackgroundJob {
  /// Does a few milliseconds of the work. Is repeated until it returns kDone.
  std::function<Step()> step;
  /// Called from poll() after the last step. May be empty.
  std::function<void()> done;
};

/// Returns a background job that calls `work` once, and passes its result to `done` on the reactor.
template <typename Work, typename Done>
BackgroundJob job_of(Work work, Done done) {
  auto result = std::make_shared<std::optional<decltype(work())>>();
  return {[result, run = std::move(work)] {
            result->emplace(run());
            return Step::kDone;
          },
          [result, report = std::move(done)] { report(std::move(**result)); }};
}

/// Runs jobs in the background at three priorities, each in FIFO order.
///
/// Bulk jobs run one at a time. Urgent jobs run first, even between two steps of a bulk job. Idle
/// jobs are deferrable: they run when nothing else is queued and the DiskBudget allows it, and
/// between bulk jobs as far as its floor requires.
///
/// Call only from the reactor thread. The queues are unbounded, so callers must limit their
/// outstanding jobs.
class BackgroundExecutor {
 public:
  virtual ~BackgroundExecutor() = default;
  virtual void post(BackgroundJob job) = 0;
  virtual void post_urgent(BackgroundJob job) = 0;
  virtual void post_idle(BackgroundJob job) = 0;
  /// Schedules `done` for the next poll(). Used for results that need no background work.
  virtual void post_done(std::function<void()> done) = 0;
  /// Runs the `done` callbacks of finished jobs. The callbacks may post new jobs.
  virtual void poll() = 0;
  /// Finishes all jobs, including jobs posted by callbacks, and stops.
  virtual void stop() = 0;
  /// Stops as soon as the running job returns from step(). Discards all unfinished jobs and pending
  /// callbacks.
  virtual void abandon() = 0;
  /// Returns the budget that paces the idle jobs, or null if they are not paced.
  virtual DiskBudget* budget() { return nullptr; }
};

/// A BackgroundExecutor with its own thread. `mutex_` guards the queues and is never held while a
/// job runs.
class BackgroundThread final : public BackgroundExecutor {
 public:
  /// `wakeup` tells the owner to call poll(). It may run on the background thread or the reactor
  /// thread, and must not block.
  explicit BackgroundThread(std::function<void()> wakeup);
  ~BackgroundThread() override;

  void post(BackgroundJob job) override;
  void post_urgent(BackgroundJob job) override;
  void post_idle(BackgroundJob job) override;
  void post_done(std::function<void()> done) override;
  void poll() override;
  void stop() override;
  void abandon() override;
  DiskBudget* budget() override { return &budget_; }

 private:
  void run();
  /// The jobs in progress, one per priority.
  struct Current {
    BackgroundJob urgent;
    BackgroundJob bulk;
    BackgroundJob idle;
  };
  /// Waits for work and returns the job whose step() should run next, or null if the thread should
  /// exit.
  BackgroundJob* take(Current& current);
  bool queues_empty() const { return urgent_.empty() && bulk_.empty() && idle_jobs_.empty(); }
  void push(std::deque<BackgroundJob>& lane, BackgroundJob job);
  void finish(std::function<void()> done);

  std::function<void()> wakeup_;
  const SystemClock clock_;
  DiskBudget budget_;
  std::mutex mutex_;
  std::condition_variable work_;
  std::condition_variable idle_;
  std::deque<BackgroundJob> bulk_;
  std::deque<BackgroundJob> urgent_;
  std::deque<BackgroundJob> idle_jobs_;
  std::deque<std::function<void()>> done_;
  std::atomic<bool> has_done_{false};  // saves poll() the lock
  bool busy_ = false;                  // true while any job is unfinished
  bool stopping_ = false;
  bool abandoned_ = false;
  std::thread thread_;
};

/// Runs jobs deterministically on the caller's thread, inside poll(). Used in tests and at startup.
class InlineExecutor final : public BackgroundExecutor {
 public:
  /// The optional callback `steps` limits the work done by each poll(). It returns the maximum
  /// number of BackgroundJob::step() calls.
  explicit InlineExecutor(std::function<int()> steps = {}) : steps_(std::move(steps)) {}
  void post(BackgroundJob job) override { bulk_.push_back(std::move(job)); }
  void post_urgent(BackgroundJob job) override { urgent_.push_back(std::move(job)); }
  void post_idle(BackgroundJob job) override { idle_jobs_.push_back(std::move(job)); }
  void post_done(std::function<void()> done) override { done_.push_back(std::move(done)); }
  void poll() override;
  void stop() override;
  void abandon() override;
  /// Runs one step of the next job. Returns false if there is no job.
  bool step();
  bool has_jobs() const { return !bulk_.empty() || !urgent_.empty() || !idle_jobs_.empty(); }
  bool has_callbacks() const { return !done_.empty(); }

 private:
  std::function<int()> steps_;
  std::deque<BackgroundJob> bulk_;
  std::deque<BackgroundJob> urgent_;
  std::deque<BackgroundJob> idle_jobs_;
  std::deque<std::function<void()>> done_;
};

}  // namespace segue::storage
