#pragma once

#include <cstddef>
#include <deque>
#include <functional>
#include <utility>

#include "common/base/step.h"

namespace segue::node {

/// Spreads long tasks, such as a large requeue, over several loop iterations so that they cannot
/// stall the reactor. Tasks take turns. Work is measured in ranges of consecutive messages. Reactor
/// thread only.
class IncrementalTaskQueue {
 public:
  /// Continues a task, decrementing `budget` for each message range and stopping at 0. A task that
  /// returns kRetryLater with budget left waits for an event, such as a commit, and does not keep
  /// the loop from sleeping.
  using Task = std::function<Step(std::size_t& budget)>;

  /// Starts `task` immediately, so a small task completes before this call returns.
  void add(Task task) {
    if (task(budget_) == Step::kRetryLater) pending_.push_back(std::move(task));
  }
  /// Resets the budget and continues pending tasks. Call once per loop iteration.
  void end_iteration() {
    budget_ = kRangesPerIteration;
    for (std::size_t count = pending_.size(); count > 0 && budget_ > 0; --count) {
      Task task = std::move(pending_.front());
      pending_.pop_front();
      add(std::move(task));
    }
  }
  /// Runs all tasks to completion now.
  void finish_all() {
    may_wait_ = false;
    while (!pending_.empty()) end_iteration();
    may_wait_ = true;
  }
  /// Returns false during finish_all(), when no event can arrive.
  bool may_wait() const { return may_wait_; }
  /// Returns true if a task can continue without waiting.
  bool has_pending_work() const { return !pending_.empty() && budget_ == 0; }
  bool empty() const { return pending_.empty(); }

  /// How many message ranges the tasks may process per loop iteration. This is a few milliseconds
  /// of work.
  static constexpr std::size_t kRangesPerIteration = 2000;

 private:
  std::deque<Task> pending_;
  std::size_t budget_ = kRangesPerIteration;
  bool may_wait_ = true;
};

}  // namespace segue::node
