#include "storage/repair/salvage_writer.h"

#include <algorithm>
#include <memory>
#include <span>
#include <string_view>
#include <utility>
#include <vector>

#include "storage/io/bad_blocks.h"
#include "storage/segment/segment_scanner.h"

namespace segue::storage {

namespace {

/// Writes a segment sequentially to a temporary file, which finish() renames.
class RemainderWriter {
 public:
  RemainderWriter(FileSystem& files, QueueId queue, std::string directory, SalvagedSegment& segment)
      : files_(files), queue_(queue), directory_(std::move(directory)), segment_(segment) {}

  Status begin(Sequence replaced_last, bool timed) {
    SEGUE_ASSIGN_OR_RETURN(file, files_.open(path(".data.new"), OpenMode::kReadWrite));
    data_ = std::move(file);
    SEGUE_RETURN_IF_ERROR(data_->truncate(0));
    char bytes[SegmentHeader::kSize];
    SegmentHeader{queue_, segment_.metadata.first, segment_.metadata.first, replaced_last, timed}
        .encode(bytes);
    return write({bytes, sizeof bytes});
  }
  Status write(std::string_view bytes) {
    SEGUE_RETURN_IF_ERROR(write_bytes(*data_, written_, bytes));
    written_ += bytes.size();
    return {};
  }
  Status finish() {
    char bytes[SegmentFooter::kSize];
    std::uint64_t body_bytes = 0;
    for (const IndexEntry& entry : segment_.entries) body_bytes += entry.body_bytes;
    SegmentFooter{queue_,     segment_.metadata.messages, written_,
                  body_bytes, segment_.metadata.first,    segment_.metadata.last}
        .encode(bytes);
    SEGUE_RETURN_IF_ERROR(write({bytes, sizeof bytes}));
    SEGUE_RETURN_IF_ERROR(data_->sync());
    // Write the .index file before the .data file gets its final name.
    SEGUE_RETURN_IF_ERROR(write_salvaged(files_, queue_, directory_, segment_));
    SEGUE_RETURN_IF_ERROR(files_.rename(path(".data.new"), path(".data")));
    return files_.sync_directory(directory_);
  }

 private:
  std::string path(std::string_view extension) const {
    return directory_ + "/" + segment_file_name(segment_.metadata.name(), extension);
  }

  FileSystem& files_;
  const QueueId queue_;
  const std::string directory_;
  SalvagedSegment& segment_;
  std::unique_ptr<File> data_;
  std::uint64_t written_ = 0;
};

/// Returns the raw record of the message at position `ordinal` in `source`. If the record's header
/// is corrupt, its length is unknown, so the result extends to the next record.
Result<std::string_view> record_at(SegmentScanner& scanner, QueueId queue,
                                   const SalvagedSegment& source, std::size_t ordinal,
                                   std::uint64_t records_end) {
  const std::uint64_t offset = source.entries[ordinal].data_offset;
  SEGUE_ASSIGN_OR_RETURN(head, scanner.bytes(offset, MessageRecord::kTimedSize));
  const auto record = MessageRecord::decode(head, queue);
  const std::uint64_t end = record ? offset + record->record_bytes()
                            : ordinal + 1 < source.entries.size()
                                ? source.entries[ordinal + 1].data_offset
                                : records_end;
  return scanner.bytes(offset, static_cast<std::size_t>(std::min(end, records_end) - offset));
}

}  // namespace

Result<SalvagedSegment> write_remainder(FileSystem& files, QueueId queue,
                                        const std::string& directory, const SalvagedSegment& source,
                                        const Remainder& wanted) {
  SEGUE_ASSIGN_OR_RETURN(data, files.open(source.data_path(directory), OpenMode::kRead));
  const std::uint64_t records_end =
      source.metadata.data_bytes - (source.metadata.sealed ? SegmentFooter::kSize : 0);
  SegmentScanner scanner(*data, source.file_bytes);
  SalvagedSegment segment;
  segment.metadata.first = wanted.to.first;
  segment.metadata.generation = wanted.to.generation;
  segment.metadata.sealed = segment.has_footer = segment.write_index = true;
  RemainderWriter writer(files, queue, directory, segment);
  SEGUE_RETURN_IF_ERROR(writer.begin(wanted.last, any_timed(source.entries)));
  std::uint64_t at = SegmentHeader::kSize;
  for (std::size_t i = 0; i < source.entries.size(); ++i) {
    const Sequence sequence = source.sequence(i);
    if (sequence < wanted.first || sequence > wanted.last || !source.entries[i].valid()) continue;
    SEGUE_ASSIGN_OR_RETURN(bytes, record_at(scanner, queue, source, i, records_end));
    IndexEntry entry = source.entries[i];
    entry.sequence_offset =
        static_cast<std::uint32_t>(sequence.value - segment.metadata.first.value);
    entry.data_offset = static_cast<std::uint32_t>(at);
    SEGUE_RETURN_IF_ERROR(writer.write(bytes));
    at += bytes.size();
    segment.entries.push_back(entry);
    segment.metadata.last = sequence;
  }
  segment.metadata.messages = segment.metadata.valid =
      static_cast<std::uint32_t>(segment.entries.size());
  segment.metadata.data_bytes = at + SegmentFooter::kSize;
  segment.file_bytes = segment.metadata.data_bytes;
  SEGUE_RETURN_IF_ERROR(writer.finish());
  segment.write_index = false;
  return segment;
}

Status write_salvaged(FileSystem& files, QueueId queue, const std::string& directory,
                      const SalvagedSegment& segment) {
  const SegmentName name = segment.metadata.name();
  if (segment.write_index) {
    SEGUE_ASSIGN_OR_RETURN(index, files.open(directory + "/" + segment_file_name(name, ".index"),
                                             OpenMode::kReadWrite));
    SEGUE_RETURN_IF_ERROR(write_index(*index, queue, name.first, segment.entries));
    SEGUE_RETURN_IF_ERROR(index->truncate(
        IndexEntry::file_offset(segment.metadata.messages, any_timed(segment.entries))));
    SEGUE_RETURN_IF_ERROR(index->sync());
  }
  if (segment.metadata.sealed && !segment.has_footer) {
    SEGUE_ASSIGN_OR_RETURN(
        data, files.open(directory + "/" + segment_file_name(name, ".data"), OpenMode::kReadWrite));
    std::uint64_t body_bytes = 0;
    for (const IndexEntry& entry : segment.entries) body_bytes += entry.body_bytes;
    const std::uint64_t records_end = segment.metadata.data_bytes - SegmentFooter::kSize;
    char bytes[SegmentFooter::kSize];
    SegmentFooter{queue,      segment.metadata.messages, records_end,
                  body_bytes, segment.metadata.first,    segment.metadata.last}
        .encode(bytes);
    SEGUE_RETURN_IF_ERROR(write_whole_blocks(*data, records_end, {bytes, sizeof bytes}));
    SEGUE_RETURN_IF_ERROR(data->truncate(segment.metadata.data_bytes));
    SEGUE_RETURN_IF_ERROR(data->sync());
  }
  return files.sync_directory(directory);
}

}  // namespace segue::storage
