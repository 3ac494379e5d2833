#pragma once

#include <string>

#include "common/base/clock.h"
#include "common/base/status.h"
#include "common/process/logging.h"

namespace segue::server {

/// Limits how long systemd restarts segue-server while another program holds one of its ports.
/// Without a limit, the service would take the port when that program next restarts.
///
/// Each attempt is a new process, so the start of the wait is kept in a file in systemd's
/// $RUNTIME_DIRECTORY. Without that variable, this class has no effect.
class PortWait {
 public:
  /// Reads and deletes the file, so that any outcome other than a taken port ends the wait.
  PortWait(const Clock& clock, Logger& log);

  /// Returns the exit code for a start that has failed with `reason`. That is `usual_code`, unless
  /// a port has been taken at every attempt for 30 s.
  int exit_code(const Status& reason, int usual_code);

 private:
  const Clock& clock_;
  Logger& log_;
  std::string file_;  // empty without $RUNTIME_DIRECTORY
  TimePoint since_ = TimePoint::max();
};

}  // namespace segue::server
