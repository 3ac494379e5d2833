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

/// Verifies one node's data directory. The caller must lock the directory first. Call run() only
/// once.
class NodeCheck {
 public:
  NodeCheck(FileSystem& files, CheckReport& report, std::string directory,
            const DataCheckOptions& options);

  void run();

 private:
  /// Reports each unreadable disk block once. Readers then see the block as corrupt data.
  Status report_bad_blocks(const BadBlocks& bad);
  void check_names();
  void check_identity();
  /// Reports swapped, renamed or copied files. Returns true if there are none.
  bool check_placement();
  void check_log_ends_file();
  void check_quarantine();
  void check_shards();
  void check_shard(ShardId shard, const std::string& directory);
  void check_queue_names(const std::string& queues, const Checkpoint& checkpoint);
  void check_log();
  bool leads_catalog() const;
  void check_catalog();
  void check_catalog_content(const v1::CatalogEntry& catalog);
  /// Verifies that the WAL, checkpoints and catalog contain every record that the `log_ends` file
  /// lists as durable.
  void check_ends();
  void report_losses();
  bool is_gone(QueueId queue) const { return catalog_ && catalog_->queues.is_gone(queue); }
  /// Reports the files that startup would delete because no checkpoint lists them. Also reports
  /// whether that would lose messages.
  void report_unlisted();
  void report_unlisted(UnlistedFiles& files);
  std::string path_of(const std::string& name) const { return directory_ + "/" + name; }

  FileSystem& disk_;  // the underlying file system; unlike files_, it fails reads of bad blocks
  CheckReport& report_;
  /// The (path, offset) of each bad block reported so far. Prevents duplicate reports.
  std::set<std::pair<std::string, std::uint64_t>> bad_blocks_;
  BadBlocksFileSystem files_;
  const std::string directory_;
  const DataCheckOptions& options_;
  const SystemClock clock_;
  Logger no_log_;
  SegmentContext context_;

  std::optional<Identity> identity_;
  WalHighWaterMarks log_ends_;
  std::vector<RecoveredShard> shards_;  // the shards that have a checkpoint file
  std::map<ShardId, LogIndex> applied_;
  std::vector<MissingSegment> missing_;
  MissingMessages losses_;
  std::vector<UnlistedFiles> unlisted_;
  DamagedMessages damaged_;
  // The enqueues and settlements logged since the checkpoints. Used to decide whether damage
  // actually loses messages. Filled only if the check found corrupt messages, or files that no
  // checkpoint lists.
  LogContent content_;
  std::optional<RecoveredWal> log_;
  struct Catalog {
    std::uint64_t applied = 0;
    CatalogQueues queues;
  };
  std::optional<Catalog> catalog_;
};

}  // namespace segue::storage
