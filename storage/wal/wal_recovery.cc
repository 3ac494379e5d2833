#include "storage/wal/wal_recovery.h"

#include <fmt/format.h>

#include <algorithm>
#include <memory>
#include <utility>

#include "common/base/checksum.h"
#include "storage/wal/wal_format.h"
#include "storage/wal/wal_reader.h"

namespace segue::storage {

namespace {

/// One sequential pass over the WAL files.
class Recovery {
 public:
  Recovery(FileSystem& files, const WalRecoveryOptions& options,
           const std::function<Status(const ReplayedRecord&)>& replay)
      : files_(files), options_(options), replay_(replay) {}

  Result<RecoveredWal> run() {
    SEGUE_RETURN_IF_ERROR(find_files());
    std::size_t at = 0;
    while (at < numbers_.size()) {
      SEGUE_RETURN_IF_ERROR(read_file(at));
      SEGUE_ASSIGN_OR_RETURN(next, find_continuation(at + 1));
      if (next == numbers_.size()) break;
      at = next;
    }
    // Startup reads the WAL twice: first to verify it, then to replay it (kAgain). Only the first
    // pass needs to check the end of the WAL for damage.
    const bool tail_checked = options_.reading == WalReading::kAgain;
    if (reader_ != nullptr && !tail_checked) SEGUE_RETURN_IF_ERROR(check_tail(at));
    return finish();
  }

 private:
  struct Use {
    WalFileUse use;
    std::uint64_t last_group = 0;
  };

  Status find_files();
  Result<std::unique_ptr<WalReader>> open(std::size_t at);
  Status read_file(std::size_t at);
  Result<std::size_t> find_continuation(std::size_t from);
  Status take_group(const WalGroupView& group, WalFileUse& use);
  Status check_index(const WalRecordHeader& record) const;
  Status check_tail(std::size_t at);
  RecoveredWal finish();
  LogIndex applied(ShardId shard) const;
  std::string location() const { return fmt::format("{}: offset {}", reader_->path(), offset_); }

  FileSystem& files_;
  const WalRecoveryOptions& options_;
  const std::function<Status(const ReplayedRecord&)>& replay_;

