#pragma once

#include <mutex>
#include <utility>

#include "demo/checker.h"

namespace segue::demo {

/// Shares one Checker between the producer, consumer and main threads. The lock is taken once per
/// batch and is never held while blocking.
class SharedChecker {
 public:
  SharedChecker(const RecordFile& file, const PublishPlan& plan,
                const std::vector<QueuePlan>& queues)
      : checker_(file, plan, queues) {}

  /// Calls `work` with the locked checker and returns its result.
  template <typename Work>
  decltype(auto) with(Work&& work) {
    const std::lock_guard lock(mutex_);
    return std::forward<Work>(work)(checker_);
  }

 private:
  std::mutex mutex_;
  Checker checker_;
};

}  // namespace segue::demo
