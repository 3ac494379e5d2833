#include "storage/repair/node_repair.h"

#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <utility>

#include "common/text/number_format.h"
#include "storage/catalog/catalog_db.h"
#include "storage/catalog/catalog_image.h"
#include "storage/checkpoint/copy_file.h"
#include "storage/directory/interrupted_repair.h"
#include "storage/segment/segment_format.h"
#include "storage/wal/wal_format.h"

namespace segue::storage {

namespace {

constexpr std::uint64_t kSmallestLogFile = 64u << 10;
constexpr std::uint64_t kLargestLogFile = 64u << 20;
constexpr std::size_t kMaxHolesListed = 5;
// Marker files in the rebuilt WAL's directory, which let an interrupted repair resume.
// kCompleteMarker means that the rebuilt WAL is complete. kInstallingMarker means that the old WAL
// has been moved away.
constexpr const char* kCompleteMarker = "/whole";
constexpr const char* kInstallingMarker = "/in-place";

std::string shard_text(ShardId shard) {
  return shard == kCatalogLogId ? "the catalog" : "shard " + std::to_string(shard.value);
}

std::string holes_text(const std::vector<WalHole>& holes) {
  std::string text;
  for (std::size_t i = 0; i < std::min(holes.size(), kMaxHolesListed); ++i) {
    text += fmt::format("{}{}..{} of {}", i == 0 ? "" : ", ", holes[i].first.value,
                        holes[i].last.value, shard_text(holes[i].shard));
  }
  if (holes.size() > kMaxHolesListed) text += ", and more";
  return text;
}

constexpr const char* kCopyCatalog =
    "Fetch the catalog from another node with segue-node --recover-catalog (see "
    "docs/how-to/recover-the-catalog.md)";

}  // namespace

NodeRepair::NodeRepair(RepairContext& context, const DataRepairOptions& options)
    : context_(context), options_(options), log_ends_(context.files(), context.directory()) {}

Status NodeRepair::run() {
  auto identity = DataDirectory::read_identity(context_.files(), context_.directory());
  if (!identity.is_ok()) {
    context_.report_unresolved(context_.path_of("identity"),
                               fmt::format("{}. The repair needs this file. It never changes, so "
                                           "restore it from any backup of this node",
                                           identity.status().message()));
    return {};
  }
  identity_ = std::move(*identity);
  SEGUE_RETURN_IF_ERROR(finish_interrupted());
  // Ignore corruption in the `log_ends` file, because the next startup rewrites that file.
  Status noted = log_ends_.load();
  if (!noted.is_ok() && noted.code() != Code::kCorruption) return noted;
  SEGUE_RETURN_IF_ERROR(read_checkpoints());
  const Status log = read_log();
  if (log.code() == Code::kInvalidConfig) {
    context_.report_unresolved(context_.path_of("wal"), log.message());
    return {};
  }
  SEGUE_RETURN_IF_ERROR(log);
  const Status catalog = repair_catalog();
  if (catalog.code() == Code::kInvalidConfig) {
    // Stop here, because the other files may also have a format that this program would misread.
    context_.report_unresolved(
        context_.path_of("catalog.db"),
        fmt::format("{}. Unless another Segue version wrote the file, it is corrupt. On a "
                    "follower, move it away to fetch the catalog again. On the catalog leader: {}",
                    catalog.message(), kCopyCatalog));
    return {};
  }
  SEGUE_RETURN_IF_ERROR(catalog);
  SEGUE_RETURN_IF_ERROR(repair_shards());
  SEGUE_RETURN_IF_ERROR(repair_log());
  return repair_log_ends();
}

// ---- the catalog

/// Returns true if this node is or was the catalog leader. Only a leader logs catalog changes.
bool NodeRepair::leads_catalog() const {
  const auto noted = log_ends_.noted().ends.find(kCatalogLogId);
  return survey_.records.contains(kCatalogLogId) ||
         (noted != log_ends_.noted().ends.end() && noted->second > LogIndex{0});
}

Status NodeRepair::repair_catalog() {
  const std::string path = context_.path_of("catalog.db");
  if (!context_.files().exists(path)) {
    if (leads_catalog()) {
      context_.report_unresolved(
          path,
          fmt::format("is missing, and this node is or was the catalog leader. {}", kCopyCatalog));
    }
    return {};
  }
  auto image = read_catalog_image(context_.disk(), path);
  Status damage = image.status();
  if (image.is_ok()) {
    auto catalog = CatalogDb::open_image(path, image->bytes);
    damage = catalog.status();
    if (damage.is_ok()) {
      const auto content = (*catalog)->load();
      damage = content.status();
      if (content.is_ok()) {
        catalog_ = LogIndex((*catalog)->applied().value);
        queues_.emplace(*content);
      }
    }
  }
  if (damage.code() != Code::kCorruption) return damage;
  if (leads_catalog()) {
    context_.report_unresolved(path, fmt::format("{}. This node is or was the catalog leader. {}",
                                                 damage.message(), kCopyCatalog));
    return {};
  }
  if (log_ends_.noted() == WalMarks{}) {
    context_.report_unresolved(
        path,
        fmt::format(
            "{}. The node's role is unknown because log_ends is also missing or corrupt. On a "
            "follower, move catalog.db away to fetch the catalog again. On the catalog leader: {}",
            damage.message(), kCopyCatalog));
    return {};
  }
  context_.report_step(
      path, fmt::format("{}. Moving it to {}; the node will fetch the catalog from the leader",
                        damage.message(), context_.folder()));
  for (const char* const name : {"catalog.db-wal", "catalog.db-shm", "catalog.db"}) {
    SEGUE_RETURN_IF_ERROR(context_.move_aside(context_.path_of(name)));
  }
  return {};
}

// ---- the shards

Status NodeRepair::read_checkpoints() {
  for (std::uint32_t number = 0; number < identity_.shard_count; ++number) {
    const ShardId shard{static_cast<std::uint16_t>(number)};
    const std::string directory = context_.path_of("shards/" + std::to_string(number));
    SEGUE_ASSIGN_OR_RETURN(copy, read_copy_file(context_.files(), directory));
    const LogIndex start = log_starts_[shard] = copy.value_or(CopyFile()).log_start;
    auto read = read_checkpoint(context_.files(), directory);
    if (!read.is_ok() && read.status().code() != Code::kCorruption) return read.status();
    applied_[shard] = read.is_ok() && read->has_value() ? (*read)->applied : start;
    checkpoints_.emplace(shard, std::move(read));
  }
  return {};
}

Status NodeRepair::repair_shards() {
  for (std::uint32_t shard = 0; shard < identity_.shard_count; ++shard) {
    SEGUE_RETURN_IF_ERROR(repair_shard(ShardId{static_cast<std::uint16_t>(shard)}));
  }
  return {};
}

NodeRepair::LogCoverage NodeRepair::log_coverage(ShardId shard,
                                                 const Checkpoint* checkpoint) const {
  const auto in_log = survey_.records.find(shard);
  const auto noted = log_ends_.noted().ends.find(shard);
  const std::uint64_t known = noted == log_ends_.noted().ends.end() ? 0 : noted->second.value;
  const std::uint64_t base = checkpoint == nullptr ? 0 : checkpoint->applied.value;
  // Every startup saves the WAL's end position in the `log_ends` file. Without that file, the
  // repair cannot tell whether records are missing from the end of the WAL.
  LogCoverage coverage{LogIndex{std::max(base, known)}, {}, log_ends_.noted() == WalMarks{}};
  std::uint64_t end = known;
  if (in_log != survey_.records.end()) {
    const std::uint64_t first = in_log->second.front().first;
    // If the checkpoint is lost, assume that it ended just before the WAL's first record.
    coverage.applied = LogIndex{checkpoint != nullptr && first <= base + 1 ? base : first - 1};
    end = std::max(end, in_log->second.highest());
  }
  coverage.applied = std::max(coverage.applied, log_starts_.at(shard));
  const std::uint64_t begin = checkpoint == nullptr ? coverage.applied.value : base;
  if (end <= begin) return coverage;
  coverage.missing.add({begin + 1, end});
  if (in_log == survey_.records.end()) return coverage;
  for (const auto& [first, last] : in_log->second.ranges()) coverage.missing.remove({first, last});
  return coverage;
}

std::string NodeRepair::rebuild_reason(ShardId shard, const LogCoverage& coverage,
                                       std::uint64_t unlogged) const {
  const auto& read = checkpoints_.at(shard);
  if (!read.is_ok()) return read.status().message();
  const std::uint64_t end = applied_.at(shard).value;
  if (!read->has_value()) {
    return coverage.applied == LogIndex{0}
               ? "is missing"
               : fmt::format("is missing, and the WAL no longer has the shard's first {}",
                             counted(coverage.applied.value, "record"));
  }
  if (!coverage.missing.empty()) {
    return fmt::format("ends at record {}, and later records are missing from the WAL", end);
  }
  return fmt::format(
      "ends at record {}, but the segment files hold {} unknown to both the checkpoint and the "
      "WAL. The last WAL files are lost, or the checkpoint is outdated",
      end, counted(unlogged, "message"));
}

Status NodeRepair::repair_shard(ShardId shard) {
  const std::string directory = context_.path_of("shards/" + std::to_string(shard.value));
  auto& read = checkpoints_.at(shard);
  const Checkpoint* const checkpoint = read.is_ok() && read->has_value() ? &**read : nullptr;
  if (has_tombstone(context_.files(), directory)) {
    shards_.push_back({shard, applied_.at(shard), {}, {}, {}});
    return {};
  }
  LogCoverage coverage = log_coverage(shard, checkpoint);
  std::uint64_t unlogged = 0;
  ShardRepair repair(context_, shard, directory, survey_.content, queues_ ? &*queues_ : nullptr);
  if (read.is_ok() && coverage.missing.empty()) {
    SEGUE_ASSIGN_OR_RETURN(counted, repair.count_unlogged(checkpoint));
    unlogged = counted;
    // `unlogged` counts messages that are in segment files but not in the WAL. They normally mean
    // that the newest WAL records were lost. If the checkpoint is missing, they may instead be old
    // messages whose WAL files were recycled.
    const bool covered = checkpoint == nullptr && coverage.applied > LogIndex{0};
    coverage.end_unknown = coverage.end_unknown || (unlogged > 0 && !covered);
  }
  if (read.is_ok() && coverage.missing.empty() && unlogged == 0) {
    if (checkpoint != nullptr) {
      shards_.push_back({shard, checkpoint->applied, {}, {}, {}});
      return repair.repair_segments(std::move(**read));
    }
    // A shard that never wrote a checkpoint needs no repair, because the WAL has all its records.
    if (coverage.applied == LogIndex{0}) return {};
  }
  return rebuild_checkpoint(shard, coverage, rebuild_reason(shard, coverage, unlogged));
}

Status NodeRepair::rebuild_checkpoint(ShardId shard, const LogCoverage& coverage,
                                      const std::string& reason) {
  const std::string directory = context_.path_of("shards/" + std::to_string(shard.value));
  const auto& read = checkpoints_.at(shard);
  const Checkpoint* const before = read.is_ok() && read->has_value() ? &**read : nullptr;
  applied_[shard] = coverage.applied;
  shards_.push_back({shard, coverage.applied, {}, {}, {}});
  SEGUE_RETURN_IF_ERROR(
      ShardRepair(context_, shard, directory, survey_.content, queues_ ? &*queues_ : nullptr)
          .rebuild_checkpoint(coverage.applied,
                              {reason, coverage.missing, coverage.end_unknown, before},
                              options_.shard_state));
  SEGUE_RETURN_IF_ERROR(context_.files().sync_directory(context_.path_of("shards")));
  return context_.files().sync_directory(context_.directory());
}

// ---- log_ends

Status NodeRepair::repair_log_ends() {
  std::string lost = log_ends_.describe_loss(shards_, log_);
  const auto noted = log_ends_.noted().ends.find(kCatalogLogId);
  if (lost.empty() && catalog_ && noted != log_ends_.noted().ends.end()) {
    LogIndex end = *catalog_;
    for (const Committed& in_log : log_.ends) {
      if (in_log.shard == kCatalogLogId) end = std::max(end, in_log.up_to);
    }
    if (end < noted->second) {
      lost = fmt::format("the catalog ends at change {}, but change {} was durable", end.value,
                         noted->second.value);
    }
  }
  if (lost.empty()) return {};
  RepairLoss loss;
  loss.uncounted = true;
  context_.report_step(
      context_.path_of("log_ends"),
      fmt::format("{}. The missing records are lost, except for messages already in segment files. "
                  "Moving log_ends to {} so that the node can start without them",
                  lost, context_.folder()),
      {}, loss);
  report_unknown_queues();
  return context_.move_aside(context_.path_of("log_ends"));
}

/// Reports an outdated catalog.db, which the repair cannot fix. The file is outdated if messages
/// exist for a queue that is newer than any it knows. The catalog leader refuses to start in that
/// state.
void NodeRepair::report_unknown_queues() {
  if (!leads_catalog() || !queues_) return;
  QueueId highest{0};
  for (const auto& [id, queue] : survey_.content.queues()) {
    highest = std::max(highest, queue_of_lane(id));
  }
  for (std::uint32_t shard = 0; shard < identity_.shard_count; ++shard) {
    const auto names =
        context_.files().list(context_.path_of("shards/" + std::to_string(shard) + "/queues"));
    if (!names.is_ok()) continue;
    for (const std::string& name : *names) {
      const QueueId id = queue_of_directory_name(name).value_or(QueueId{0});
      highest = std::max(highest, queue_of_lane(id));
    }
  }
  if (highest <= queues_->last_id()) return;
  context_.report_unresolved(
      context_.path_of("catalog.db"),
      fmt::format("lists queue ids up to {}, but messages exist for queue id {}. The latest "
                  "catalog changes are lost, and this node is the catalog leader. {}",
                  queues_->last_id().value, highest.value, kCopyCatalog));
}

// ---- the WAL

/// Scans the WAL and stores a summary of its readable records in `survey_`. Returns INVALID_CONFIG
/// if another node or a newer Segue wrote the WAL.
Status NodeRepair::read_log() {
  const std::string directory = context_.path_of("wal");
  const std::uint64_t node_hash = wal_node_hash(identity_.cluster, identity_.node_id);
  salvage_.emplace(context_.disk(), directory, node_hash);
  SEGUE_ASSIGN_OR_RETURN(survey, salvage_->survey(applied_, options_.interpret));
  survey_ = std::move(survey);
  return {};
}

/// Installs the WAL that an interrupted repair rebuilt, or deletes it if it is incomplete.
Status NodeRepair::finish_interrupted() {
  const std::string rebuilt = context_.path_of(kRebuiltWalDirectory);
  if (!context_.files().exists(rebuilt)) return {};
  if (context_.files().exists(rebuilt + kCompleteMarker)) {
    RepairLoss loss;
    loss.uncounted = true;
    context_.report_step(rebuilt,
                         "installing the WAL rebuilt by an interrupted repair. See that repair's "
                         "output for any losses",
                         {}, loss);
    return install_log();
  }
  return remove_rebuilt_log();
}

Status NodeRepair::remove_rebuilt_log() {
  const std::string rebuilt = context_.path_of(kRebuiltWalDirectory);
  // First remove the file that marks the rebuilt WAL as complete, so that a later repair never uses
  // a partly deleted WAL.
  SEGUE_RETURN_IF_ERROR(context_.files().remove(rebuilt + kCompleteMarker));
  SEGUE_RETURN_IF_ERROR(context_.files().sync_directory(rebuilt));
  SEGUE_ASSIGN_OR_RETURN(names, context_.files().list(rebuilt));
  for (const std::string& name : names) {
    SEGUE_RETURN_IF_ERROR(context_.files().remove(fmt::format("{}/{}", rebuilt, name)));
  }
  SEGUE_RETURN_IF_ERROR(context_.files().remove_directory(rebuilt));
  return context_.files().sync_directory(context_.directory());
}

/// Creates the file that marks the rebuilt WAL as complete. If this repair is interrupted
/// afterwards, the next repair moves that WAL into place.
Status NodeRepair::commit_rebuilt_log() {
  const std::string rebuilt = context_.path_of(kRebuiltWalDirectory);
  SEGUE_ASSIGN_OR_RETURN(mark,
                         context_.files().open(rebuilt + kCompleteMarker, OpenMode::kReadWrite));
  SEGUE_RETURN_IF_ERROR(mark->sync());
  SEGUE_RETURN_IF_ERROR(context_.files().sync_directory(rebuilt));
  return context_.files().sync_directory(context_.directory());
}

/// Replaces the WAL with the rebuilt one. Moves the old WAL files to the repair folder.
Status NodeRepair::install_log() {
  FileSystem& files = context_.files();
  const std::string rebuilt = context_.path_of(kRebuiltWalDirectory);
  const std::string log = context_.path_of("wal");
  SEGUE_ASSIGN_OR_RETURN(rebuilt_names, files.list(rebuilt));
  SEGUE_RETURN_IF_ERROR(files.make_directories(log));
  SEGUE_ASSIGN_OR_RETURN(names, files.list(log));
  // Move all old files away before installing any new one, so that the two are never mixed.
  const bool installing = files.exists(rebuilt + kInstallingMarker);
  for (const std::string& name : names) {
    if (installing || !parse_wal_file_name(name)) continue;
    SEGUE_RETURN_IF_ERROR(context_.move_aside(fmt::format("{}/{}", log, name)));
  }
  SEGUE_ASSIGN_OR_RETURN(mark, files.open(rebuilt + kInstallingMarker, OpenMode::kReadWrite));
  SEGUE_RETURN_IF_ERROR(mark->sync());
  SEGUE_RETURN_IF_ERROR(files.sync_directory(rebuilt));
  for (const std::string& name : rebuilt_names) {
    if (!parse_wal_file_name(name)) continue;
    SEGUE_RETURN_IF_ERROR(
        files.rename(fmt::format("{}/{}", rebuilt, name), fmt::format("{}/{}", log, name)));
  }
  SEGUE_RETURN_IF_ERROR(files.sync_directory(log));
  SEGUE_RETURN_IF_ERROR(files.sync_directory(rebuilt));
  return remove_rebuilt_log();
}

WalRecoveryOptions NodeRepair::log_options() const {
  return {context_.path_of("wal"), wal_node_hash(identity_.cluster, identity_.node_id), applied_};
}

Status NodeRepair::repair_log() {
  auto log =
      recover_wal(context_.disk(), log_options(), [](const ReplayedRecord&) { return Status(); });
  if (!log.is_ok() && log.status().code() != Code::kCorruption) return log.status();
  if (!log.is_ok()) return rewrite_log(log.status().message());
  const auto changes = survey_.records.find(kCatalogLogId);
  if (catalog_ && changes != survey_.records.end() &&
      changes->second.front().first > catalog_->next().value) {
    return rewrite_log(
        fmt::format("the WAL continues at catalog change {}, but catalog.db ends at change {}",
                    changes->second.front().first, catalog_->value));
  }
  log_ = std::move(*log);
  return {};
}

Status NodeRepair::rewrite_log(const std::string& reason) {
  const std::string rebuilt = context_.path_of(kRebuiltWalDirectory);
  const std::uint64_t first_file = std::max(survey_.highest_file + 1, log_ends_.noted().last_file);
  WalSalvage::Rules rules{applied_, options_.filler, {kCatalogLogId}};
  if (catalog_) rules.applied[kCatalogLogId] = *catalog_;
  const std::uint64_t file_bytes =
      std::clamp(survey_.largest_file, kSmallestLogFile, kLargestLogFile);
  SEGUE_ASSIGN_OR_RETURN(written, salvage_->write(rebuilt, first_file, file_bytes, rules));
  RepairLoss loss;
  std::string what =
      fmt::format("{}. Rebuilding the WAL from {} and moving the old files to {}", reason,
                  counted(written.records, "readable record"), context_.folder());
  const auto describe_files = [&](const std::vector<std::string>& paths, std::string_view kind) {
    if (paths.empty()) return;
    what += fmt::format(". An unknown number of records may be lost in {} (first: {})",
                        counted(paths.size(), kind), paths.front());
    loss.uncounted = true;
  };
  describe_files(survey_.unreadable, "unreadable file");
  describe_files(survey_.truncated, "truncated file");
  describe_files(survey_.with_bad_blocks, "partly unreadable file");
  if (survey_.missing_groups > 0) {
    what += fmt::format(
        ". {} in the middle of the WAL cannot be read; the loss cannot be counted for shards "
        "without later records",
        counted(survey_.missing_groups, "record group"));
    loss.uncounted = true;
  }
  if (!written.holes.empty()) {
    what += fmt::format(". Missing: records {}, replaced by no-ops", holes_text(written.holes));
  }
  for (const auto& [shard, records] : written.dropped) {
    what += fmt::format(". Dropped because they depend on missing records: {} of {}",
                        counted(records, "record"), shard_text(shard));
    loss.log_records += records;
    loss.uncounted = true;
  }
  for (const WalHole& hole : written.holes) {
    // Count only lost catalog records. rebuild_checkpoint() has counted those of the other shards.
    if (hole.shard != kCatalogLogId) continue;
    loss.log_records += hole.last.value - hole.first.value + 1;
    loss.uncounted = true;
  }
  context_.report_step(context_.path_of("wal"), std::move(what), {}, loss);
  for (const auto& [shard, end] : written.ends) log_.ends.push_back({shard, end});
  log_.next_file = first_file + 1;
  log_.numbers = {first_file};
  log_.last_written = first_file;
  SEGUE_RETURN_IF_ERROR(commit_rebuilt_log());
  return install_log();
}

}  // namespace segue::storage
