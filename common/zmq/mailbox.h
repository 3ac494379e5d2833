#pragma once

#include <functional>
#include <mutex>
#include <utility>
#include <vector>

#include "common/zmq/zmq_socket.h"

namespace segue {

/// Passes tasks from other threads to an event loop, which runs them in order. The senders must
/// bound the number of tasks, for example to a few per connection.
class Mailbox {
 public:
  /// Queues a task and wakes the event loop. Thread-safe.
  void post(std::function<void()> task) {
    const std::lock_guard lock(mutex_);
    tasks_.push_back(std::move(task));
    if (tasks_.size() == 1) wakeup_.signal();
  }

  /// Runs the queued tasks, and returns true if there were any. Call it on the event loop's thread.
  /// Makes no system call if the mailbox is empty.
  bool poll() {
    std::vector<std::function<void()>> tasks;
    {
      const std::lock_guard lock(mutex_);
      if (tasks_.empty()) return false;
      wakeup_.clear();
      tasks.swap(tasks_);
    }
    for (auto& task : tasks) std::exchange(task, nullptr)();
    return true;
  }

  /// Returns a descriptor that is readable while tasks are queued.
  int fd() const { return wakeup_.fd(); }

 private:
  Wakeup wakeup_;
  std::mutex mutex_;  // protects tasks_, and keeps wakeup_ in step with it
  std::vector<std::function<void()>> tasks_;
};

}  // namespace segue
