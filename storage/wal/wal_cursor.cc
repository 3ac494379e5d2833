#include "storage/wal/wal_cursor.h"

#include <fmt/core.h>

#include <algorithm>

#include "storage/wal/wal_reader.h"

namespace segue::storage {

namespace {

/// A little less than a WalReader fetches until its read size reaches 4 MiB.
constexpr std::uint64_t kMaxWalScanBytes = 7u << 19;

}  // namespace

Result<std::vector<ReplayedRecord>> WalCursor::read(const WalFileUse& file, LogIndex after,
                                                    std::size_t max_bytes) {
  if (std::exchange(number_, file.number) != file.number) offset_ = kWalBlock;
  // Use a new reader each time, because a reader caches bytes that may since have been written.
  const std::string path = directory_ + "/" + wal_file_name(number_);
  SEGUE_ASSIGN_OR_RETURN(reader, WalReader::open(files_, path, number_, node_hash_));
  const auto lost = [&] {
    return Status(Code::kCorruption,
                  fmt::format("{}: offset {}: record {} of shard {} cannot be read; check the disk",
                              path, offset_, after.next().value, shard_.value));
  };
  if (offset_ >= file.used_bytes) return lost();
  const std::uint64_t end = std::min(file.used_bytes, offset_ + kMaxWalScanBytes);
  std::vector<ReplayedRecord> records;
  for (std::size_t bytes = 0; offset_ < end && bytes <= max_bytes;) {
    SEGUE_ASSIGN_OR_RETURN(group, reader->group_at(offset_));
    if (!group.has_value()) return lost();
    for (const WalGroupView::Record& record : group->records) {
      if (record.header.shard != shard_.value || record.header.index <= after.value) continue;
      if (record.header.index != after.next().value) return lost();
      after = after.next();
      records.push_back(record.copy());
      bytes += record.payload.size() + sizeof(ReplayedRecord);
    }
    offset_ = group->next_offset;
  }
  return records;
}

}  // namespace segue::storage
