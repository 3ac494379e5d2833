#include "client/cli/connection/stall_reporter.h"

namespace segue::cli {

namespace {

constexpr std::chrono::milliseconds kStallPollInterval{100};

}  // namespace

StallReporter::StallReporter(Console& console, StallTracker& stalls)
    : console_(console), stalls_(stalls), thread_([this] { run(); }) {}

StallReporter::~StallReporter() {
  {
    const std::lock_guard lock(mutex_);
    stopping_ = true;
  }
  stop_.notify_all();
  thread_.join();
}

void StallReporter::run() {
  std::unique_lock lock(mutex_);
  for (bool last = false; !last;) {
    last = stop_.wait_for(lock, kStallPollInterval, [&] { return stopping_; });
    for (const std::string& line : stalls_.take(std::chrono::steady_clock::now())) {
      console_.note(line);
    }
  }
}

}  // namespace segue::cli
