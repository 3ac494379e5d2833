#include "client/link/io_thread.h"

#include <pthread.h>
#include <sys/epoll.h>

#include <algorithm>
#include <mutex>
#include <vector>

#include "common/base/check.h"

namespace segue::client {

namespace {

thread_local IoThread* current_thread = nullptr;

}  // namespace

std::shared_ptr<IoThread> IoThread::acquire() {
  static std::mutex mutex;
  static std::vector<std::weak_ptr<IoThread>> threads;
  // A child must not inherit the mutex while another thread holds it.
  static const int error =
      ::pthread_atfork([] { mutex.lock(); }, [] { mutex.unlock(); }, [] { mutex.unlock(); });
  SEGUE_CHECK(error == 0);
  const std::lock_guard lock(mutex);
  std::shared_ptr<IoThread> best;
  std::erase_if(threads, [&](const std::weak_ptr<IoThread>& known) {
    std::shared_ptr<IoThread> thread = known.lock();
    // The child of a fork has none of its parent's threads.
    if (thread == nullptr || thread->fork_.is_inherited()) return true;
    if (best == nullptr || thread.use_count() < best.use_count()) best = std::move(thread);
    return false;
  });
  if (best != nullptr && threads.size() >= std::thread::hardware_concurrency()) return best;
  best.reset(new IoThread());
  threads.push_back(best);
  return best;
}

bool IoThread::is_current() {
  return current_thread != nullptr;
}

IoThread::IoThread() : thread_([this] { run(); }) {}

IoThread::~IoThread() {
  mailbox_.post([this] { stopping_ = true; });
  thread_.join();
}

void IoThread::add(int fd, Task task) {
  mailbox_.post([this, fd, added = std::move(task)] {
    tasks_[fd].task = added;
    SEGUE_CHECK(poller_.change_events(fd, 0, EPOLLIN | EPOLLET));
    run_task(fd);
  });
}

void IoThread::finish(int fd) {
  // Run the task directly if the caller is a handler on this thread. Waiting would deadlock.
  if (current_thread == this) return run_task(fd);
  const auto ended = std::make_shared<std::promise<void>>();
  const std::future<void> done = ended->get_future();
  post_last_run(fd, ended);
  if (current_thread == nullptr) return done.wait();
  // The caller is a handler on another I/O thread. Keep serving that thread's mailbox, or two
  // threads that destroy each other's connections would deadlock.
  while (done.wait_for(std::chrono::milliseconds(1)) != std::future_status::ready) {
    current_thread->mailbox_.poll();
  }
}

void IoThread::post_last_run(int fd, std::shared_ptr<std::promise<void>> ended) {
  mailbox_.post([this, fd, ended] {
    // The task may be running further up this stack, if one of its handlers has called finish() for
    // another connection. It cannot end until that handler returns, so try again later.
    const auto found = tasks_.find(fd);
    if (found != tasks_.end() && found->second.running) return post_last_run(fd, ended);
    run_task(fd);
    SEGUE_CHECK(!tasks_.contains(fd));
    ended->set_value();
  });
}

void IoThread::run() {
  current_thread = this;
  poller_.add_fd(mailbox_.fd());
  std::vector<int> runnable;
  while (!stopping_) {
    poller_.wait(timers_.empty() ? Duration::max() : timers_.begin()->first - clock_.now());
    runnable.clear();
    for (const Poller::Ready& ready : poller_.ready()) runnable.push_back(ready.fd);
    const TimePoint now = clock_.now();
    for (auto at = timers_.begin(); at != timers_.end() && at->first <= now; ++at) {
      runnable.push_back(at->second);
    }
    std::ranges::sort(runnable);
    runnable.erase(std::ranges::unique(runnable).begin(), runnable.end());
    for (const int fd : runnable) run_task(fd);
    mailbox_.poll();
  }
}

void IoThread::run_task(int fd) {
  const auto found = tasks_.find(fd);
  if (found == tasks_.end()) return;
  Entry& entry = found->second;
  timers_.erase({entry.due, fd});
  SEGUE_CHECK(!std::exchange(entry.running, true));  // a handler has destroyed its own connection
  const std::optional<TimePoint> due = entry.task();
  entry.running = false;
  if (due) {
    entry.due = *due;
    timers_.emplace(*due, fd);
  } else {
    poller_.remove_fd(fd);
    tasks_.erase(found);
  }
}

}  // namespace segue::client