  std::vector<std::uint64_t> numbers_;  // numbers of the .wal files, ascending
  std::unique_ptr<WalReader> reader_;   // the file being read
  std::uint64_t offset_ = 0;            // end of the intact data read so far from the current file
  std::uint64_t expected_ = 0;          // number of the next group commit; 0 until one is read
  std::vector<Use> used_;               // files with at least one intact group commit
  std::map<ShardId, LogIndex> ends_;
  RecoveredWal result_;
};

Status Recovery::find_files() {
  auto names = files_.list(options_.directory);
  if (!names) return names.status().code() == Code::kNotFound ? Status::ok() : names.status();
  for (const std::string& name : *names) {
    // Number new WAL files above all .spare files, which are old WAL files kept for reuse. A new
    // file with a spare's number would overwrite that spare when it later becomes a spare itself.
    // Checking only .wal files is not enough: after a power failure, a spare may have the highest
    // number.
    const auto spare = parse_wal_spare_name(name);
    if (spare) result_.next_file = std::max(result_.next_file, *spare + 1);
    if (const auto number = parse_wal_file_name(name)) numbers_.push_back(*number);
  }
  std::sort(numbers_.begin(), numbers_.end());
  if (!numbers_.empty()) result_.next_file = std::max(result_.next_file, numbers_.back() + 1);
  return Status::ok();
}

Result<std::unique_ptr<WalReader>> Recovery::open(std::size_t at) {
  return WalReader::open(files_, options_.directory + "/" + wal_file_name(numbers_[at]),
                         numbers_[at], options_.node_hash, options_.reading);
}

Status Recovery::read_file(std::size_t at) {
  SEGUE_ASSIGN_OR_RETURN(reader, open(at));
  reader_ = std::move(reader);
  offset_ = kWalBlock;
  Use file;
  file.use.number = numbers_[at];
  file.use.file_bytes = reader_->size();
  while (true) {
    SEGUE_ASSIGN_OR_RETURN(group, reader_->group_at(offset_));
    const bool next = group && (expected_ == 0 ? group->header.first == group->header.sequence
                                               : group->header.sequence == expected_);
    if (!next) break;
    SEGUE_RETURN_IF_ERROR(take_group(*group, file.use));
    file.last_group = group->header.sequence;
    expected_ = file.last_group + 1;
    offset_ = group->next_offset;
  }
  file.use.used_bytes = offset_;
  if (file.last_group != 0) used_.push_back(std::move(file));
  return Status::ok();
}

/// Finds the file in which the WAL continues. That file starts with the next expected group commit.
/// Searches `numbers_` from position `from`. Returns the file's position, or numbers_.size() if
/// there is no such file.
Result<std::size_t> Recovery::find_continuation(std::size_t from) {
  for (std::size_t at = from; at < numbers_.size(); ++at) {
    SEGUE_ASSIGN_OR_RETURN(reader, open(at));
    SEGUE_ASSIGN_OR_RETURN(group, reader->group_at(kWalBlock));
    if (group && expected_ != 0 && group->header.sequence == expected_) return at;
  }
  return numbers_.size();
}

Status Recovery::take_group(const WalGroupView& group, WalFileUse& use) {
  for (const WalGroupView::Record& record : group.records) {
    const WalRecordHeader& header = record.header;
    if (header.type != WalRecordHeader::kCommand) {
      return Status(Code::kInvalidConfig,
                    fmt::format(
                        "{}: unknown record type {}: use the newer Segue release that wrote it",
                        location(), header.type))
          .at_offset(offset_)
          .in_file(reader_->path());
    }
    SEGUE_RETURN_IF_ERROR(check_index(header));
    const ShardId shard(header.shard);
    const LogIndex index(header.index);
    ends_[shard] = index;
    use.highest[shard] = index;
    ++result_.records;
    if (index <= applied(shard)) continue;
    if (!options_.replays_known_shards && options_.applied.contains(shard)) continue;
    SEGUE_RETURN_IF_ERROR(replay_(record.copy()));
  }
  return Status::ok();
}

Status Recovery::check_index(const WalRecordHeader& record) const {
  const ShardId shard(record.shard);
  const auto end = ends_.find(shard);
  const bool known = end != ends_.end();
  if (!known && !options_.applied.contains(shard)) return Status::ok();
  const std::uint64_t last = known ? end->second.value : 0;
  // The catalog's log has a gap if catalog.db was ahead of it at an earlier start. The node checks
  // that catalog.db covers the gap.
  if (shard == kCatalogLogId && record.index > last) return Status::ok();
  const std::uint64_t needed = std::max(last, applied(shard).value);
  if (record.index > last && record.index <= needed + 1) return Status::ok();
  const std::string cause = known        ? "records between them are missing"
                            : needed > 0 ? "earlier WAL files are missing, or the shard's "
                                           "checkpoint is outdated"
                                         : "the shard's checkpoint is missing, or earlier WAL "
                                           "files are";
  return Status(Code::kCorruption,
                fmt::format("{}: shard {} continues with index {} after {}: {}", location(),
                            record.shard, record.index, needed, cause))
      .at_offset(offset_)
      .in_file(reader_->path());
}

LogIndex Recovery::applied(ShardId shard) const {
  const auto found = options_.applied.find(shard);
  return found == options_.applied.end() ? LogIndex{0} : found->second;
}

/// Decides whether the log ends in an interrupted write or is corrupt. Scans the headers after the
/// last valid group commit. Each header names the last group that was synced when it was written.
/// The log is corrupt if a synced group is unreadable.
Status Recovery::check_tail(std::size_t at) {
  SEGUE_ASSIGN_OR_RETURN(remains, reader_->has_remains_at(offset_));
  WalTornTail torn{reader_->path(), offset_, remains ? 1u : 0u, remains ? kWalBlock : 0};
  std::string proof;
  std::unique_ptr<WalReader> later;
  for (std::size_t file = at; file < numbers_.size(); ++file) {
    if (file != at) {
      SEGUE_ASSIGN_OR_RETURN(reader, open(file));
      later = std::move(reader);
    }
    WalReader& reader = file == at ? *reader_ : *later;
    SEGUE_RETURN_IF_ERROR(reader.each_header(
        file == at ? offset_ : kWalBlock, [&](std::uint64_t offset, const WalGroupHeader& header) {
          // `missing` is the sequence number of the first unreadable group commit.
          //
          // If not even one group commit was readable, any header in a later file proves that data
          // was lost. `missing` is then 0, so that the check below always reports corruption.
          const std::uint64_t missing = expected_ != 0 ? expected_ : file == at ? header.first : 0;
          if (header.sequence < missing) return;
          ++torn.dropped_groups;
          torn.dropped_bytes += std::min(header.bytes, reader.size() - offset);
          if (header.synced >= missing && proof.empty()) {
            proof = reader.path() + " at offset " + std::to_string(offset);
          }
        }));
  }
  if (!proof.empty()) {
    return Status(Code::kCorruption,
                  fmt::format("{}: the log is damaged here: group {} is missing, but it was synced "
                              "before the group in {} was written",
                              location(), expected_, proof))
        .at_offset(offset_)
        .in_file(reader_->path());
  }
  if (torn.dropped_groups > 0) result_.torn = std::move(torn);
  return Status::ok();
}

RecoveredWal Recovery::finish() {
  result_.numbers = numbers_;
  if (!used_.empty()) result_.last_written = used_.back().use.number;
  // Treat trailing files without records as unused. They hold only the empty group commits written
  // at startup and shutdown.
  while (!used_.empty() && used_.back().use.highest.empty()) used_.pop_back();
  const std::uint64_t last_used = used_.empty() ? 0 : used_.back().use.number;
  for (const std::uint64_t number : numbers_) {
    if (number > last_used) result_.unused.push_back(number);
  }
  result_.last_group = used_.empty() ? 0 : used_.back().last_group;
  for (Use& file : used_) result_.files.push_back(std::move(file.use));
  for (const auto& [shard, index] : ends_) result_.ends.push_back({shard, index});
  return std::move(result_);
}

}  // namespace

std::uint64_t wal_node_hash(const std::string& cluster, const std::string& node_id) {
  return xxh3_64(cluster + '\0' + node_id);
}

Result<RecoveredWal> recover_wal(FileSystem& files, const WalRecoveryOptions& options,
                                 const std::function<Status(const ReplayedRecord&)>& replay) {
  return Recovery(files, options, replay).run();
}

}  // namespace segue::storage
