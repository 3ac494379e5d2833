#include "storage/io/background_thread.h"

#include <limits>
#include <utility>

namespace segue::storage {

BackgroundThread::BackgroundThread(std::function<void()> wakeup)
    : wakeup_(std::move(wakeup)), thread_([this] { run(); }) {}

BackgroundThread::~BackgroundThread() {
  stop();
}

void BackgroundThread::post(BackgroundJob job) {
  push(bulk_, std::move(job));
}

void BackgroundThread::post_urgent(BackgroundJob job) {
  push(urgent_, std::move(job));
}

void BackgroundThread::post_idle(BackgroundJob job) {
  push(idle_jobs_, std::move(job));
}

void BackgroundThread::push(std::deque<BackgroundJob>& lane, BackgroundJob job) {
  {
    const std::lock_guard lock(mutex_);
    lane.push_back(std::move(job));
  }
  work_.notify_one();
}

void BackgroundThread::post_done(std::function<void()> done) {
  finish(std::move(done));
}

void BackgroundThread::poll() {
  if (!has_done_.load()) return;
  std::unique_lock lock(mutex_);
  const auto finished = std::exchange(done_, {});
  has_done_ = false;
  lock.unlock();
  for (auto& done : finished) done();
}

void BackgroundThread::stop() {
  if (!thread_.joinable()) return;
  for (;;) {
    {
      std::unique_lock lock(mutex_);
      idle_.wait(lock, [this] { return !busy_ && queues_empty(); });
      if (done_.empty()) {
        stopping_ = true;
        break;
      }
    }
    poll();
  }
  work_.notify_one();
  thread_.join();
}

void BackgroundThread::abandon() {
  if (!thread_.joinable()) return;
  {
    const std::lock_guard lock(mutex_);
    stopping_ = true;
    abandoned_ = true;
  }
  work_.notify_one();
  thread_.join();
  done_.clear();
}

BackgroundJob* BackgroundThread::take(Current& current) {
  const auto next_of = [](std::deque<BackgroundJob>& lane, BackgroundJob& job) {
    if (job.step) return true;
    if (lane.empty()) return false;
    job = std::move(lane.front());
    lane.pop_front();
    return true;
  };
  std::unique_lock lock(mutex_);
  while (!abandoned_) {
    busy_ = true;
    if (next_of(urgent_, current.urgent)) return &current.urgent;
    if (current.bulk.step) return &current.bulk;
    const bool has_idle_job = next_of(idle_jobs_, current.idle);
    const TimePoint now = clock_.now();
    const TimePoint idle_at = bulk_.empty() ? budget_.allowed_at(now) : budget_.due_at();
    if (has_idle_job && now >= idle_at) return &current.idle;
    if (next_of(bulk_, current.bulk)) return &current.bulk;
    if (has_idle_job) {
      work_.wait_for(lock, idle_at - now);
      continue;
    }
    busy_ = false;
    idle_.notify_all();
    if (stopping_) break;
    work_.wait(lock);
  }
  return nullptr;
}

void BackgroundThread::run() {
  Current current;
  while (BackgroundJob* const job = take(current)) {
    budget_.begin_step(/*deferrable=*/job == &current.idle, clock_.now());
    Step step = job->step();
    // Urgent jobs run to completion.
    while (job == &current.urgent && step == Step::kRetryLater) step = job->step();
    budget_.end_step(clock_.now());
    if (step == Step::kRetryLater) continue;
    auto done = std::move(job->done);
    *job = {};  // release the job's resources before reporting completion
    finish(std::move(done));
  }
}

void BackgroundThread::finish(std::function<void()> done) {
  if (!done) return;
  bool first = false;
  {
    const std::lock_guard lock(mutex_);
    first = done_.empty();
    done_.push_back(std::move(done));
    has_done_ = true;
  }
  if (first && wakeup_) wakeup_();
}

bool InlineExecutor::step() {
  if (!urgent_.empty()) {
    BackgroundJob job = std::move(urgent_.front());
    urgent_.pop_front();
    while (job.step() == Step::kRetryLater) {
    }
    if (job.done) done_.push_back(std::move(job.done));
    return true;
  }
  std::deque<BackgroundJob>& lane = bulk_.empty() ? idle_jobs_ : bulk_;
  if (lane.empty()) return false;
  if (lane.front().step() == Step::kRetryLater) return true;
  if (lane.front().done) done_.push_back(std::move(lane.front().done));
  lane.pop_front();
  return true;
}

void InlineExecutor::poll() {
  int left = steps_ ? steps_() : std::numeric_limits<int>::max();
  while (left-- > 0 && step()) {
  }
  std::deque<std::function<void()>> finished;
  finished.swap(done_);
  for (auto& done : finished) done();
}

void InlineExecutor::abandon() {
  bulk_.clear();
  urgent_.clear();
  idle_jobs_.clear();
  done_.clear();
}

void InlineExecutor::stop() {
  do {
    poll();
  } while (has_callbacks() || has_jobs());
}

}  // namespace segue::storage
