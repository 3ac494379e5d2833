#include "storage/wal/wal_scan.h"

#include <fmt/format.h>

#include <algorithm>

#include "storage/wal/held_wal_files.h"
#include "storage/wal/wal_reader.h"

namespace segue::storage {

namespace {

/// A little less than a WalReader fetches until its read size reaches 4 MiB.
constexpr std::uint64_t kMaxWalScanBytes = 7u << 19;

}  // namespace

Status WalScan::run(FileSystem& files, const WalOptions& options, std::size_t max_bytes) {
  // Use a new reader each time, because a reader caches bytes that may since have been written.
  const auto open = [&](const std::string& name) {
    return WalReader::open(files, options.directory + "/" + name, file.number, options.node_hash);
  };
  // The file may be renamed at any moment, so try its names in the order in which it has them.
  auto opened = open(wal_file_name(file.number));
  if (!opened && files.exists(options.directory + "/" + held_wal_name(file.number))) {
    opened = open(held_wal_name(file.number));
  }
  SEGUE_RETURN_IF_ERROR(opened.status());
  WalReader& reader = **opened;
  const auto unreadable = [&] {
    return Status(Code::kCorruption,
                  fmt::format("{}: offset {}: the log cannot be read; check the disk",
                              reader.path(), offset));
  };
  if (offset >= file.used_bytes) return unreadable();
  const std::uint64_t end = std::min(file.used_bytes, offset + kMaxWalScanBytes);
  for (std::size_t bytes = 0; offset < end && bytes <= max_bytes;) {
    SEGUE_ASSIGN_OR_RETURN(group, reader.group_at(offset));
    if (!group.has_value()) return unreadable();
    for (const WalGroupView::Record& record : group->records) {
      const auto last = after.find(ShardId(record.header.shard));
      if (last == after.end() || record.header.index <= last->second.value) continue;
      last->second = last->second.next();
      if (record.header.index != last->second.value) {
        incomplete = last->first;
        return Status(Code::kCorruption,
                      fmt::format("{}: the file with record {} of shard {} has been deleted",
                                  options.directory, last->second.value, last->first.value));
      }
      records.push_back(record.copy());
      bytes += record.payload.size() + sizeof(ReplayedRecord);
    }
    offset = group->next_offset;
  }
  return {};
}

}  // namespace segue::storage
