#include "storage/check/segment_salvage.h"

#include <algorithm>
#include <memory>
#include <set>
#include <span>
#include <string_view>
#include <utility>

#include "storage/io/file_system.h"
#include "storage/segment/segment_scanner.h"

namespace segue::storage {

namespace {

/// Returns the end offset of the last record. If that record's header is corrupt, returns `size`.
Result<std::uint64_t> end_of_last(File& data, QueueId queue, const IndexEntry& last,
                                  std::uint64_t size) {
  SEGUE_ASSIGN_OR_RETURN(bytes, read_bytes(data, last.data_offset, MessageRecord::kTimedSize));
  const auto record = MessageRecord::decode(bytes, queue);
  return record ? std::min(size, last.data_offset + record->record_bytes()) : size;
}

Status read_header(File& data, QueueId queue, SalvagedSegment& segment) {
  SEGUE_ASSIGN_OR_RETURN(bytes, read_bytes(data, 0, SegmentHeader::kSize));
  const auto header = SegmentHeader::decode(bytes);
  if (header.is_ok() && header->queue == queue && header->first == segment.metadata.first) {
    segment.replaced_first = header->replaced_first;
    segment.replaced_last = header->replaced_last;
  }
  return {};
}

/// Returns the footer if it is intact and matches the file.
Result<std::optional<SegmentFooter>> read_footer(File& data, QueueId queue, Sequence first,
                                                 std::uint64_t size) {
  std::optional<SegmentFooter> none;
  if (size < SegmentHeader::kSize + SegmentFooter::kSize) return none;
  SEGUE_ASSIGN_OR_RETURN(bytes,
                         read_bytes(data, size - SegmentFooter::kSize, SegmentFooter::kSize));
  const auto footer = SegmentFooter::decode(bytes);
  const bool fits = footer.is_ok() && footer->queue == queue && footer->first == first &&
                    footer->records_end == size - SegmentFooter::kSize;
  return fits ? std::optional<SegmentFooter>(*footer) : none;
}

Status read_entries(FileSystem& files, File& data, QueueId queue, const std::string& index_path,
                    std::optional<std::uint32_t> messages, std::uint64_t records_end,
                    SalvagedSegment& segment) {
  std::unique_ptr<File> index;
  if (files.exists(index_path)) {
    SEGUE_ASSIGN_OR_RETURN(opened, files.open(index_path, OpenMode::kRead));
    index = std::move(opened);
  }
  if (index != nullptr && messages) {
    Status scanned =
        scan_index(*index, queue, segment.metadata.first, *messages, records_end,
                   [&](std::span<const IndexEntry> entries) {
                     segment.entries.insert(segment.entries.end(), entries.begin(), entries.end());
                   });
    if (scanned.is_ok()) return {};
    if (scanned.code() != Code::kCorruption) return scanned;
    segment.entries.clear();
  }
  SEGUE_ASSIGN_OR_RETURN(
      rebuilt, rebuild_index(data, index.get(), queue, segment.metadata.first, records_end));
  segment.entries = std::move(rebuilt.entries);
  segment.uncertain = static_cast<std::uint32_t>(rebuilt.uncertain.size());
  segment.damaged = rebuilt.damaged_records;
  segment.write_index = true;
  return {};
}

}  // namespace

std::uint32_t SalvagedSegment::valid() const {
  return static_cast<std::uint32_t>(std::count_if(
      entries.begin(), entries.end(), [](const IndexEntry& entry) { return entry.valid(); }));
}

void SalvagedSegment::merge_settlements(const SalvagedSegment& other) {
  std::size_t at = 0;
  for (std::size_t i = 0; i < other.entries.size(); ++i) {
    if (other.entries[i].valid()) continue;
    const Sequence settled = other.sequence(i);
    while (at < entries.size() && sequence(at) < settled) ++at;
    if (at == entries.size()) break;
    if (sequence(at) != settled || !entries[at].valid()) continue;
    entries[at].flags = 0;
    write_index = true;
  }
  metadata.valid = valid();
}

std::uint32_t SalvagedSegment::truncate_from(Sequence from) {
  std::size_t kept = entries.size();
  while (kept > 0 && sequence(kept - 1) >= from) --kept;
  const auto cut = static_cast<std::uint32_t>(entries.size() - kept);
  if (cut == 0) return 0;
  metadata.data_bytes = entries[kept].data_offset;
  entries.resize(kept);
  write_index = true;
  if (kept > 0) metadata.last = sequence(kept - 1);
  metadata.messages = static_cast<std::uint32_t>(kept);
  metadata.valid = valid();
  return cut;
}

Result<std::optional<SalvagedSegment>> salvage_segment(FileSystem& files, QueueId queue,
                                                       const std::string& directory,
                                                       SegmentName name, bool complete) {
  std::optional<SalvagedSegment> none;
  const std::string path = directory + "/" + segment_file_name(name, ".data");
  SEGUE_ASSIGN_OR_RETURN(data, files.open(path, OpenMode::kRead));
  SEGUE_ASSIGN_OR_RETURN(size, data->size());
  SalvagedSegment segment;
  segment.metadata.first = name.first;
  segment.metadata.generation = name.generation;
  segment.file_bytes = size;
  SEGUE_RETURN_IF_ERROR(read_header(*data, queue, segment));
  SEGUE_ASSIGN_OR_RETURN(footer, read_footer(*data, queue, name.first, size));
  segment.has_footer = footer.has_value();
  const bool assume_sealed = complete && size >= SegmentHeader::kSize + SegmentFooter::kSize;
  std::uint64_t records_end = assume_sealed ? size - SegmentFooter::kSize : size;
  std::optional<std::uint32_t> messages;
  if (segment.has_footer) {
    records_end = footer->records_end;
    messages = footer->messages;
  }
  const std::string index = directory + "/" + segment_file_name(name, ".index");
  SEGUE_RETURN_IF_ERROR(read_entries(files, *data, queue, index, messages, records_end, segment));
  if (segment.entries.empty()) return none;
  segment.metadata.sealed = segment.has_footer || assume_sealed;
  if (!segment.metadata.sealed) {
    SEGUE_ASSIGN_OR_RETURN(end, end_of_last(*data, queue, segment.entries.back(), size));
    records_end = end;
    // Bytes after the last record are padding or a torn write, not a lost message.
    if (records_end < size && segment.damaged > 0) --segment.damaged;
  }
  segment.metadata.data_bytes = records_end + (segment.metadata.sealed ? SegmentFooter::kSize : 0);
  segment.metadata.last = segment.sequence(segment.entries.size() - 1);
  segment.metadata.messages = static_cast<std::uint32_t>(segment.entries.size());
  segment.metadata.valid = segment.valid();
  return std::optional<SalvagedSegment>(std::move(segment));
}

Result<std::vector<bool>> find_intact(FileSystem& files, QueueId queue,
                                      const std::string& directory,
                                      const SalvagedSegment& segment) {
  SEGUE_ASSIGN_OR_RETURN(data, files.open(segment.data_path(directory), OpenMode::kRead));
  SegmentScanner scanner(*data, segment.file_bytes);
  std::vector<bool> intact;
  intact.reserve(segment.entries.size());
  for (std::size_t i = 0; i < segment.entries.size(); ++i) {
    const std::uint64_t offset = segment.entries[i].data_offset;
    SEGUE_ASSIGN_OR_RETURN(head, scanner.bytes(offset, MessageRecord::kTimedSize));
    const auto record = MessageRecord::decode(head, queue);
    bool good = record && record->sequence == segment.sequence(i) &&
                offset + record->record_bytes() <= segment.file_bytes;
    if (good) {
      SEGUE_ASSIGN_OR_RETURN(
          bytes, scanner.bytes(offset, static_cast<std::size_t>(record->record_bytes())));
      good = MessageRecord::checksum_payload(record->payload(bytes), queue) ==
             record->payload_checksum;
    }
    intact.push_back(good);
  }
  return intact;
}

Result<std::uint64_t> count_unlogged(FileSystem& files, QueueId id, const std::string& directory,
                                     Sequence above, const LogContent::Queue* in_log) {
  SEGUE_ASSIGN_OR_RETURN(names, list_if_exists(files, directory));
  const auto logged = [&](Sequence sequence) {
    return in_log != nullptr &&
           (in_log->enqueued.contains(sequence.value) || in_log->settled.contains(sequence.value));
  };
  std::set<Sequence> unlogged;
  for (const std::string& file : names) {
    const auto name = segment_of_file_name(file, ".data");
    if (!name) continue;
    SEGUE_ASSIGN_OR_RETURN(segment,
                           salvage_segment(files, id, directory, *name, name->generation > 0));
    if (!segment.has_value() || segment->metadata.last <= above) continue;
    std::optional<std::vector<bool>> intact;
    for (std::size_t i = 0; i < segment->entries.size(); ++i) {
      const Sequence sequence = segment->sequence(i);
      if (sequence <= above || !segment->entries[i].valid() || logged(sequence)) continue;
      if (!intact) {
        SEGUE_ASSIGN_OR_RETURN(found, find_intact(files, id, directory, *segment));
        intact = std::move(found);
      }
      if ((*intact)[i]) unlogged.insert(sequence);
    }
  }
  return unlogged.size();
}

}  // namespace segue::storage
