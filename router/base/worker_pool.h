#pragma once

#include <algorithm>
#include <condition_variable>
#include <deque>
#include <functional>
#include <mutex>
#include <set>
#include <string>
#include <thread>
#include <utility>
#include <vector>

namespace segue::router {

/// Runs tasks that may block, on threads that start on demand. A free thread serves the user who
/// occupies the fewest. The caller bounds the number of waiting tasks. Thread-safe.
///
/// One spare thread, besides the shared ones, serves only users who occupy none. So one user cannot
/// make the others wait.
class WorkerPool {
 public:
  explicit WorkerPool(std::size_t shared_threads) : shared_threads_(shared_threads) {}
  /// Waits until all tasks have run.
  ~WorkerPool() = default;

  void post(std::string user, std::function<void()> work) {
    const std::lock_guard lock(mutex_);
    const std::size_t max_threads = threads_for(user);
    tasks_.push_back({std::move(user), std::move(work)});
    if (tasks_.size() > idle_ && threads_.size() < max_threads) {
      threads_.emplace_back([this](const std::stop_token& stop) { run(stop); });
    }
    changed_.notify_one();
  }

 private:
  struct Task {
    std::string user;
    std::function<void()> work;
  };

  /// Returns how many threads may be busy once a further task of `user` runs.
  std::size_t threads_for(const std::string& user) const {
    return shared_threads_ + (served_.contains(user) ? 0 : 1);
  }

  void run(const std::stop_token& stop) {
    std::unique_lock lock(mutex_);
    auto next = tasks_.end();
    const auto find_next = [&] {
      next = std::ranges::min_element(
          tasks_, {}, [this](const Task& task) { return served_.count(task.user); });
      return next != tasks_.end() && served_.size() < threads_for(next->user);
    };
    while (true) {
      ++idle_;
      if (!changed_.wait(lock, stop, find_next)) return;
      --idle_;
      const auto user = served_.insert(next->user);
      std::function<void()> work = std::move(next->work);
      tasks_.erase(next);
      lock.unlock();
      std::exchange(work, nullptr)();
      lock.lock();
      served_.erase(user);
    }
  }

  const std::size_t shared_threads_;
  std::mutex mutex_;  // protects the members below
  std::condition_variable_any changed_;
  std::deque<Task> tasks_;
  std::multiset<std::string> served_;  // the user of each running task
  std::size_t idle_ = 0;
  std::vector<std::jthread> threads_;
};

}  // namespace segue::router
