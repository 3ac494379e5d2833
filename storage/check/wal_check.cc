#include "storage/check/wal_check.h"

#include <fmt/format.h>

#include <memory>

#include "storage/io/aligned_buffer.h"
#include "storage/wal/held_wal_files.h"
#include "storage/wal/wal_format.h"
#include "storage/wal/wal_reader.h"

namespace segue::storage {

namespace {

/// Returns false if any WAL file has a corrupt header.
bool check_headers(FileSystem& files, CheckReport& report, const WalRecoveryOptions& options,
                   const std::vector<std::string>& names) {
  bool intact = true;
  for (const std::string& name : names) {
    if (is_held_wal_name(name)) continue;  // the node does not depend on these files
    const std::string path = options.directory + "/" + name;
    const auto number = parse_wal_file_name(name);
    if (!number && !is_wal_spare_name(name)) {
      report.problem(path, "is not a Segue file and is ignored");
      continue;
    }
    report.file();
    if (!number) {
      // This is a spare WAL file, kept for later use. Its contents are irrelevant, but startup must
      // be able to open it.
      const Status opened = files.open(path, OpenMode::kRead).status();
      if (!opened.is_ok()) report.problem(path, opened);
      continue;
    }
    const auto reader = WalReader::open(files, path, *number, options.node_hash);
    if (reader.is_ok()) continue;
    intact = false;
    report.problem(path, reader.status());
  }
  return intact;
}

}  // namespace

std::optional<RecoveredWal> check_wal(FileSystem& files, CheckReport& report,
                                      const WalRecoveryOptions& options,
                                      const std::function<void(const ReplayedRecord&)>& record) {
  auto names = files.list(options.directory);
  if (!names.is_ok() && names.status().code() != Code::kNotFound) {
    report.problem(options.directory, names.status());
    return {};
  }
  if (names.is_ok() && !check_headers(files, report, options, *names)) return {};
  auto log = recover_wal(files, options, [&](const ReplayedRecord& replayed) {
    report.bytes(replayed.command.size() + replayed.bodies.size());
    record(replayed);
    return Status();
  });
  if (!log.is_ok()) {
    report.problem(options.directory, log.status());
    return {};
  }
  report.log_records(log->records);
  if (log->torn) {
    CheckFinding finding;
    finding.kind = CheckFinding::Kind::kNote;
    finding.file = log->torn->path;
    finding.offset = log->torn->offset;
    finding.what = fmt::format(
        "the WAL ends here, followed by {} partially written bytes. This is normal after a power "
        "loss, and the next startup discards them",
        log->torn->dropped_bytes);
    report.add(std::move(finding));
  }
  return std::move(*log);
}

std::optional<std::uint64_t> node_hash_in_wal(FileSystem& files, const std::string& directory) {
  const auto names = files.list(directory);
  if (!names.is_ok()) return {};
  for (const std::string& name : *names) {
    if (!parse_wal_file_name(name)) continue;
    const std::string path = fmt::format("{}/{}", directory, name);
    const auto bytes = read_start(files, path, WalFileHeader::kBytes);
    if (!bytes.is_ok() || bytes->size() < WalFileHeader::kBytes) continue;
    const auto header = WalFileHeader::decode(bytes->data(), path);
    if (header.is_ok()) return header->node_hash;
  }
  return {};
}

}  // namespace segue::storage
