#pragma once

#include <string>

#include "node/base/exit_codes.h"
#include "node/tools/data_check_text.h"
#include "storage/repair/data_repair.h"

namespace segue::node {

/// The outcome of repairing a data directory.
struct DataRepairResult {
  std::string directory;
  std::string folder;
  bool dry_run = false;
  storage::RepairTotals totals;
  DataCheckResult after;  // result of the check that follows the repair

  /// Returns the losses found by the repair plus those found by the check after it.
  storage::RepairLoss loss() const;
};

/// Maps the outcome to the process exit code.
ExitCode data_repair_exit_code(const DataRepairResult& result);
/// Formats one repair step for the terminal.
std::string data_repair_step_text(const storage::RepairStep& step, bool dry_run);
std::string data_repair_step_json(const storage::RepairStep& step);
/// Formats the totals, the losses and any remaining problems.
std::string data_repair_summary(const DataRepairResult& result);
/// Formats the result as one JSON object. `steps` is a comma-separated list of
/// data_repair_step_json() objects.
std::string data_repair_json(const DataRepairResult& result, const std::string& steps);

}  // namespace segue::node
