#include "client/link/io_thread.h"

#include <unistd.h>

#include <algorithm>
#include <future>
#include <mutex>
#include <vector>

#include "common/base/check.h"

namespace segue::client {

namespace {

thread_local bool runs_connections = false;

}  // namespace

std::shared_ptr<IoThread> IoThread::acquire() {
  static std::mutex mutex;
  static std::vector<std::weak_ptr<IoThread>> threads;
  const std::lock_guard lock(mutex);
  std::shared_ptr<IoThread> best;
  std::erase_if(threads, [&](const std::weak_ptr<IoThread>& known) {
    std::shared_ptr<IoThread> thread = known.lock();
    // The child of a fork has none of its parent's threads.
    if (thread == nullptr || thread->process_ != ::getpid()) return true;
    if (best == nullptr || thread.use_count() < best.use_count()) best = std::move(thread);
    return false;
  });
  if (best != nullptr && threads.size() >= std::thread::hardware_concurrency()) return best;
  best.reset(new IoThread());
  threads.push_back(best);
  return best;
}

bool IoThread::is_current() {
  return runs_connections;
}

IoThread::IoThread() : process_(::getpid()), thread_([this] { run(); }) {}

IoThread::~IoThread() {
  mailbox_.post([this] { stopping_ = true; });
  thread_.join();
}

void IoThread::add(int fd, Task task) {
  mailbox_.post([this, fd, added = std::move(task)] {
    tasks_[fd].task = added;
    poller_.add_fd(fd);
    run_task(fd);
  });
}

void IoThread::finish(int fd) {
  // Run the task directly if the caller is a handler on this thread. Waiting would deadlock.
  if (std::this_thread::get_id() == thread_.get_id()) return run_task(fd);
  const auto ended = std::make_shared<std::promise<void>>();
  mailbox_.post([this, fd, ended] {
    run_task(fd);
    SEGUE_CHECK(!tasks_.contains(fd));
    ended->set_value();
  });
  ended->get_future().wait();
}

void IoThread::run() {
  runs_connections = true;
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
