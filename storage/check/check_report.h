#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <utility>

#include "common/base/status.h"
#include "storage/io/file_system.h"

namespace segue::storage {

/// One problem or note found while checking a data directory.
struct CheckFinding {
  enum class Kind {
    kProblem,  // corruption, data loss or an unexpected file
    kNote,     // harmless; usually a crash leftover that the next startup cleans up
  };

  Kind kind = Kind::kProblem;
  std::string file;  // relative to the checked directory
  std::optional<std::uint64_t> offset;
  std::string queue;                      // queue name, taken from its directory name; may be empty
  std::optional<std::uint64_t> sequence;  // first affected message
  std::uint64_t messages = 0;             // lower bound on the number of affected messages
  std::string what;
};

struct CheckTotals {
  std::uint64_t nodes = 0;
  std::uint64_t files = 0;
  std::uint64_t messages = 0;     // intact messages in segment files
  std::uint64_t log_records = 0;  // number of WAL records checked
  std::uint64_t bytes = 0;        // total bytes read by the check
  std::uint64_t problems = 0;
  std::uint64_t notes = 0;
  std::uint64_t lost_messages = 0;  // unsettled messages that can no longer be delivered
  std::uint64_t log_messages = 0;   // messages that the WAL enqueues after the checkpoints
  bool log_uncounted = false;       // true if `log_messages` omits some records
};

/// Counts findings and forwards them to a callback. Forwards at most kMaxPerFile findings per file,
/// so that one corrupt file cannot hide the others. Not thread-safe.
class CheckReport {
 public:
  using FindingHandler = std::function<void(const CheckFinding&)>;
  using Progress = std::function<void(const CheckTotals&)>;
  static constexpr std::uint64_t kMaxPerFile = 20;

  /// Paths are reported relative to `root`. `progress` is called for each file and every few MiB.
  CheckReport(std::string root, FindingHandler found, Progress progress)
      : root_(std::move(root)), on_finding_(std::move(found)), progress_(std::move(progress)) {}

  /// Records a finding. `finding.file` is the full path, including `root`.
  void add(CheckFinding finding);
  void problem(std::string file, std::string what) {
    add({CheckFinding::Kind::kProblem, std::move(file), {}, {}, {}, 0, std::move(what)});
  }
  void problem(std::string file, std::uint64_t offset, std::string what) {
    add({CheckFinding::Kind::kProblem, std::move(file), offset, {}, {}, 0, std::move(what)});
  }
  void note(std::string file, std::string what) {
    add({CheckFinding::Kind::kNote, std::move(file), {}, {}, {}, 0, std::move(what)});
  }
  /// Records a read error, extracting the path and offset from its message if they are present.
  void problem(const std::string& file, const Status& status);
  /// Ends the report. If the last file had more than kMaxPerFile findings, reports how many were
  /// omitted. Call once, after the check.
  void finish() { end_of_file(); }

  void node() { ++totals_.nodes; }
  void file() {
    ++totals_.files;
    report_progress();
  }
  void messages(std::uint64_t count) { totals_.messages += count; }
  void log_records(std::uint64_t count) { totals_.log_records += count; }
  void log_messages(std::uint64_t count) { totals_.log_messages += count; }
  void log_uncounted() { totals_.log_uncounted = true; }
  void lost_messages(std::uint64_t count) { totals_.lost_messages += count; }
  void bytes(std::uint64_t count);
  const CheckTotals& totals() const { return totals_; }

 private:
  void end_of_file();
  void report_progress() {
    if (progress_) progress_(totals_);
  }

  const std::string root_;
  const FindingHandler on_finding_;
  const Progress progress_;
  CheckTotals totals_;
  std::uint64_t bytes_reported_ = 0;
  /// The previous finding. Used to detect when the check moves on to another file.
  CheckFinding last_;
  /// The number of findings in a row for the current file. Used to enforce kMaxPerFile.
  std::uint64_t in_file_ = 0;
};

}  // namespace segue::storage
