#pragma once

#include <condition_variable>
#include <mutex>
#include <thread>

#include "client/cli/connection/stall_tracker.h"
#include "client/cli/terminal/console.h"

namespace segue::cli {

/// Prints a StallTracker's notices, which explain why a command is waiting, to standard error until
/// destroyed. Uses its own thread, because the command's thread may be blocked.
class StallReporter {
 public:
  /// Both arguments must outlive the reporter.
  StallReporter(Console& console, StallTracker& stalls);
  ~StallReporter();
  StallReporter(const StallReporter&) = delete;
  StallReporter& operator=(const StallReporter&) = delete;

 private:
  void run();

  Console& console_;
  StallTracker& stalls_;
  std::mutex mutex_;
  std::condition_variable stop_;
  bool stopping_ = false;
  std::thread thread_;
};

}  // namespace segue::cli
