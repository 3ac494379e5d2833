#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "common/base/clock.h"
#include "common/process/logging.h"
#include "segue/v1/catalog.pb.h"
#include "storage/catalog/catalog_queues.h"
#include "storage/check/check_report.h"
#include "storage/check/damaged_messages.h"
#include "storage/check/data_check.h"
#include "storage/check/log_content.h"
#include "storage/check/queue_check.h"
#include "storage/checkpoint/checkpoint_file.h"
#include "storage/directory/data_directory.h"
#include "storage/io/bad_blocks.h"
#include "storage/recovery/wal_high_water_marks.h"
#include "storage/segment/segment_context.h"
#include "storage/wal/wal_recovery.h"

namespace segue::storage {

/// Verifies one node's data directory, whose lock the caller has. One use.
class NodeCheck {
 public:
  NodeCheck(FileSystem& files, CheckReport& report, std::string directory,
            const DataCheckOptions& options);

  void run();

 private:
  /// What the disk cannot read is told once, and damaged for all that read it.
  Status report_bad_blocks(const BadBlocks& bad);
  void check_names();
  void check_identity();
  void check_log_ends_file();
  void check_quarantine();
  void check_shards();
  void check_shard(ShardId shard, const std::string& directory);
  void check_queue_names(const std::string& queues, const Checkpoint& checkpoint);
  void check_log();
  bool leads_catalog() const;
  void check_catalog();
  void check_catalog_content(const v1::CatalogEntry& catalog);
  /// Whether log, checkpoints and catalog reach as far as they are known to have been durable.
  void check_ends();
  void report_losses();
  bool is_gone(QueueId queue) const { return catalog_ && catalog_->queues.is_gone(queue); }
  /// Files that no checkpoint names: whether a start that removes them loses something.
  void report_unnamed();
  void report_unnamed(UnnamedFiles& files);
  std::string path_of(const std::string& name) const { return directory_ + "/" + name; }

  FileSystem& disk_;  // for the log and the catalog, which count as a whole
  CheckReport& report_;
  std::set<std::pair<std::string, std::uint64_t>> bad_blocks_;  // that were told
  BadBlocksFileSystem files_;
  const std::string directory_;
  const DataCheckOptions& options_;
  const SystemClock clock_;
  Logger no_log_;
  SegmentContext context_;

  std::optional<Identity> identity_;
  WalHighWaterMarks log_ends_;
  std::vector<RecoveredShard> shards_;  // that have a checkpoint
  std::map<ShardId, LogIndex> applied_;
  std::vector<MissingSegment> missing_;
  MissingMessages losses_;
  std::vector<UnnamedFiles> unnamed_;
  DamagedMessages damaged_;
  // Of the log behind the checkpoints; only if there are such files, or damaged messages.
  LogContent content_;
  std::optional<RecoveredWal> log_;
  struct Catalog {
    std::uint64_t applied = 0;
    CatalogQueues queues;
  };
  std::optional<Catalog> catalog_;
};

}  // namespace segue::storage
