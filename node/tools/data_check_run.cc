#include "node/tools/data_check_run.h"

#include <unistd.h>

#include <chrono>
#include <cstdio>
#include <string_view>

#include "common/base/clock.h"
#include "common/process/program_error.h"
#include "node/base/exit_codes.h"
#include "node/tools/data_check_text.h"
#include "node/tools/log_record_decoder.h"
#include "storage/check/data_check.h"
#include "storage/io/posix_file_system.h"

namespace segue::node {

namespace {

/// Findings beyond this limit are counted but not printed.
constexpr std::size_t kMaxFindings = 1000;
constexpr std::chrono::milliseconds kCheckProgressInterval{200};

/// Shows the progress of a check on a terminal.
class ProgressLine {
 public:
  explicit ProgressLine(const Clock& clock)
      : clock_(clock),
        is_terminal_(::isatty(STDERR_FILENO) == 1),
        next_(clock.now() + kCheckProgressInterval) {}
  ~ProgressLine() { clear(); }

  void show(const storage::CheckTotals& totals) {
    if (!is_terminal_ || clock_.now() < next_) return;
    next_ = clock_.now() + kCheckProgressInterval;
    written_ = true;
    std::fprintf(stderr, "\r\033[Kchecked %s ...", data_check_amount(totals).c_str());
  }
  void clear() {
    if (written_) std::fputs("\r\033[K", stderr);
    written_ = false;
  }

 private:
  const Clock& clock_;
  const bool is_terminal_;
  bool written_ = false;
  TimePoint next_;
};

}  // namespace

bool print_output(std::string_view text) {
  return std::fwrite(text.data(), 1, text.size(), stdout) == text.size() &&
         std::fflush(stdout) == 0;
}

Result<DataCheckResult> check_directory(storage::FileSystem& files, const std::string& directory) {
  const SystemClock clock;
  const TimePoint begin = clock.now();
  DataCheckResult result;
  result.directory = directory;
  ProgressLine progress(clock);
  storage::DataCheckOptions options;
  options.found = [&](const storage::CheckFinding& finding) {
    if (result.findings.size() < kMaxFindings) {
      result.findings.push_back(finding);
    } else {
      ++result.omitted;
    }
  };
  options.progress = [&](const storage::CheckTotals& totals) { progress.show(totals); };
  options.interpret = [](const storage::ReplayedRecord& record, storage::MissingMessages& missing) {
    interpret(record, missing);
  };
  options.content = [](const storage::ReplayedRecord& record, storage::LogContent& content) {
    interpret(record, content);
  };
  const auto totals = storage::check_data(files, directory, options);
  if (!totals.is_ok()) return totals.status();
  result.totals = *totals;
  result.seconds = std::chrono::duration<double>(clock.now() - begin).count();
  return result;
}

int run_data_check(const std::string& directory, bool json) {
  storage::PosixFileSystem files;
  const auto result = check_directory(files, directory);
  if (!result.is_ok()) {
    print_program_error("segue-node", result.status().message());
    return exit_code_of_failure(result.status());
  }
  if (!print_output(json ? data_check_json(*result) : data_check_text(*result))) return kExitOutput;
  return result->totals.problems > 0 ? kExitProblems : kExitOk;
}

}  // namespace segue::node
