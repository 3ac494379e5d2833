#include "storage/wal/held_wal_files.h"

#include <fmt/format.h>

#include <algorithm>
#include <optional>
#include <set>

#include "storage/directory/checksummed_text.h"

namespace segue::storage {

namespace {

constexpr std::uint32_t kHeldSummaryVersion = 1;
constexpr std::size_t kMaxHeldSummaryBytes = 256 << 10;

std::optional<WalFileUse> read_held_summary(FileSystem& files, const std::string& path) {
  const Result<std::string> text = read_start(files, path, kMaxHeldSummaryBytes);
  if (!text) return std::nullopt;
  std::string_view lines = checked_lines(*text).value_or("");
  const auto format = take_number_line<std::uint32_t>(lines, "segue-held-wal ");
  const auto number = take_number_line<std::uint64_t>(lines, "file: ");
  const auto file_bytes = take_number_line<std::uint64_t>(lines, "bytes: ");
  const auto used_bytes = take_number_line<std::uint64_t>(lines, "used bytes: ");
  if (format != kHeldSummaryVersion || !number || !file_bytes || !used_bytes) return std::nullopt;
  WalFileUse file{*number, *file_bytes, *used_bytes, {}};
  while (!lines.empty()) {
    const auto shard = take_number_line<std::uint16_t>(lines, "shard: ");
    const auto index = take_number_line<std::uint64_t>(lines, "last index: ");
    if (!shard || !index) return std::nullopt;
    file.highest[ShardId{*shard}] = LogIndex{*index};
  }
  return file;
}

}  // namespace

std::string held_wal_name(std::uint64_t number) {
  return fmt::format("{:016}.held", number);
}

std::string held_summary_name(std::uint64_t number) {
  return held_wal_name(number) + "-summary";
}

bool is_held_wal_name(std::string_view name) {
  return name.ends_with(".held") || name.ends_with(".held-summary");
}

std::string encode_held_summary(const WalFileUse& file) {
  std::string text =
      fmt::format("segue-held-wal {}\nfile: {}\nbytes: {}\nused bytes: {}\n", kHeldSummaryVersion,
                  file.number, file.file_bytes, file.used_bytes);
  for (const auto& [shard, index] : file.highest) {
    text += fmt::format("shard: {}\nlast index: {}\n", shard.value, index.value);
  }
  return with_checksum(std::move(text));
}

Result<std::deque<WalFileUse>> load_held_wal(FileSystem& files, const WalRecoveryOptions& options,
                                             const RecoveredWal& log) {
  SEGUE_ASSIGN_OR_RETURN(names, list_if_exists(files, options.directory));
  const auto is_checkpointed = [&](const auto& last) {
    const auto applied = options.applied.find(last.first);
    return applied == options.applied.end() || last.second <= applied->second;
  };
  std::deque<WalFileUse> held;
  std::set<std::string> unusable;
  for (const std::string& name : names) {
    if (!is_held_wal_name(name)) continue;
    unusable.insert(name);
    if (name.ends_with(".held")) continue;
    // The names are sorted, so the loop has already passed the file that this summary describes.
    std::optional<WalFileUse> file = read_held_summary(files, options.directory + "/" + name);
    if (file && name == held_summary_name(file->number) && !log.numbers.empty() &&
        file->number < log.numbers.front() && std::ranges::all_of(file->highest, is_checkpointed) &&
        unusable.erase(held_wal_name(file->number)) > 0) {
      unusable.erase(name);
      held.push_back(std::move(*file));
    }
  }
  for (const std::string& name : unusable) {
    SEGUE_RETURN_IF_ERROR(files.remove(options.directory + "/" + name));
  }
  return held;
}

}  // namespace segue::storage
