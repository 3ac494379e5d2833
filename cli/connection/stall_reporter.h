#pragma once

#include <condition_variable>
#include <mutex>
#include <thread>

#include "cli/connection/stall_tracker.h"
#include "cli/terminal/console.h"

namespace segue::cli {

/// Writes the lines of StallTracker to standard error as they become due, from a thread of its own,
/// as long as it lives: the command itself may be in a call that waits.
class StallReporter {
 public:
  /// Both outlive it.
  StallReporter(Console& console, StallTracker& notes);
  ~StallReporter();
  StallReporter(const StallReporter&) = delete;
  StallReporter& operator=(const StallReporter&) = delete;

 private:
  void run();

  Console& console_;
  StallTracker& notes_;
  std::mutex mutex_;
  std::condition_variable stop_;
  bool stopping_ = false;
  std::thread thread_;
};

}  // namespace segue::cli
