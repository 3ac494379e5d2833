#include "storage/recovery/wal_high_water_marks.h"

#include <fmt/format.h>

#include <algorithm>
#include <optional>
#include <string_view>
#include <utility>

#include "common/text/number_format.h"
#include "common/text/parse_integer.h"
#include "storage/directory/checksummed_text.h"
#include "storage/directory/data_directory.h"
#include "storage/io/format_version.h"
#include "storage/wal/wal_format.h"

namespace segue::storage {

namespace {

constexpr std::uint64_t kMarksVersion = 1;
constexpr std::size_t kMaxMarksBytes = 1u << 20;
constexpr std::string_view kMarksTitle = "segue-log-ends ";
constexpr std::string_view kLastFile = "last file: ";
constexpr std::string_view kShardLine = "shard ";
constexpr const char* kLostWalHint =
    "Files were removed, damaged or replaced by older copies. Nothing has been deleted. The "
    "end of the log is recorded in";

std::string format(const WalMarks& note) {
  std::string lines =
      fmt::format("{}{}\n{}{}\n", kMarksTitle, kMarksVersion, kLastFile, note.last_file);
  for (const auto& [shard, index] : note.ends) {
    lines += fmt::format("{}{}: {}\n", kShardLine, shard.value, index.value);
  }
  return with_checksum(std::move(lines));
}

Result<WalMarks> parse(const std::string& path, std::string_view text) {
  const Status damaged(Code::kCorruption, path + ": is damaged");
  std::string_view rest = checked_lines(text).value_or("");
  const auto version = take_number_line<std::uint64_t>(rest, kMarksTitle);
  if (!version) return damaged;
  SEGUE_RETURN_IF_ERROR(check_format_version(path, *version, kMarksVersion));
  const auto last_file = take_number_line<std::uint64_t>(rest, kLastFile);
  if (!last_file) return damaged;
  WalMarks note;
  note.last_file = *last_file;
  while (rest.starts_with(kShardLine)) {
    rest.remove_prefix(kShardLine.size());
    const std::string_view number = rest.substr(0, rest.find(':'));
    rest.remove_prefix(number.size());
    const auto shard = parse_integer<std::uint16_t>(number);
    const auto index = take_number_line<std::uint64_t>(rest, ": ");
    if (!shard || !index) return damaged;
    note.ends[ShardId{*shard}] = LogIndex{*index};
  }
  if (!rest.empty()) return damaged;
  return note;
}

}  // namespace

Status WalHighWaterMarks::load() {
  if (!files_.exists(path_)) return {};
  SEGUE_ASSIGN_OR_RETURN(text, read_start(files_, path_, kMaxMarksBytes));
  SEGUE_ASSIGN_OR_RETURN(marks, parse(path_, text));
  marks_ = std::move(marks);
  return {};
}

Status WalHighWaterMarks::check(const std::vector<RecoveredShard>& checkpoints,
                                const RecoveredWal& log) const {
  const std::string loss = describe_loss(checkpoints, log);
  if (loss.empty()) return {};
  const Status lost(Code::kCorruption, fmt::format("{}. {} {}", loss, kLostWalHint, path_));
  return lost.in_file(lost_records(checkpoints, log.ends).empty() ? directory_ + "/wal" : path_);
}

std::string WalHighWaterMarks::describe_loss(const std::vector<RecoveredShard>& checkpoints,
                                             const RecoveredWal& log) const {
  std::string problem = lost_records(checkpoints, log.ends);
  // Check that the newest WAL file was not lost. The `log_ends` file records its number. If a later
  // WAL file contains records, that number is just out of date and the file need not exist.
  const bool present = marks_.last_file == 0 || log.last_written > marks_.last_file ||
                       std::binary_search(log.numbers.begin(), log.numbers.end(), marks_.last_file);
  if (!present) {
    if (!problem.empty()) problem += ". ";
    problem += fmt::format("{}/wal: WAL file {} is missing (last file with records: {})",
                           directory_, wal_file_name(marks_.last_file),
                           log.last_written == 0 ? "none" : wal_file_name(log.last_written));
  }
  return problem;
}

std::string WalHighWaterMarks::lost_records(const std::vector<RecoveredShard>& checkpoints,
                                            const std::vector<Committed>& log) const {
  std::string problem;
  std::uint32_t others = 0;
  for (const auto& [noted_shard, index] : marks_.ends) {
    const ShardId shard = noted_shard;
    if (shard == kCatalogLogId) continue;  // the catalog has no checkpoint file
    const auto checkpoint =
        std::find_if(checkpoints.begin(), checkpoints.end(),
                     [&](const RecoveredShard& found) { return found.shard == shard; });
    const auto end = std::find_if(log.begin(), log.end(),
                                  [&](const Committed& found) { return found.shard == shard; });
    const bool has_checkpoint = checkpoint != checkpoints.end();
    const LogIndex applied = has_checkpoint ? checkpoint->applied : LogIndex{0};
    const LogIndex found = end == log.end() ? applied : std::max(applied, end->up_to);
    if (found >= index) continue;
    if (!problem.empty()) {
      ++others;
      continue;
    }
    problem = fmt::format(
        "shard {0} had {1} durable records, but the records after {2} are lost: "
        "{3}/shards/{0}/checkpoint {4}, and the log in {3}/wal {5}",
        shard.value, index.value, found.value, directory_,
        has_checkpoint ? fmt::format("ends at {}", applied.value) : "is missing",
        end == log.end() ? "has no records for this shard"
                         : fmt::format("ends at {}", end->up_to.value));
  }
  if (others > 0) problem += fmt::format(" ({} other shards are also affected)", others);
  return problem;
}

Status WalHighWaterMarks::check_not_old_copy(const std::map<ShardId, LogIndex>& found) const {
  std::uint64_t records = 0;
  for (const auto& [shard, index] : marks_.ends) {
    const LogIndex end = found.contains(shard) ? found.at(shard) : LogIndex{0};
    if (shard != kCatalogLogId && end < index) records += index.value - end.value;
  }
  if (records == 0) return {};
  return Status(
      Code::kInvalidConfig,
      fmt::format("data directory {0} is an old copy: {1} shows that it lacks {2}, which may hold "
                  "confirmed messages. Put the latest directory back. To accept the loss instead, "
                  "create the empty file {0}/{3} (docs/how-to/recover-the-catalog.md)",
                  directory_, path_, counted(records, "log record"), kRestoredMarkerName));
}

Status WalHighWaterMarks::lower_file_mark(const RecoveredWal& log) {
  const std::uint64_t last_used = log.files.empty() ? 0 : log.files.back().number;
  if (marks_.last_file <= last_used) return {};
  marks_.last_file = last_used;
  if (write(marks_)) return {};
  return remove();
}

Status WalHighWaterMarks::remove() const {
  SEGUE_RETURN_IF_ERROR(files_.remove(path_));
  return files_.sync_directory(parent_of(path_));
}

bool WalHighWaterMarks::note(const WalMarks& now) {
  const WalMarks before = marks_;
  marks_.last_file = now.last_file;
  for (const auto& [shard, index] : now.ends) {
    LogIndex& noted = marks_.ends[shard];
    noted = std::max(noted, index);
  }
  return marks_ != before;
}

Status WalHighWaterMarks::write(const WalMarks& noted) const {
  return replace_file(files_, path_, format(noted));
}

}  // namespace segue::storage
