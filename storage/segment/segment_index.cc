#include "storage/segment/segment_index.h"

#include <fmt/format.h>

#include <algorithm>
#include <bit>
#include <iterator>
#include <limits>
#include <map>
#include <optional>
#include <string>

#include "common/base/bytes.h"
#include "storage/io/bad_blocks.h"
#include "storage/io/file_system.h"
#include "storage/segment/segment_scanner.h"

namespace segue::storage {

namespace {

constexpr std::uint32_t kEntriesPerFlagWrite = 1u << 16;
/// The batch size of scan_index(), small enough to stay in the CPU cache.
constexpr std::uint32_t kEntriesScanned = 1u << 12;
/// Maximum number of flipped bits that a repair tolerates in an index entry. With more damage, the
/// entry no longer shows reliably whether its message was settled.
constexpr int kMaxFlippedBits = 8;

Status damaged(const File& index, std::uint64_t offset, const char* problem) {
  return Status(Code::kCorruption,
                fmt::format("{}: {} at offset {}", index.path(), problem, offset))
      .at_offset(offset)
      .in_file(index.path());
}

/// Returns the earliest offset at which the record can end in the data file. The exact offset is
/// unknown, because the index does not store the message header's length.
std::uint64_t end_of(const IndexEntry& entry) {
  return std::uint64_t{entry.data_offset} + MessageRecord::kSize + entry.body_bytes;
}

/// Decodes `count` entries from `bytes`. `first` is the first entry's position in the index, for
/// error messages.
Status decode_entries(const File& index, Sequence segment, bool timed, std::uint32_t first,
                      std::uint32_t count, std::string_view bytes,
                      std::vector<IndexEntry>& entries) {
  const std::size_t size = IndexEntry::size(timed);
  const std::size_t available = std::min<std::size_t>(count, bytes.size() / size);
  entries.resize(available);
  for (std::uint32_t i = 0; i < available; ++i) {
    const auto entry = IndexEntry::decode(bytes.data() + i * size, segment, timed);
    if (!entry) {
      return damaged(index, IndexEntry::file_offset(first + i, timed),
                     "an entry fails its checksum");
    }
    entries[i] = *entry;
  }
  if (available == count) return {};
  return damaged(index,
                 IndexEntry::file_offset(first + static_cast<std::uint32_t>(available), timed),
                 "an entry is missing");
}

}  // namespace

Result<bool> index_is_timed(File& index) {
  SEGUE_ASSIGN_OR_RETURN(bytes, read_bytes(index, 0, IndexHeader::kSize));
  const auto header = IndexHeader::decode(bytes);
  if (header.is_ok()) return header->timed;
  return Status(header.status().code(), index.path() + ": " + header.status().message())
      .in_file(index.path());
}

Result<std::vector<IndexEntry>> read_index(File& index, Sequence segment, std::uint32_t first,
                                           std::uint32_t count) {
  SEGUE_ASSIGN_OR_RETURN(timed, index_is_timed(index));
  SEGUE_ASSIGN_OR_RETURN(bytes, read_bytes(index, IndexEntry::file_offset(first, timed),
                                           count * IndexEntry::size(timed)));
  std::vector<IndexEntry> entries;
  SEGUE_RETURN_IF_ERROR(decode_entries(index, segment, timed, first, count, bytes, entries));
  return entries;
}

Status scan_index(File& index, QueueId queue, Sequence segment, std::uint32_t count,
                  std::uint64_t records_end,
                  const std::function<void(std::span<const IndexEntry>)>& visit) {
  SEGUE_ASSIGN_OR_RETURN(head, read_bytes(index, 0, IndexHeader::kSize));
  const auto header = IndexHeader::decode(head);
  if (!header.is_ok()) {
    return Status(header.status().code(), index.path() + ": " + header.status().message())
        .in_file(index.path());
  }
  const bool timed = header->timed;
  if (*header != IndexHeader{queue, segment, timed}) {
    return damaged(index, 16, "the header names another segment or queue");
  }
  std::uint64_t next_sequence = 0;
  std::uint64_t next_offset = SegmentHeader::kSize;
  std::string bytes(std::min(count, kEntriesScanned) * IndexEntry::size(timed), '\0');
  std::vector<IndexEntry> entries;
  for (std::uint32_t first = 0; first < count; first += kEntriesScanned) {
    const std::uint32_t batch_size = std::min(count - first, kEntriesScanned);
    SEGUE_ASSIGN_OR_RETURN(read, index.read(IndexEntry::file_offset(first, timed), bytes.data(),
                                            batch_size * IndexEntry::size(timed)));
    SEGUE_RETURN_IF_ERROR(decode_entries(index, segment, timed, first, batch_size,
                                         std::string_view(bytes.data(), read), entries));
    for (std::uint32_t i = 0; i < batch_size; ++i) {
      const IndexEntry& entry = entries[i];
      const std::uint64_t end = end_of(entry);
      if (entry.sequence_offset < next_sequence || entry.data_offset < next_offset ||
          end > records_end) {
        return damaged(index, IndexEntry::file_offset(first + i, timed),
                       "an entry is out of order");
      }
      next_sequence = std::uint64_t{entry.sequence_offset} + 1;
      next_offset = end;
    }
    visit(entries);
  }
  return {};
}

Status write_index_flags(File& index, Sequence segment, const IndexFlags& flags) {
  if (flags.first >= flags.end) return {};
  SEGUE_ASSIGN_OR_RETURN(is_timed, index_is_timed(index));
  const bool timed = is_timed;
  const std::size_t size = IndexEntry::size(timed);
  for (std::uint32_t first = flags.first; first < flags.end; first += kEntriesPerFlagWrite) {
    const std::uint32_t count = std::min(flags.end - first, kEntriesPerFlagWrite);
    SEGUE_ASSIGN_OR_RETURN(bytes,
                           read_bytes(index, IndexEntry::file_offset(first, timed), count * size));
    std::vector<IndexEntry> entries;
    SEGUE_RETURN_IF_ERROR(decode_entries(index, segment, timed, first, count, bytes, entries));
    std::uint32_t changed_first = count;
    std::uint32_t changed_end = 0;
    for (std::uint32_t i = 0; i < count; ++i) {
      const std::uint32_t bit = first + i - flags.first;
      const bool valid = (flags.valid[bit / 64] >> (bit % 64) & 1) != 0;
      if (valid == entries[i].valid()) continue;
      entries[i].flags ^= IndexEntry::kValid;
      entries[i].encode(bytes.data() + i * size, segment, timed);
      changed_first = std::min(changed_first, i);
      changed_end = i + 1;
    }
    if (changed_first >= changed_end) continue;
    const std::string_view changed(bytes.data() + changed_first * size,
                                   (changed_end - changed_first) * size);
    SEGUE_RETURN_IF_ERROR(
        write_bytes(index, IndexEntry::file_offset(first + changed_first, timed), changed));
  }
  return {};
}

namespace {

/// The salvageable contents of a damaged index.
class OldIndex {
 public:
  /// Reads the damaged index file. `index` may be null. `timed` specifies whether entries include
  /// an arrival time. It is only a fallback for when the index header is damaged.
  static Result<OldIndex> read(File* index, QueueId queue, Sequence segment, bool timed) {
    if (index == nullptr) return OldIndex(segment, {}, timed);
    SEGUE_ASSIGN_OR_RETURN(size, index->size());
    SEGUE_ASSIGN_OR_RETURN(bytes, read_bytes(*index, 0, static_cast<std::size_t>(size)));
    // Another queue's entries can pass their checksums, but their flags describe other messages.
    const auto header = IndexHeader::decode(std::string_view(bytes).substr(0, IndexHeader::kSize));
    if (header.is_ok() && header->queue != queue) bytes.clear();
    OldIndex old(segment, std::move(bytes), timed);
    for (std::uint32_t i = 0; old.slot(i) != nullptr; ++i) {
      if (const auto entry = IndexEntry::decode(old.slot(i), segment, old.timed_)) {
        old.good_.emplace(entry->sequence_offset, *entry);
      }
    }
    return old;
  }

