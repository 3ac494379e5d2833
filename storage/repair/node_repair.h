#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "common/base/ids.h"
#include "common/base/range_set.h"
#include "common/base/status.h"
#include "storage/catalog/catalog_queues.h"
#include "storage/checkpoint/checkpoint_file.h"
#include "storage/directory/data_directory.h"
#include "storage/recovery/wal_high_water_marks.h"
#include "storage/repair/data_repair.h"
#include "storage/repair/repair_context.h"
#include "storage/repair/wal_salvage.h"
#include "storage/wal/wal_recovery.h"

namespace segue::storage {

/// Repairs one node's data directory. Each step depends on the previous ones: first the catalog,
/// then checkpoints and segments, then the WAL, and last the `log_ends` file.
///
/// Requires the directory lock. Every file must have its correct name and directory (see
/// find_misplaced_files()). Call run() only once.
class NodeRepair {
 public:
  NodeRepair(RepairContext& context, const DataRepairOptions& options);

  /// Runs the repair. Problems that it cannot fix go to RepairContext::report_unresolved(). Returns
  /// IO_ERROR or NO_SPACE if the disk fails. Returns CORRUPTION if the sequence ranges of two
  /// segment files overlap.
  Status run();

 private:
  Status finish_interrupted();
  Status read_log();
  Status repair_catalog();
  Status read_checkpoints();
  Status repair_shards();
  Status repair_shard(ShardId shard);
  /// Describes which of a shard's records after its checkpoint are missing from the WAL.
  struct LogCoverage {
    LogIndex applied;  // the shard's WAL replay can start after this log index
    RangeSet missing;  // log indexes after the checkpoint that the WAL no longer contains
    /// True if the `log_ends` file, which records where the WAL ended, was lost. `missing` may then
    /// be incomplete.
    bool end_unknown = false;
  };
  LogCoverage log_coverage(ShardId shard, const Checkpoint* checkpoint) const;
  std::string rebuild_reason(ShardId shard, const LogCoverage& coverage,
                             std::uint64_t unlogged) const;
  Status rebuild_checkpoint(ShardId shard, const LogCoverage& coverage, const std::string& reason);
  Status repair_log();
  Status rewrite_log(const std::string& reason);
  Status commit_rebuilt_log();
  Status install_log();
  Status remove_rebuilt_log();
  Status repair_log_ends();
  void report_unknown_queues();
  bool leads_catalog() const;
  WalRecoveryOptions log_options() const;

  RepairContext& context_;
  const DataRepairOptions& options_;
  Identity identity_;
  WalHighWaterMarks log_ends_;
  std::optional<WalSalvage> salvage_;
  WalSurvey survey_;
  // The log index of the last change stored in catalog.db. Unset if the file cannot be read.
  std::optional<LogIndex> catalog_;
  std::optional<CatalogQueues> queues_;  // the queues listed in catalog.db
  std::map<ShardId, Result<std::optional<Checkpoint>>> checkpoints_;
  std::vector<RecoveredShard> shards_;  // shards that have a checkpoint after the repair
  std::map<ShardId, LogIndex> applied_;
  RecoveredWal log_;
  std::map<ShardId, LogIndex> log_starts_;  // see CopyFile::log_start
};

}  // namespace segue::storage
