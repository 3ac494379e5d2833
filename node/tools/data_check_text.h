#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "node/tools/cluster_backup.h"
#include "storage/check/check_report.h"

namespace segue::node {

/// The outcome of checking a data directory.
struct DataCheckResult {
  std::string directory;
  storage::CheckTotals totals;
  std::vector<storage::CheckFinding> findings;  // truncated if there are very many
  std::uint64_t omitted = 0;                    // number of findings dropped from `findings`
  std::vector<CopiedNode> backups;              // empty unless `directory` is a backup
  double seconds = 0;
};

/// Formats the findings as a table, followed by a summary line.
std::string data_check_text(const DataCheckResult& result);
/// Formats the result as one JSON object.
std::string data_check_json(const DataCheckResult& result);
std::string data_check_finding_json(const storage::CheckFinding& finding);
/// Formats the amount of data checked: "12 files, 3,000 messages, 1.5 MiB".
std::string data_check_amount(const storage::CheckTotals& totals);
/// Formats the time and the id of a backup: "as of 2027-01-04 02:00:00 UTC (backup id 5f0c...)".
std::string backup_origin(const storage::BackupManifest& manifest);
/// Formats one line about a node's backup, which starts with `action`, such as "restored".
std::string backup_text(const CopiedNode& node, std::string_view action);
/// Formats a node's backup as one JSON object.
std::string backup_json(const CopiedNode& node);
/// Escapes control characters and invalid UTF-8, so that text read from disk is safe to print.
std::string escape_unprintable(std::string_view text);

}  // namespace segue::node
