#include "router/background_worker.h"

#include <utility>

#include "common/base/check.h"

namespace segue::router {

BackgroundWorker::BackgroundWorker() : thread_([this] { run(); }) {}

BackgroundWorker::~BackgroundWorker() {
  {
    const std::lock_guard lock(mutex_);
    stopping_ = true;
  }
  changed_.notify_one();
  thread_.join();
}

void BackgroundWorker::start(Task work, Task done) {
  SEGUE_CHECK(!done_);
  done_ = std::move(done);
  const std::lock_guard lock(mutex_);
  work_ = std::move(work);
  changed_.notify_one();
}

void BackgroundWorker::poll() {
  if (!done_) return;
  if (const std::lock_guard lock(mutex_); work_) return;
  wakeup_.clear();
  std::exchange(done_, nullptr)();
}

void BackgroundWorker::run() {
  std::unique_lock lock(mutex_);
  while (true) {
    changed_.wait(lock, [this] { return stopping_ || work_; });
    if (stopping_) return;
    lock.unlock();
    work_();
    lock.lock();
    work_ = nullptr;
    // Signal under the lock, so that poll() cannot clear the signal before it is sent.
    wakeup_.signal();
  }
}

}  // namespace segue::router
