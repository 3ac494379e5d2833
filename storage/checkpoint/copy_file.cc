#include "storage/checkpoint/copy_file.h"

#include <fmt/format.h>

#include <cstddef>
#include <string_view>

#include "storage/directory/checksummed_text.h"
#include "storage/io/format_version.h"

namespace segue::storage {

namespace {

constexpr std::uint32_t kCopyFileVersion = 1;
constexpr std::size_t kMaxCopyFileBytes = 4096;
// The lines are padded to this size, so that a tombstone can overwrite the file on a full disk.
constexpr std::size_t kCopyFileLineBytes = 229;

Result<CopyFile> parse_copy_file(const std::string& path, std::string_view text) {
  std::string_view lines = checked_lines(text).value_or("");
  const auto format = take_number_line<std::uint32_t>(lines, "segue-copy ");
  if (format) SEGUE_RETURN_IF_ERROR(check_format_version(path, *format, kCopyFileVersion));
  const auto shard = take_number_line<std::uint16_t>(lines, "shard: ");
  const auto id = take_number_line<std::uint64_t>(lines, "copy: ");
  const auto version = take_number_line<std::uint64_t>(lines, "placement version: ");
  const auto dropped = take_number_line<std::uint32_t>(lines, "dropped: ");
  const auto log_start = take_number_line<std::uint64_t>(lines, "log start: ");
  const auto shift = take_number_line<std::uint64_t>(lines, "index shift: ");
  if (!format || !shard || !id || !version || !dropped || !log_start || !shift) {
    return Status(Code::kCorruption,
                  path + ": is damaged; see docs/reference/storage-format.md#copy");
  }
  const bool set_aside = take_number_line<std::uint32_t>(lines, "set aside: ").value_or(0) != 0;
  return CopyFile{
      ShardId{*shard}, {*id, *version, *dropped != 0, set_aside}, LogIndex{*log_start}, *shift};
}

}  // namespace

std::string CopyFile::encode() const {
  std::string lines = fmt::format(
      "segue-copy {}\nshard: {}\ncopy: {}\nplacement version: {}\ndropped: {:d}\nlog start: {}\n"
      "index shift: {}\n{}",
      kCopyFileVersion, shard.value, copy.id, copy.version, copy.dropped, log_start.value, shift,
      copy.set_aside ? "set aside: 1\n" : "");
  lines.resize(kCopyFileLineBytes - 1, ' ');
  return with_checksum(lines + "\n");
}

std::string shard_directory(const std::string& root, ShardId shard) {
  return fmt::format("{}/shards/{}", root, shard.value);
}

std::string staging_directory(const std::string& root, ShardId shard) {
  return shard_directory(root, shard) + "/" + kStagingName;
}

Result<std::optional<CopyFile>> read_copy_file(FileSystem& files, const std::string& directory) {
  const std::string path = directory + "/copy";
  if (!files.exists(path)) return std::optional<CopyFile>();
  SEGUE_ASSIGN_OR_RETURN(text, read_start(files, path, kMaxCopyFileBytes));
  SEGUE_ASSIGN_OR_RETURN(parsed, parse_copy_file(path, text));
  return std::optional(parsed);
}

bool has_tombstone(FileSystem& files, const std::string& directory) {
  const auto file = read_copy_file(files, directory);
  return file && file->has_value() && (*file)->copy.dropped;
}

}  // namespace segue::storage
