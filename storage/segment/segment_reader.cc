#include "storage/segment/segment_reader.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstring>
#include <memory>
#include <span>

#include "common/base/check.h"
#include "segue/v1/types.pb.h"
#include "storage/segment/segment_index.h"

namespace segue::storage {

namespace {

// The size of one direct I/O read: 1 MiB for message bodies, plus 128 KiB for their record headers.
// Without that margin, loading 2 MiB of 1 KiB messages would need a third read.
constexpr std::uint64_t kDirectReadBytes = (1u << 20) + (1u << 17);
// Buffered reads are smaller, so that the data stays in the CPU cache while it is verified and
// copied.
constexpr std::uint64_t kCachedReadBytes = 256u << 10;
constexpr std::size_t kMaxKeptChunkBytes = 4u << 20;
// Reading up to this many unneeded bytes between two records is faster than issuing another read.
constexpr std::uint64_t kGapBytes = 64u << 10;

std::size_t round_up_to_blocks(std::uint64_t bytes) {
  return static_cast<std::size_t>(SegmentFiles::block_of(bytes + SegmentFiles::kBlock - 1));
}

}  // namespace

Result<ReadMessages> SegmentReader::read(QueueFiles& queue, const std::string& name,
                                         const SegmentLoad& load) {
  SEGUE_ASSIGN_OR_RETURN(opened, files_.open(queue, load.segment));
  OpenSegment& files = *opened;
  ReadMessages read;
  SEGUE_ASSIGN_OR_RETURN(wanted, look_up(queue, files, load, read.index_rebuilt));
  const SegmentPrefetcher::Segment segment{queue.id, load.segment};
  const std::uint64_t chunk_bytes = files.direct ? kDirectReadBytes : kCachedReadBytes;
  const bool ahead = files.direct && context_.reads_ahead;
  const bool sequential =
      load.wants_more && last_segment_ == segment && last_end_ == wanted.front().offset;
  // The next load is probably as large as this one, and would not use more.
  const std::uint64_t prefetch_bytes =
      std::min(chunk_bytes, wanted.back().end - wanted.front().offset);
  std::vector<QuarantineRecord> damaged;
  std::span<const RecordLocation> rest(wanted);
  std::span<const RecordLocation> chunk = next_chunk(segment, rest, chunk_bytes);
  while (!chunk.empty()) {
    SEGUE_RETURN_IF_ERROR(read_chunk(segment, *files.data, chunk));
    rest = rest.subspan(chunk.size());
    const std::span<const RecordLocation> next = next_chunk(segment, rest, chunk_bytes);
    if (ahead && !next.empty()) {
      begin_prefetch(segment, files, next.front().offset, next.back().end);
    } else if (ahead && sequential && chunk.back().end < load.records_end) {
      begin_prefetch(segment, files, chunk.back().end,
                     std::min(chunk.back().end + prefetch_bytes, load.records_end));
    }
    SEGUE_RETURN_IF_ERROR(decode_chunk(queue, *files.data, chunk, read, damaged));
    chunk = next;
  }
  last_segment_ = segment;
  last_end_ = wanted.back().end;
  if (!damaged.empty()) {
    for (QuarantineRecord& record : damaged) record.queue_name = name;
    read.not_quarantined = quarantine_.set_aside(damaged);
  }
  return read;
}

Result<std::vector<IndexEntry>> SegmentReader::entries(QueueFiles& queue, OpenSegment& files,
                                                       const Extent& extent, std::uint32_t first,
                                                       std::uint32_t count, bool& index_rebuilt) {
  auto read = read_index(*files.index, extent.segment.first, first, count);
  if (read.is_ok() || read.status().code() != Code::kCorruption) return read;
  context_.log.warn(
      "index_damaged",
      {{"queue", queue.name_in_directory()}, {"queue_id", queue.id}, {"reason", read.status()}});
  SEGUE_ASSIGN_OR_RETURN(rebuilt, rebuild_index(*files.data, files.index.get(), queue.id,
                                                extent.segment.first, extent.records_end));
  if (rebuilt.entries.size() != extent.messages) return read;
  SEGUE_RETURN_IF_ERROR(write_index(*files.index, queue.id, extent.segment.first, rebuilt.entries));
  files.index_unsynced = true;
  index_rebuilt = true;
  const auto begin = rebuilt.entries.begin() + first;
  return std::vector<IndexEntry>(begin, begin + count);
}

Result<std::vector<SegmentReader::RecordLocation>> SegmentReader::look_up(QueueFiles& queue,
                                                                          OpenSegment& files,
                                                                          const SegmentLoad& load,
                                                                          bool& index_rebuilt) {
  const std::uint32_t first = load.ranges.front().first;
  const std::uint32_t last = load.ranges.back().second;
  // Read one extra entry, if there is one: its offset marks the end of the previous record.
  const std::uint32_t count = std::min(last + 1, load.messages) - first;
  SEGUE_ASSIGN_OR_RETURN(
      index, entries(queue, files, {load.segment, load.messages, load.records_end}, first, count,
                     index_rebuilt));
  std::vector<RecordLocation> wanted;
  for (const auto& [begin, end] : load.ranges) {
    for (std::uint32_t ordinal = begin; ordinal < end; ++ordinal) {
      const IndexEntry& entry = index[ordinal - first];
      RecordLocation message;
      message.sequence = load.segment.first.next(entry.sequence_offset);
      message.offset = entry.data_offset;
      message.end =
          ordinal + 1 - first < count ? index[ordinal + 1 - first].data_offset : load.records_end;
      message.body_bytes = entry.body_bytes;
      if (message.end < message.offset || message.end > load.records_end) {
        return Status(Code::kCorruption,
                      fmt::format("{}: entry {} points past the end of the data file",
                                  files.index->path(), ordinal));
      }
      wanted.push_back(message);
    }
  }
  return wanted;
}

std::optional<SegmentReader::DecodedMessage> SegmentReader::check(QueueId queue,
                                                                  const RecordLocation& wanted,
                                                                  std::string_view bytes) const {
  const auto record = MessageRecord::decode(bytes, queue);
  if (!record || record->sequence != wanted.sequence || record->body_bytes != wanted.body_bytes ||
      record->record_bytes() > bytes.size()) {
    return {};
  }
  const std::string_view payload = record->payload(bytes);
  if (MessageRecord::checksum_payload(payload, queue) != record->payload_checksum) return {};
  return DecodedMessage{wanted.sequence, payload.substr(0, record->header_bytes),
                        payload.substr(record->header_bytes), record->arrived_ms};
}

std::span<const SegmentReader::RecordLocation> SegmentReader::next_chunk(
    const SegmentPrefetcher::Segment& segment, std::span<const RecordLocation> wanted,
    std::uint64_t max_bytes) const {
  if (wanted.empty()) return {};
  const std::uint64_t ahead = prefetcher_.end_of(segment, wanted.front().offset);
  const std::uint64_t limit = ahead > 0 ? ahead : wanted.front().offset + max_bytes;
  std::size_t count = 1;
  while (count < wanted.size() && wanted[count].end <= limit &&
         wanted[count].offset - wanted[count - 1].end <= kGapBytes) {
    ++count;
  }
  return wanted.first(count);
}

void SegmentReader::begin_prefetch(const SegmentPrefetcher::Segment& segment,
                                   const OpenSegment& files, std::uint64_t from,
                                   std::uint64_t end) {
  const std::uint64_t begin = SegmentFiles::block_of(from);
  prefetcher_.begin(segment, files.data, begin, round_up_to_blocks(end - begin));
}

Status SegmentReader::read_chunk(const SegmentPrefetcher::Segment& segment, File& data,
                                 std::span<const RecordLocation> wanted) {
  if (prefetcher_.end_of(segment, wanted.front().offset) >= wanted.back().end) {
    if (const auto begin = prefetcher_.take(chunk_.bytes)) {
      chunk_.begin = *begin;
      chunk_.ahead = true;
      return {};
    }
  }
  return read_now(data, wanted);
}

Status SegmentReader::read_now(File& data, std::span<const RecordLocation> wanted) {
  chunk_.begin = SegmentFiles::block_of(wanted.front().offset);
  chunk_.ahead = false;
  chunk_.bytes.clear();
  chunk_.bytes.resize(round_up_to_blocks(wanted.back().end - chunk_.begin));
  SEGUE_ASSIGN_OR_RETURN(read, data.read(chunk_.begin, chunk_.bytes.data(), chunk_.bytes.size()));
  chunk_.bytes.resize(read);
  return {};
}

Status SegmentReader::decode_chunk(QueueFiles& queue, File& data,
                                   std::span<const RecordLocation> wanted, ReadMessages& to,
                                   std::vector<QuarantineRecord>& damaged) {
  std::vector<DecodedMessage> found;
  found.reserve(wanted.size());
  std::vector<const RecordLocation*> bad;
  const auto verify = [&] {
    found.clear();
    bad.clear();
    for (const RecordLocation& message : wanted) {
      if (const auto record = check(queue.id, message, chunk_.record_of(message))) {
        found.push_back(*record);
      } else {
        bad.push_back(&message);
      }
    }
  };
  verify();
  if (!bad.empty() && chunk_.ahead) {  // the prefetched data may be stale, so read it again
    SEGUE_RETURN_IF_ERROR(read_now(data, wanted));
    verify();
  }
  for (const RecordLocation* message : bad) {
    to.corrupt.push_back(message->sequence);
    damaged.push_back({queue.shard,
                       queue.id,
                       {},
                       message->sequence,
                       quarantine_.relative_path(data.path()),
                       message->offset,
                       std::string(chunk_.record_of(*message))});
  }
  if (!found.empty()) add_batch(found, to);
  chunk_.bytes.shrink(kMaxKeptChunkBytes);
  return {};
}

std::string_view SegmentReader::Chunk::record_of(const RecordLocation& message) const {
  const auto at = static_cast<std::size_t>(message.offset - begin);
  if (at >= bytes.size()) return {};
  return bytes.view().substr(at, static_cast<std::size_t>(message.end - message.offset));
}

void SegmentReader::add_batch(const std::vector<DecodedMessage>& found, ReadMessages& to) {
  std::size_t body_bytes = 0;
  for (const DecodedMessage& message : found) body_bytes += message.body.size();
  // Copy the bodies into one contiguous buffer, so that they can be sent as one frame.
  std::shared_ptr<char[]> bodies = bodies_.take(body_bytes);
  v1::RawMessageBatch raw;
  raw.mutable_sizes()->Reserve(static_cast<int>(found.size()));
  raw.mutable_header_index()->Reserve(static_cast<int>(found.size()));
  std::size_t at = 0;
  std::string_view header;
  for (const DecodedMessage& message : found) {
    if (raw.headers().empty() || message.header != header) {
      header = message.header;
      raw.add_headers(header.data(), header.size());
    }
    raw.add_header_index(static_cast<std::uint32_t>(raw.headers_size() - 1));
    raw.add_sizes(static_cast<std::uint32_t>(message.body.size()));
    if (!message.body.empty())
      std::memcpy(bodies.get() + at, message.body.data(), message.body.size());
    at += message.body.size();
  }
  if (raw.headers_size() == 1) raw.clear_header_index();
  const char* const data = bodies.get();
  const SharedBytes buffer(std::move(bodies), data, SegmentBodyPool::capacity_for(body_bytes));
  auto batch =
      MessageBatch::parse(SharedBytes::from(raw.SerializeAsString()), buffer.slice(0, body_bytes));
  SEGUE_CHECK(batch.is_ok());
  for (std::uint32_t i = 0; i < found.size(); ++i) {
    if (i > 0 && found[i].sequence == to.runs.back().last().next() &&
        found[i].arrived_ms == to.runs.back().arrived_ms) {
      ++to.runs.back().count;
    } else {
      to.runs.push_back({found[i].sequence, *batch, i, 1, found[i].arrived_ms});
    }
  }
}

}  // namespace segue::storage
