#pragma once

#include "common/base/status.h"

namespace segue::node {

/// Exit codes of `segue-node`; most follow sysexits.h. Scripts depend on these values.
enum ExitCode : int {
  kExitOk = 0,
  kExitProblems = 1,      // a check found problems, a repair is incomplete, or a backup is damaged
  kExitRepaired = 2,      // repaired without data loss
  kExitLoss = 4,          // the node can start, but messages may be lost or damaged
  kExitUsage = 64,        // invalid arguments
  kExitNoInput = 66,      // the input does not exist
  kExitUnavailable = 69,  // the node cannot listen on its network address
  kExitStorage = 71,      // I/O error, full disk or corrupt data
  /// The data directory is locked, belongs to another node, or is not a Segue data directory.
  kExitDataDirectory = 73,
  kExitOutput = 74,     // standard output cannot be written
  kExitPortTaken = 75,  // the service segue-server has given up waiting for a port
  kExitConfig = 78,
  kExitInterrupted = 130
};

/// Returns the exit code for a failed offline operation (check, repair, backup or restore).
inline ExitCode exit_code_of_failure(const Status& status) {
  switch (status.code()) {
    case Code::kNotFound:
      return kExitNoInput;
    case Code::kInvalidConfig:
    case Code::kResourceLocked:
      return kExitDataDirectory;
    default:
      return kExitStorage;
  }
}

}  // namespace segue::node
