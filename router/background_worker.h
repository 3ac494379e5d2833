#pragma once

#include <condition_variable>
#include <mutex>
#include <thread>

#include "common/net/zmq_socket.h"
#include "router/base/background.h"

namespace segue::router {

/// A thread that runs one slow task at a time for the event loop. Call all functions on the event
/// loop thread.
class BackgroundWorker {
 public:
  BackgroundWorker();
  /// Waits for running work, but does not call its `done`.
  ~BackgroundWorker();

  /// Implements RunInBackground.
  void start(Task work, Task done);
  /// Calls `done` if the work has finished.
  void poll();
  /// Returns a descriptor that is readable while poll() has something to do.
  int fd() const { return wakeup_.fd(); }

 private:
  void run();

  Task done_;
  Wakeup wakeup_;
  std::mutex mutex_;  // protects work_ and stopping_
  std::condition_variable changed_;
  Task work_;  // empty once the work has finished
  bool stopping_ = false;
  std::thread thread_;
};

}  // namespace segue::router
