#pragma once

#include <functional>
#include <string>

#include "storage/api/log_record.h"
#include "storage/check/check_report.h"
#include "storage/check/log_content.h"
#include "storage/io/file_system.h"
#include "storage/recovery/missing_messages.h"

namespace segue::storage {

struct DataCheckOptions {
  CheckReport::FindingHandler found;  // called for each finding
  CheckReport::Progress progress;     // called periodically with the running totals
  /// Decodes a WAL record and reports the messages that it enqueues or settles. Those messages do
  /// not count as lost if their segment file is missing. Without this callback, every unsettled
  /// message of a missing segment counts as lost.
  std::function<void(const ReplayedRecord&, MissingMessages&)> interpret;
  /// Decodes which messages a WAL record enqueues or settles. The check uses this to find messages
  /// that recovery would lose: those in a segment file, but in neither a checkpoint nor the WAL. If
  /// unset, segment files that no checkpoint lists are assumed to be harmless.
  std::function<void(const ReplayedRecord&, LogContent&)> content;
  bool catalog = true;  // whether to check catalog.db
};

/// Verifies the identity, WAL, checkpoints, segments and catalog of a stopped node, and reports
/// unexpected or unreadable files. `directory` is a data directory, or the parent of several as
/// created by `segue up`. Modifies nothing. Memory use is bounded, apart from the largest message,
/// one checkpoint and the catalog.
///
/// Returns INVALID_CONFIG if a node is using the directory or it holds no node data, and IO_ERROR
/// if it cannot be listed.
Result<CheckTotals> check_data(FileSystem& files, const std::string& directory,
                               const DataCheckOptions& options);

}  // namespace segue::storage
