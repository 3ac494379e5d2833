#pragma once

#include <pthread.h>

#include "common/process/logging.h"
#include "common/zmq/zmq_socket.h"

namespace segue::node {

/// Makes SIGTERM and SIGINT exit the process immediately with code 0 while this object exists.
/// Replaying a long log is slow, and interrupting it is safe. Waits for the signals on its own
/// thread.
class StartupSignalGuard {
 public:
  StartupSignalGuard(ShutdownSignals& signals, Logger& log);
  ~StartupSignalGuard();
  StartupSignalGuard(const StartupSignalGuard&) = delete;
  StartupSignalGuard& operator=(const StartupSignalGuard&) = delete;

 private:
  void wait();

  ShutdownSignals& signals_;
  Logger& log_;
  Wakeup done_;  // stops the thread
  pthread_t thread_;
};

}  // namespace segue::node
