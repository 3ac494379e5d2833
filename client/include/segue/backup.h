#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "segue/result.h"

namespace segue::client {

enum class BackupAction { kStatus, kStart, kCancel };

/// A node's running backup, or its most recent one since the node started.
struct BackupDescription {
  enum class State { kNone, kRunning, kDone, kFailed };
  State state = State::kNone;
  /// The directory that receives the backup, on the node's machine.
  std::string target;
  /// The cause, if the state is kFailed.
  std::optional<Error> failure{};
  std::uint64_t files = 0;
  std::uint64_t copied_bytes = 0;
  /// The size of the complete backup, or 0 if it is not known yet.
  std::uint64_t total_bytes = 0;
};

}  // namespace segue::client
