#include "node/tools/data_check_run.h"

#include <unistd.h>

#include <chrono>
#include <cstdio>
#include <string_view>

#include "common/base/utf8.h"
#include "common/process/program_error.h"
#include "common/text/printable_lines.h"
#include "node/base/exit_codes.h"
#include "node/tools/data_check_text.h"
#include "node/tools/log_record_decoder.h"
#include "storage/check/data_check.h"
#include "storage/io/posix_file_system.h"

namespace segue::node {

namespace {

/// Findings beyond this limit are counted but not printed.
constexpr std::size_t kMaxFindings = 1000;

/// Lists the backups in the checked directory, and reports it if they do not form one backup.
void add_backups(storage::FileSystem& files, DataCheckResult& result) {
  result.backups = find_backups(files, result.directory);
  if (result.backups.empty()) return;
  const Status complete = check_cluster_backup(files, result.directory);
  if (complete) return;
  ++result.totals.problems;
  result.findings.push_back(
      {storage::CheckFinding::Kind::kProblem, ".", {}, {}, {}, 0, complete.message()});
}

}  // namespace

void ProgressLine::show(const std::string& text) {
  next_ = clock_.now() + kInterval;
  written_ = true;
  std::fprintf(stderr, "\r\033[K%s ...", printable(text).c_str());
}

void ProgressLine::clear() {
  if (written_) std::fputs("\r\033[K", stderr);
  written_ = false;
}

int report_failure(const Status& status) {
  print_program_error("segue-node", status.message());
  return exit_code_of_failure(status);
}

bool print_output(std::string_view output) {
  const std::string text =
      ::isatty(STDOUT_FILENO) == 1 ? printable_lines(output) : std::string(output);
  return std::fwrite(text.data(), 1, text.size(), stdout) == text.size() &&
         std::fflush(stdout) == 0;
}

Result<DataCheckResult> check_directory(storage::FileSystem& files, const std::string& directory) {
  const SystemClock clock;
  const TimePoint begin = clock.now();
  DataCheckResult result;
  result.directory = directory;
  ProgressLine progress;
  storage::DataCheckOptions options;
  options.found = [&](const storage::CheckFinding& finding) {
    if (result.findings.size() < kMaxFindings) {
      result.findings.push_back(finding);
    } else {
      ++result.omitted;
    }
  };
  options.progress = [&](const storage::CheckTotals& totals) {
    if (progress.is_due()) progress.show("checked " + data_check_amount(totals));
  };
  options.interpret = track_missing;
  options.content = track_content;
  SEGUE_ASSIGN_OR_RETURN(totals, storage::check_data(files, directory, options));
  result.totals = totals;
  result.seconds = std::chrono::duration<double>(clock.now() - begin).count();
  return result;
}

int run_data_check(const std::string& directory, bool json) {
  storage::PosixFileSystem files;
  auto result = check_directory(files, directory);
  if (!result.is_ok()) return report_failure(result.status());
  add_backups(files, *result);
  if (!print_output(json ? data_check_json(*result) : data_check_text(*result))) return kExitOutput;
  return result->totals.problems > 0 ? kExitProblems : kExitOk;
}

}  // namespace segue::node