  const std::map<std::uint32_t, IndexEntry>& good() const { return good_; }

  /// Returns a message's flags (settled or not) from the damaged index, or nullopt if they are
  /// unrecoverable.
  std::optional<std::uint32_t> flags_of(const IndexEntry& entry, std::uint32_t ordinal) const {
    if (const auto found = good_.find(entry.sequence_offset); found != good_.end()) {
      return found->second.flags;
    }
    if (slot(ordinal) == nullptr) return {};
    // The entry is damaged, so infer whether its message was settled. Encode both possibilities and
    // pick the one that differs from the stored bytes in fewer bits.
    //
    // A wrong guess is harmless for an entry torn by a crash, because WAL replay settles that
    // message again.
    const int settled = distance(entry, 0, ordinal);
    const int valid = distance(entry, IndexEntry::kValid, ordinal);
    if (std::min(settled, valid) > kMaxFlippedBits || settled == valid) return {};
    return settled < valid ? 0 : IndexEntry::kValid;
  }

 private:
  OldIndex(Sequence segment, std::string bytes, bool timed)
      : segment_(segment), bytes_(std::move(bytes)), timed_(timed) {
    if (bytes_.size() < IndexHeader::kSize) return;
    // Read the entry size without verifying the header's checksum. Only two sizes are legal, and a
    // single flipped bit cannot turn one into the other.
    const auto size = load_le<std::uint32_t>(bytes_.data() + 12);
    if (size == IndexEntry::kSize || size == IndexEntry::kTimedSize) {
      timed_ = size == IndexEntry::kTimedSize;
    }
  }

