#include "storage/backup/backup_manifest.h"

#include <fmt/format.h>

#include <algorithm>
#include <optional>
#include <set>
#include <utility>

#include "common/base/checksum.h"
#include "common/text/parse_integer.h"
#include "storage/directory/checksummed_text.h"
#include "storage/io/format_version.h"

namespace segue::storage {

namespace {

constexpr std::uint32_t kFormatVersion = 2;
constexpr std::uint32_t kVersionWithoutId = 1;
constexpr std::uint64_t kMaxBytes = 1u << 30;
constexpr std::size_t kMaxPath = 4096;
constexpr std::size_t kMeasureChunkBytes = 1u << 20;
constexpr std::string_view kTitle = "segue-backup ";

std::optional<std::string_view> take_word(std::string_view& line) {
  const std::size_t end = line.find(' ');
  if (end == std::string_view::npos) return std::nullopt;
  const std::string_view word = line.substr(0, end);
  line.remove_prefix(end + 1);
  return word;
}

/// Returns true if `path` is relative and cannot escape its base directory.
bool is_safe_relative_path(std::string_view path) {
  if (path.empty() || path.size() > kMaxPath || path.back() == '/') return false;
  while (!path.empty()) {
    const std::size_t slash = std::min(path.find('/'), path.size());
    const std::string_view part = path.substr(0, slash);
    if (part.empty() || part == "." || part == "..") return false;
    path.remove_prefix(std::min(slash + 1, path.size()));
  }
  return true;
}

std::optional<BackupFile> parse_file(std::string_view line) {
  const auto checksum_text = take_word(line);
  const auto bytes_text = take_word(line);
  if (!checksum_text || !bytes_text || checksum_text->size() != 16 || !is_safe_relative_path(line))
    return {};
  const auto checksum = parse_integer<std::uint64_t>(*checksum_text, 16);
  const auto bytes = parse_integer<std::uint64_t>(*bytes_text);
  if (!checksum || !bytes) return {};
  return BackupFile{std::string(line), *bytes, *checksum};
}

std::optional<BackupManifest> parse_lines(std::string_view lines, std::uint32_t version) {
  const auto id = parse_integer<std::uint64_t>(
      version == kVersionWithoutId ? "0" : take_line(lines, "id: ").value_or(""), 16);
  const auto cluster = take_line(lines, "cluster: ");
  const auto node = take_line(lines, "node: ");
  const auto shards = take_number_line<std::uint32_t>(lines, "shards: ");
  const auto taken = take_number_line<std::int64_t>(lines, "taken ms: ");
  const auto mode = take_line(lines, "mode: ");
  const auto count = take_number_line<std::uint64_t>(lines, "files: ");
  const auto bytes = take_number_line<std::uint64_t>(lines, "bytes: ");
  if (!id || !cluster || !node || !shards || !taken || !count || !bytes) return {};
  if (mode != "online" && mode != "offline") return {};
  BackupManifest manifest;
  manifest.identity = {std::string(*cluster), std::string(*node), *shards};
  manifest.id = *id;
  manifest.taken_ms = *taken;
  manifest.online = mode == "online";
  std::set<std::string_view> names;
  while (!lines.empty()) {
    const auto line = take_line(lines, "file: ");
    auto file = line ? parse_file(*line) : std::nullopt;
    if (!file) return {};
    if (!names.insert(line->substr(line->size() - file->path.size())).second) return {};
    manifest.files.push_back(*std::move(file));
  }
  if (manifest.files.size() != *count || manifest.bytes() != *bytes) return {};
  // Files are restored in manifest order, and `identity` must come last. A node refuses to start on
  // data without that file, so a partial restore is never used.
  if (manifest.files.empty() || manifest.files.back().path != "identity") return {};
  return manifest;
}

}  // namespace

std::uint64_t BackupManifest::bytes() const {
  std::uint64_t sum = 0;
  for (const BackupFile& file : files) sum += file.bytes;
  return sum;
}

std::string format_backup_manifest(const BackupManifest& manifest) {
  std::string lines = fmt::format(
      "{}{}\nid: {:016x}\ncluster: {}\nnode: {}\nshards: {}\n"
      "taken ms: {}\nmode: {}\nfiles: {}\nbytes: {}\n",
      kTitle, kFormatVersion, manifest.id, manifest.identity.cluster, manifest.identity.node_id,
      manifest.identity.shard_count, manifest.taken_ms, manifest.online ? "online" : "offline",
      manifest.files.size(), manifest.bytes());
  for (const BackupFile& file : manifest.files) {
    lines += fmt::format("file: {:016x} {} {}\n", file.checksum, file.bytes, file.path);
  }
  return with_checksum(std::move(lines));
}

Result<BackupManifest> parse_backup_manifest(const std::string& path, std::string_view text) {
  const Status damaged(
      Code::kCorruption,
      path + ": is damaged: it is malformed or fails its checksum. Use another backup");
  const auto lines = checked_lines(text);
  if (!lines) return damaged;
  std::string_view rest = *lines;
  const auto version = take_number_line<std::uint32_t>(rest, kTitle);
  if (!version || *version == 0) return damaged;
  if (*version != kVersionWithoutId) {
    SEGUE_RETURN_IF_ERROR(check_format_version(path, *version, kFormatVersion));
  }
  auto manifest = parse_lines(rest, *version);
  if (!manifest) return damaged;
  return *std::move(manifest);
}

Result<BackupFile> measure_backup_file(FileSystem& files, const std::string& directory,
                                       const std::string& path) {
  SEGUE_ASSIGN_OR_RETURN(file, files.open(directory + "/" + path, OpenMode::kRead));
  StreamingChecksum checksum;
  std::string chunk(kMeasureChunkBytes, '\0');
  BackupFile measured{path, 0, 0};
  while (true) {
    SEGUE_ASSIGN_OR_RETURN(got, file->read(measured.bytes, chunk.data(), chunk.size()));
    if (got == 0) break;
    checksum.update(std::string_view(chunk.data(), got));
    measured.bytes += got;
  }
  measured.checksum = checksum.digest();
  return measured;
}

Status write_backup_manifest(FileSystem& files, const std::string& directory,
                             const BackupManifest& manifest) {
  return replace_file(files, directory + "/" + kBackupManifestName,
                      format_backup_manifest(manifest));
}

Result<BackupManifest> read_backup_manifest(FileSystem& files, const std::string& directory) {
  const std::string path = directory + "/" + kBackupManifestName;
  if (!files.exists(path)) {
    std::string hint;
    SEGUE_ASSIGN_OR_RETURN(names, files.list(directory));
    for (const std::string& name : names) {
      if (files.exists(fmt::format("{}/{}/{}", directory, name, kBackupManifestName))) {
        hint += (hint.empty() ? "" : ", ") + name;
      }
    }
    return Status(
        Code::kInvalidConfig,
        fmt::format("{}: is not a complete backup: it has no file 'manifest'{}", directory,
                    hint.empty() ? "" : ". Specify one of the backups inside it: " + hint));
  }
  SEGUE_ASSIGN_OR_RETURN(file, files.open(path, OpenMode::kRead));
  SEGUE_ASSIGN_OR_RETURN(size, file->size());
  if (size > kMaxBytes) {
    return Status(Code::kCorruption,
                  fmt::format("{}: is damaged: its {} bytes exceed the manifest limit of {}", path,
                              size, kMaxBytes));
  }
  SEGUE_ASSIGN_OR_RETURN(text, read_bytes(*file, 0, size));
  return parse_backup_manifest(path, text);
}

}  // namespace segue::storage
