#pragma once

#include <pthread.h>

#include "common/net/zmq_socket.h"
#include "common/process/logging.h"

namespace segue::node {

/// While it lives, a signal to stop ends the process at once, with exit code 0: a start with a long
/// log takes its time, and nothing is lost when it is cut off, as by a kill. Made and destroyed on
/// one thread; the signals are waited for on another.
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
  int over_;  // an eventfd: readable when the start is over
  pthread_t thread_;
};

}  // namespace segue::node
