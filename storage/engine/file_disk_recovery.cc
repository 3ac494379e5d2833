// Startup recovery of FileDiskDataCenter. Everything is verified before any file is modified.

#include <fmt/format.h>

#include <algorithm>
#include <optional>
#include <utility>

#include "common/text/number_format.h"
#include "storage/directory/interrupted_repair.h"
#include "storage/engine/file_disk_data_center.h"
#include "storage/recovery/recovery_segments.h"
#include "storage/wal/held_wal_files.h"
#include "storage/wal/wal_prefetch.h"
#include "storage/wal/wal_recovery.h"

namespace segue::storage {

Result<OpenedDisk> FileDiskDataCenter::recover(std::unique_ptr<FileDiskDataCenter> self,
                                               const ShardsReady& shards_ready,
                                               const Replay& replay) {
  SEGUE_RETURN_IF_ERROR(expect_no_interrupted_repair(files_, directory_->path()));
  // Measure the free space now, or the disk would look full until the first background refresh.
  const auto free = files_.free_bytes(directory_->path());
  if (free.is_ok()) set_free_bytes(*free);
  SEGUE_ASSIGN_OR_RETURN(has_log_ends, load_log_ends());
  SEGUE_RETURN_IF_ERROR(segments_.worker().quarantine.load());
  auto prefetch = std::make_unique<WalPrefetch>(
      files_, directory_->path_of("wal"), options_.segments_read_ahead ? executor_.get() : nullptr);
  SegmentRecovery segment_recovery(context_, segments_);
  auto shards = segment_recovery.run();
  prefetch.reset();  // prefetching would compete with verification for the disk
  if (!shards.is_ok()) return shards.status();
  VerifiedLog verified;
  LogRecoveryTimes readings;
  const TimePoint verifying = now();
  SEGUE_ASSIGN_OR_RETURN(log, verify_log(*shards, verified));
  readings.verifying = now() - verifying;
  for (const WalFileUse& file : log.files) readings.bytes += file.used_bytes;
  SEGUE_RETURN_IF_ERROR(log_ends_.check(*shards, log));
  std::map<ShardId, LogIndex> ends;
  for (const RecoveredShard& shard : *shards) ends[shard.shard] = shard.applied;
  for (const Committed& end : log.ends) ends[end.shard] = std::max(ends[end.shard], end.up_to);
  // A restore, a repair that drops `log_ends`, and an accepted loss go back in the log on purpose.
  const bool may_go_back = !has_log_ends || options_.accepts_old_copy ||
                           files_.exists(directory_->path_of(kRestoredMarkerName));
  if (outer_log_ends_ && !may_go_back && outer_log_ends_->load()) {
    SEGUE_RETURN_IF_ERROR(outer_log_ends_->check_not_old_copy(ends));
  }
  SEGUE_ASSIGN_OR_RETURN(live, copy_table_.load(files_, directory_->path(), *shards));
  SEGUE_RETURN_IF_ERROR(shards_ready(*this, std::move(live)));
  verified.catalog_id = directory_->catalog_id();
  if (options_.log_verified) SEGUE_RETURN_IF_ERROR(options_.log_verified(verified));

  // All checks passed. Files are modified from here on.
  if (outer_log_ends_ && may_go_back && files_.exists(options_.outer_log_ends)) {
    SEGUE_RETURN_IF_ERROR(outer_log_ends_->remove());
  }
  SEGUE_RETURN_IF_ERROR(remove_tree(files_, directory_->path_of(kBackupLinksName)));
  SEGUE_RETURN_IF_ERROR(remove_tree(files_, directory_->path_of(kExportLinksName)));
  SEGUE_RETURN_IF_ERROR(segment_recovery.apply());
  const TimePoint replaying = now();
  SEGUE_RETURN_IF_ERROR(replay_log(*shards, log, replay));
  readings.replaying = now() - replaying;
  segment_recovery.finish();
  SEGUE_RETURN_IF_ERROR(log_ends_.lower_file_mark(log));
  SEGUE_ASSIGN_OR_RETURN(held, load_held_wal(files_, log_options(*shards), log));
  copies_.held_log().restore(std::move(held));
  SEGUE_ASSIGN_OR_RETURN(writer, WalWriter::open(files_, wal_options(), log));
  wal_ = std::move(writer);
  durable_marked_file_ = log_ends_.noted().last_file;
  begin_log_ends();

  if (options_.gc) {
    GcOptions gc = *options_.gc;
    gc.thresholds.segment_bytes = options_.segment_bytes;
    collector_.emplace(context_, *executor_, segments_, gc,
                       options_.clock != nullptr ? *options_.clock : clock_);
    collector_->set_reserving(reserving_);
  }

  if (options_.scrub.bytes_per_second > 0) {
    scrubber_.emplace(context_, *executor_, segments_, options_.scrub);
  }

  OpenedDisk opened;
  opened.log = readings;
  for (const auto& [shard, index] : ends) {
    copy_table_.note_end(shard, index);
    opened.log_ends.push_back({shard, index});
  }
  copy_table_.translate(opened.log_ends);
  for (const RecoveredShard& shard : *shards) wal_->release(shard.shard, shard.applied);
  if (options_.refuses_bursts) wal_->set_free_bytes(free_bytes_);
  last_marked_file_ = wal_->current_file();
  if (log_ends_.note({last_marked_file_, wal_->durable_ends()})) write_log_ends();
  opened.disk = std::move(self);
  return opened;
}

WalOptions FileDiskDataCenter::wal_options() {
  WalOptions wal;
  wal.directory = directory_->path_of("wal");
  wal.node_hash = wal_node_hash(options_.cluster, options_.node_id);
  wal.file_bytes = options_.wal_file_bytes;
  wal.reserve_bytes = options_.wal_reserve_bytes;
  wal.reserving = reserving_;
  wal.spare_files = static_cast<std::uint32_t>(
      (options_.wal_spare_bytes + options_.wal_file_bytes - 1) / options_.wal_file_bytes);
  if (options_.sync_interval_ms > 0) {
    wal.sync_interval = std::chrono::milliseconds(options_.sync_interval_ms);
  }
  wal.direct_io = options_.direct_io;
  wal.wakeup = options_.wakeup;
  wal.fatal = options_.fatal;
  wal.synced = options_.wal_synced;
  wal.budget = executor_->budget();
  wal.spare_dropped = [this](const Status& reason) {
    context_.log.warn("wal_spare_dropped", {{"reason", reason},
                                            {"effect", "none: the file held no live data"},
                                            {"advice", "the disk has bad sectors: replace it"}});
  };
  wal.holds = [this](const WalFileUse& file) { return copies_.held_log().offer(file); };
  wal.may_write = options_.wal_may_write;
  wal.clock = options_.clock;
  wal.random = options_.random;
  return wal;
}

WalRecoveryOptions FileDiskDataCenter::log_options(
    const std::vector<RecoveredShard>& shards) const {
  WalRecoveryOptions options;
  options.directory = directory_->path_of("wal");
  options.node_hash = wal_node_hash(options_.cluster, options_.node_id);
  for (std::uint32_t shard = 0; shard < options_.shard_count; ++shard) {
    options.applied[ShardId{static_cast<std::uint16_t>(shard)}] = LogIndex{0};
  }
  for (const RecoveredShard& shard : shards) options.applied[shard.shard] = shard.applied;
  return options;
}

Result<RecoveredWal> FileDiskDataCenter::verify_log(const std::vector<RecoveredShard>& shards,
                                                    VerifiedLog& found) {
  const auto noted = log_ends_.noted().ends.find(kCatalogLogId);
  if (noted != log_ends_.noted().ends.end()) found.catalog_durable_end = noted->second;
  WalRecoveryOptions options = log_options(shards);
  options.replays_known_shards = false;
  options.reading = WalReading::kCached;
  const LogIndex saved = options_.saved_catalog_index();
  auto log = recover_wal(files_, options, [&](const ReplayedRecord& record) {
    if (record.shard != kCatalogLogId) {
      return Status(Code::kCorruption,
                    fmt::format("{}: has records of shard {}, which does not exist",
                                options.directory, record.shard.value));
    }
    if (record.index > saved) found.catalog_records.push_back(record);
    return Status();
  });
  if (log.is_ok() && log->torn) {
    // A partially written end of the log is expected after a power failure. In any other case it
    // may indicate damage.
    context_.log.warn("wal_torn_tail", {{"path", log->torn->path},
                                        {"offset", log->torn->offset},
                                        {"dropped_groups", log->torn->dropped_groups},
                                        {"dropped_bytes", log->torn->dropped_bytes}});
  }
  return log;
}

Status FileDiskDataCenter::replay_log(const std::vector<RecoveredShard>& shards,
                                      const RecoveredWal& verified, const Replay& replay) {
  WalRecoveryOptions options = log_options(shards);
  options.reading = WalReading::kAgain;
  const auto log = recover_wal(files_, options, [&](ReplayedRecord record) -> Status {
    if (options_.log_verified && record.shard == kCatalogLogId) return {};
    record.index = copy_table_.log_index(record.shard, record.index);
    return replay(record);
  });
  if (!log.is_ok()) return log.status();
  if (log->records == verified.records && log->last_group == verified.last_group) return {};
  return Status(
      Code::kIoError,
      fmt::format("{}: the log changed during recovery ({} verified, {} replayed): another process "
                  "is modifying it, or the disk is failing",
                  directory_->path_of("wal"), counted(verified.records, "record"), log->records));
}

Result<bool> FileDiskDataCenter::load_log_ends() {
  const bool exists = files_.exists(directory_->path_of("log_ends"));
  if (!directory_->is_new() && !exists) {
    context_.log.warn(
        "log_ends_missing",
        {{"path", directory_->path_of("log_ends")},
         {"effect", "this start may not detect missing or outdated checkpoints and WAL files"}});
  }
  Status loaded = log_ends_.load();
  if (loaded.is_ok()) return exists;
  if (loaded.code() != Code::kCorruption) return loaded;
  // The `log_ends` file only serves to detect lost files, so the node can start without it.
  context_.log.error("log_ends_damaged",
                     {{"reason", loaded}, {"effect", "this start may not detect missing files"}});
  return false;
}

}  // namespace segue::storage
