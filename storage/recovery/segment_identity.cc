#include "storage/recovery/segment_identity.h"

#include <fmt/format.h>

#include <string>
#include <utility>

#include "storage/segment/segment_format.h"

namespace segue::storage {

namespace {

Status misplaced_segment_error(const std::string& path, std::uint64_t offset,
                               const std::string& identity, const QueueFiles& queue) {
  return Status(
             Code::kCorruption,
             fmt::format("{}: is {} (see offset {}), but was found under this name in the "
                         "directory of queue {}. "
                         "Files were moved or swapped; move them back. Run segue check for details",
                         path, identity, offset, queue.id.value))
      .at_offset(offset);
}

/// Checks that the first record, if it is readable, lies within the segment's sequence range.
Status check_first_record(const QueueFiles& queue, const CheckpointSegment& named, File& data) {
  constexpr std::uint64_t kOffset = SegmentHeader::kSize;
  const auto bytes = read_bytes(data, kOffset, MessageRecord::kTimedSize);
  if (!bytes.is_ok()) return {};
  const auto record = MessageRecord::decode(*bytes, queue.id);
  if (!record || (record->sequence >= named.first && record->sequence <= named.last)) return {};
  return misplaced_segment_error(data.path(), kOffset, "another segment of the same queue", queue);
}

}  // namespace

Status check_segment_identity(const QueueFiles& queue, const CheckpointSegment& named, File& data) {
  const auto bytes = read_bytes(data, 0, SegmentHeader::kSize);
  if (!bytes.is_ok()) return {};
  const auto header = SegmentHeader::decode(*bytes);
  if (!header.is_ok()) return {};
  if (header->queue != queue.id) {
    return misplaced_segment_error(
        data.path(), 16, fmt::format("a segment of queue {}", header->queue.value), queue);
  }
  // The file header and the checkpoint normally give the same first sequence number. A mismatch can
  // mean that this is the wrong file, or that a repair extended the segment. The first record tells
  // the two cases apart.
  if (header->first == named.first) return {};
  return check_first_record(queue, named, data);
}

}  // namespace segue::storage