  const char* slot(std::uint32_t ordinal) const {
    const std::uint64_t place = IndexEntry::file_offset(ordinal, timed_);
    return place + IndexEntry::size(timed_) <= bytes_.size() ? bytes_.data() + place : nullptr;
  }
  int distance(IndexEntry entry, std::uint32_t flags, std::uint32_t ordinal) const {
    char expected[IndexEntry::kTimedSize];
    entry.flags = flags;
    entry.encode(expected, segment_, timed_);
    int bits = 0;
    for (std::size_t i = 0; i < IndexEntry::size(timed_); ++i) {
      bits += std::popcount(static_cast<unsigned char>(expected[i] ^ slot(ordinal)[i]));
    }
    return bits;
  }

  Sequence segment_;
  std::string bytes_;
  bool timed_;
  // The index entries that are still intact, keyed by IndexEntry::sequence_offset.
  std::map<std::uint32_t, IndexEntry> good_;
};

/// Returns the position of the next decodable record at or after `offset`, or the scanner's end.
Result<std::uint64_t> next_record(SegmentScanner& scanner, QueueId queue, std::uint64_t offset) {
  for (; offset < scanner.end(); ++offset) {
    SEGUE_ASSIGN_OR_RETURN(bytes, scanner.bytes(offset, MessageRecord::kTimedSize));
    if (MessageRecord::decode(bytes, queue)) return offset;
  }
  return scanner.end();
}

/// Keeps damaged messages in the rebuilt index, so that reading them reports the damage. Copies
/// their entries from `old` to `found`. Skips entries that would overlap an intact record.
void add_damaged(std::map<std::uint32_t, IndexEntry>& found, const OldIndex& old,
                 std::uint64_t records_end) {
  for (const auto& [sequence, entry] : old.good()) {
    const auto next = found.lower_bound(sequence);
    if (next != found.end() && next->first == sequence) continue;
    const std::uint64_t room_begin =
        next == found.begin() ? SegmentHeader::kSize : end_of(std::prev(next)->second);
    const std::uint64_t room_end = next == found.end() ? records_end : next->second.data_offset;
    if (entry.data_offset >= room_begin && end_of(entry) <= room_end)
      found.emplace(sequence, entry);
  }
}

/// Builds an index entry for each decodable record in the data file. The map key is the record's
/// sequence number relative to the start of the segment.
Result<std::map<std::uint32_t, IndexEntry>> find_records(File& data, QueueId queue,
                                                         Sequence segment,
                                                         std::uint64_t records_end,
                                                         std::uint32_t& damaged_records) {
  std::map<std::uint32_t, IndexEntry> found;
  SegmentScanner scanner(data, records_end);
  std::uint64_t min_sequence = segment.value;
  for (std::uint64_t offset = SegmentHeader::kSize; offset < records_end;) {
    SEGUE_ASSIGN_OR_RETURN(bytes, scanner.bytes(offset, MessageRecord::kTimedSize));
    const auto record = MessageRecord::decode(bytes, queue);
    const bool fits =
        record && record->sequence.value >= min_sequence &&
        record->sequence.value - segment.value <= std::numeric_limits<std::uint32_t>::max() &&
        offset + record->record_bytes() <= records_end;
    if (!fits) {
      ++damaged_records;
      SEGUE_ASSIGN_OR_RETURN(next, next_record(scanner, queue, offset + 1));
      offset = next;
      continue;
    }
    IndexEntry entry;
    entry.sequence_offset = static_cast<std::uint32_t>(record->sequence.value - segment.value);
    entry.data_offset = static_cast<std::uint32_t>(offset);
    entry.body_bytes = record->body_bytes;
    entry.arrived_ms = record->arrived_ms;
    entry.expiration_ms = record->expiration_ms;
    found.emplace(entry.sequence_offset, entry);
    offset += record->record_bytes();
    min_sequence = record->sequence.value + 1;
  }
  return found;
}

}  // namespace

Result<RebuiltIndex> rebuild_index(File& data, File* index, QueueId queue, Sequence segment,
                                   std::uint64_t records_end) {
  RebuiltIndex rebuilt;
  SEGUE_ASSIGN_OR_RETURN(found,
                         find_records(data, queue, segment, records_end, rebuilt.damaged_records));
  const bool timed = std::any_of(found.begin(), found.end(),
                                 [](const auto& record) { return record.second.timed(); });
  SEGUE_ASSIGN_OR_RETURN(old, OldIndex::read(index, queue, segment, timed));
  if (rebuilt.damaged_records > 0) add_damaged(found, old, records_end);
  rebuilt.entries.reserve(found.size());
  for (auto& [sequence, entry] : found) {
    const auto ordinal = static_cast<std::uint32_t>(rebuilt.entries.size());
    const auto flags = old.flags_of(entry, ordinal);
    if (!flags) rebuilt.uncertain.push_back(ordinal);
    entry.flags = flags.value_or(IndexEntry::kValid);
    rebuilt.entries.push_back(entry);
  }
  return rebuilt;
}

std::uint32_t RebuiltIndex::valid() const {
  return static_cast<std::uint32_t>(std::count_if(
      entries.begin(), entries.end(), [](const IndexEntry& entry) { return entry.valid(); }));
}

bool RebuiltIndex::decide(std::uint32_t valid_at_checkpoint) {
  const std::uint32_t max_valid = valid();
  if (uncertain.empty() || max_valid <= valid_at_checkpoint) return true;
  // If more messages are known to be unsettled than the checkpoint lists, its count proves nothing.
  if (max_valid - uncertain.size() != valid_at_checkpoint) return false;
  for (const std::uint32_t ordinal : uncertain) entries[ordinal].flags = 0;
  return true;
}

bool any_timed(const std::vector<IndexEntry>& entries) {
  return std::any_of(entries.begin(), entries.end(),
                     [](const IndexEntry& entry) { return entry.timed(); });
}

Status write_index(File& index, QueueId queue, Sequence segment,
                   const std::vector<IndexEntry>& entries) {
  const bool timed = any_timed(entries);
  std::string bytes(IndexEntry::file_offset(static_cast<std::uint32_t>(entries.size()), timed),
                    '\0');
  IndexHeader{queue, segment, timed}.encode(bytes.data());
  for (std::uint32_t i = 0; i < entries.size(); ++i) {
    entries[i].encode(bytes.data() + IndexEntry::file_offset(i, timed), segment, timed);
  }
  return write_whole_blocks(index, 0, bytes);
}

}  // namespace segue::storage
