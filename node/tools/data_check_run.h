#pragma once

#include <unistd.h>

#include <chrono>
#include <string>
#include <string_view>

#include "common/base/clock.h"
#include "common/base/status.h"
#include "node/tools/data_check_text.h"
#include "storage/io/file_system.h"

namespace segue::node {

/// Shows a line of progress on standard error if that is a terminal. The destructor erases it.
class ProgressLine {
 public:
  ~ProgressLine() { clear(); }

  /// Returns true if it is time to call show() again.
  bool is_due() const { return is_terminal_ && clock_.now() >= next_; }
  void show(const std::string& text);
  void clear();

 private:
  static constexpr std::chrono::milliseconds kInterval{200};

  const SystemClock clock_{};
  const bool is_terminal_ = ::isatty(STDERR_FILENO) == 1;
  TimePoint next_ = clock_.now() + kInterval;
  bool written_ = false;
};

/// Prints `status` to standard error, and returns the process exit code for it.
int report_failure(const Status& status);

/// Writes `text` to standard output and flushes it. Returns false if the write fails.
bool print_output(std::string_view text);

/// Verifies a data directory with storage::check_data(), showing progress if standard error is a
/// terminal. Fails with NOT_FOUND, INVALID_CONFIG or IO_ERROR if the check cannot run.
Result<DataCheckResult> check_directory(storage::FileSystem& files, const std::string& directory);

/// Implements `segue-node --check-data`: verifies `directory` and prints the findings as a table or
/// as JSON. Returns the process exit code.
int run_data_check(const std::string& directory, bool json);

}  // namespace segue::node
