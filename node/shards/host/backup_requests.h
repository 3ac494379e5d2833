#pragma once

#include <cstdint>
#include <string_view>
#include <utility>

#include "node/shards/shard_context.h"
#include "node/shards/shard_table.h"
#include "segue/v1/peer.pb.h"
#include "storage/api/disk_maintenance.h"

namespace segue::node {

/// Handles the requests of online backups, which v1::NodeBackup describes.
///
/// A message that moves between nodes is stored at its target before it is removed from its source.
/// No node logs a removal until all have taken their snapshots, so at least one snapshot has the
/// message (docs/decisions/0106). Reactor thread only.
class BackupRequests {
 public:
  /// Each request replaces the target and the id in `options`. The references must outlive this
  /// object.
  BackupRequests(storage::BackupOptions options, ShardContext& context, ShardTable& shards)
      : options_(std::move(options)), context_(context), shards_(shards) {}

  /// Sets the disk space that later backups leave free.
  void set_free_disk_limit(std::uint64_t bytes) { options_.keep_free = bytes; }

  void on_request(PeerId peer, const v1::QueueRequest& request);
  /// Abandons a backup whose next request is overdue.
  void on_tick();
  /// Fails a backup that waits for a request, and resumes what it has paused.
  void abandon(std::string_view reason);

 private:
  using Action = v1::NodeBackup::Action;

  Status act(const v1::NodeBackup& wanted);
  Status begin(const v1::NodeBackup& wanted);
  Status advance(const v1::NodeBackup& wanted);
  void end_pause();
  void describe(v1::NodeBackupOk& report) const;

  storage::BackupOptions options_;
  ShardContext& context_;
  ShardTable& shards_;
  std::uint64_t id_ = 0;  // of the latest backup
  /// The action that the backup needs next, or ACTION_STATUS if it needs none.
  Action next_ = v1::NodeBackup::ACTION_STATUS;
  TimePoint deadline_{};
  Status abandoned_;  // why abandon() has failed the latest backup
};

}  // namespace segue::node
