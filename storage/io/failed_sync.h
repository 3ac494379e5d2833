#pragma once

#include "common/base/status.h"

namespace segue::storage {

/// Prints `status` and exits immediately with code 71. After a failed sync the state of the disk is
/// unknown, so continuing is unsafe. Thread-safe.
[[noreturn]] void stop_after_failed_sync(const Status& status);

}  // namespace segue::storage
