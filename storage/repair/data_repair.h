#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <vector>

#include "common/base/status.h"
#include "storage/io/file_system.h"
#include "storage/repair/repair_context.h"
#include "storage/repair/shard_repair.h"
#include "storage/repair/wal_salvage.h"

namespace segue::storage {

struct DataRepairOptions {
  RepairContext::StepHandler on_step;  // called before each step is carried out
  /// Name of the folder, inside each data directory, that receives the original files.
  std::string folder;
  /// Called when the repair rebuilds a shard's checkpoint. Returns the serialized queue state to
  /// store in it.
  ShardRepair::MakeState shard_state;
  /// Decodes which messages a WAL record enqueues or settles.
  WalSalvage::Interpret interpret;
  /// An encoded no-op command, written in place of each lost WAL record.
  std::string filler;
};

struct RepairTotals {
  std::uint64_t nodes = 0;
  std::uint64_t repairs = 0;
  std::uint64_t unresolved = 0;  // problems that need manual action
  bool kept = false;             // at least one original file was saved in the repair folder
  RepairLoss loss;
};

/// Repairs damaged checkpoints, WAL files, indexes, compacted segments, `log_ends` and a follower's
/// catalog.db, so that the node starts with as much data as possible. `directory` is a data
/// directory or the parent of several.
///
/// Saves the original of every replaced file in `options.folder`. Changes nothing if any file is
/// misplaced (see find_misplaced_files()). An interrupted repair can be run again. For a dry run,
/// pass an OverlayFileSystem.
///
/// Returns INVALID_CONFIG if a node is using the directory or it holds no node data, and IO_ERROR
/// or NO_SPACE if the disk fails.
Result<RepairTotals> repair_data(FileSystem& files, const std::string& directory,
                                 const DataRepairOptions& options);

}  // namespace segue::storage
