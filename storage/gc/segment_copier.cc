#include "storage/gc/segment_copier.h"

#include <fmt/format.h>

#include <algorithm>
#include <bit>
#include <cstring>
#include <span>
#include <utility>

#include "common/base/check.h"
#include "storage/segment/segment_index.h"

namespace segue::storage {

namespace {

// Reading up to this many unneeded bytes between two records is faster than issuing another read.
constexpr std::uint64_t kCopyGap = 64u << 10;
constexpr std::uint32_t kMaxRecordsPerStep = 4096;
// The extension of a data file until the copy is complete.
constexpr const char* kUnfinished = ".data.new";

}  // namespace

SegmentCopier::SegmentCopier(SegmentContext& context, SegmentFiles& files, SegmentReader& reader,
                             CopyPlan plan)
    : context_(context), files_(files), reader_(reader), plan_(std::move(plan)) {
  SEGUE_CHECK(!plan_.sources.empty());
  timed_ = std::any_of(plan_.sources.begin(), plan_.sources.end(),
                       [](const CopySource& source) { return source.timed; });
}

std::string SegmentCopier::path(SegmentName name, const char* extension) const {
  return plan_.queue->directory + "/" + segment_file_name(name, extension);
}

std::uint32_t SegmentCopier::next_valid(const CopySource& source, std::uint32_t from) {
  for (std::uint32_t at = from; at < source.messages;) {
    const std::uint64_t bits = source.valid[at / 64] >> (at % 64);
    if (bits != 0) {
      return std::min(source.messages, at + static_cast<std::uint32_t>(std::countr_zero(bits)));
    }
    at = (at / 64 + 1) * 64;
  }
  return source.messages;
}

Step SegmentCopier::step() {
  if (!full_ && !end_) {
    status_ = copy_some();
  } else if (segment_ != nullptr) {
    status_ = finish_segment();
  } else {
    status_ = finish();
    if (status_.is_ok()) return Step::kDone;
  }
  if (status_.is_ok()) return Step::kRetryLater;
  data_.reset();
  if (!renamed_) remove_files();
  return Step::kDone;
}

Status SegmentCopier::begin(Sequence first) {
  segment_ = std::make_unique<Segment>();
  segment_->first = first;
  segment_->generation = plan_.to.generation;
  const std::string unfinished = path(segment_->name(), kUnfinished);
  auto opened = context_.files.open(unfinished, OpenMode::kReadWriteDirect);
  if (!opened.is_ok() && opened.status().code() == Code::kNotImplemented) {
    opened = context_.files.open(unfinished, OpenMode::kReadWrite);
  }
  if (!opened.is_ok()) return opened.status();
  data_ = std::move(*opened);
  SEGUE_RETURN_IF_ERROR(data_->truncate(0));
  SegmentHeader{plan_.queue->id, first, first, plan_.sources.back().last, timed_}.encode(
      chunk_.extend(SegmentHeader::kSize));
  return {};
}

bool SegmentCopier::fits(std::uint64_t bytes) const {
  return plan_.split_bytes == 0 ||
         chunk_offset_ + chunk_.size() + bytes + SegmentFooter::kSize <= plan_.split_bytes;
}

Status SegmentCopier::copy_some() {
  while (source_ < plan_.sources.size()) {
    ordinal_ = next_valid(plan_.sources[source_], ordinal_);
    if (ordinal_ < plan_.sources[source_].messages) break;
    ++source_;
    ordinal_ = 0;
  }
  if (source_ == plan_.sources.size()) {
    end_ = true;
    return {};
  }
  const CopySource& source = plan_.sources[source_];
  SEGUE_ASSIGN_OR_RETURN(opened, files_.open(*plan_.queue, source.name));
  // Read one extra entry, if there is one: its offset marks the end of the previous record.
  const std::uint32_t count = std::min(kMaxRecordsPerStep + 1, source.messages - ordinal_);
  bool index_rebuilt = false;
  auto entries =
      reader_.entries(*plan_.queue, *opened, {source.name, source.messages, source.records_end},
                      ordinal_, count, index_rebuilt);
  if (index_rebuilt) rebuilt_indexes_.push_back(source.name);
  if (!entries.is_ok()) return entries.status();
  if (segment_ == nullptr) {
    // The first new segment keeps the first source segment's starting sequence number, even if that
    // message is settled. Each later segment starts at the first message copied into it.
    SEGUE_RETURN_IF_ERROR(begin(segments_.empty()
                                    ? plan_.to.first
                                    : source.name.first.next(entries->front().sequence_offset)));
  }
  return copy_records(source, *opened, *entries, std::min(count, kMaxRecordsPerStep));
}

Status SegmentCopier::copy_records(const CopySource& source, OpenSegment& from,
                                   const std::vector<IndexEntry>& entries, std::size_t count) {
  const std::uint64_t step_bytes = context_.step_bytes();
  const std::uint32_t base = ordinal_;
  const auto end_of = [&](std::size_t i) -> std::uint64_t {
    return i + 1 < entries.size() ? entries[i + 1].data_offset : source.records_end;
  };
  const auto bytes_of = [&](std::size_t i) { return end_of(i) - entries[i].data_offset; };
  std::uint64_t taken = bytes_of(0);
  full_ = segment_->messages() > 0 && !fits(taken);
  if (full_) return {};
  const std::uint64_t begin = entries[0].data_offset / SegmentFiles::kBlock * SegmentFiles::kBlock;
  std::vector<std::size_t> wanted{0};
  std::uint64_t end = end_of(0);
  ordinal_ = next_valid(source, base + 1);
  for (; ordinal_ - base < count; ordinal_ = next_valid(source, ordinal_ + 1)) {
    const std::size_t i = ordinal_ - base;
    if (end_of(i) - begin > step_bytes || entries[i].data_offset - end > kCopyGap) break;
    taken += bytes_of(i);
    full_ = !fits(taken);
    if (full_) break;
    wanted.push_back(i);
    end = end_of(i);
  }
  for (const std::size_t i : wanted) {
    if (entries[i].data_offset < begin || end_of(i) <= entries[i].data_offset ||
        end_of(i) > source.records_end) {
      return Status(Code::kCorruption,
                    fmt::format("{}: entry {} points past the end of the data file",
                                from.index->path(), base + i));
    }
  }
  input_.clear();
  input_.resize(static_cast<std::size_t>(end - begin));
  input_.pad();
  SEGUE_ASSIGN_OR_RETURN(read, from.data->read(begin, input_.data(), input_.size()));
  // If the source file is truncated, zero-fill the missing part. The affected records then fail
  // their checksums in the new segment too.
  if (read < input_.size()) std::memset(input_.data() + read, 0, input_.size() - read);
  for (const std::size_t i : wanted) {
    const std::uint64_t at = entries[i].data_offset - begin;
    add_record(source, entries[i],
               input_.view().substr(static_cast<std::size_t>(at),
                                    static_cast<std::size_t>(end_of(i) - begin - at)));
  }
  if (!damaged_.empty()) reader_.quarantine().set_aside(damaged_);
  damaged_.clear();
  return chunk_.size() >= step_bytes ? write_chunk(false) : Status();
}

void SegmentCopier::add_record(const CopySource& source, const IndexEntry& entry,
                               std::string_view bytes) {
  const QueueId queue = plan_.queue->id;
  const Sequence sequence = source.name.first.next(entry.sequence_offset);
  const auto record = MessageRecord::decode(bytes, queue);
  const bool intact =
      record && record->sequence == sequence && record->body_bytes == entry.body_bytes &&
      record->record_bytes() == bytes.size() &&
      MessageRecord::checksum_payload(record->payload(bytes), queue) == record->payload_checksum;
  if (!intact) {
    damaged_.push_back({plan_.queue->shard, queue, plan_.queue_name, sequence,
                        reader_.quarantine().relative_path(plan_.queue->data_path(source.name)),
                        entry.data_offset, std::string(bytes)});
  }
  IndexEntry copied;
  copied.sequence_offset = static_cast<std::uint32_t>(sequence.value - segment_->first.value);
  copied.data_offset = static_cast<std::uint32_t>(chunk_offset_ + chunk_.size());
  copied.body_bytes = entry.body_bytes;
  copied.arrived_ms = entry.arrived_ms;
  copied.expiration_ms = entry.expiration_ms;
  chunk_.append(bytes);
  entries_.push_back(copied);
  segment_->append_recovered({&copied, 1});
}

Status SegmentCopier::write_chunk(bool last) {
  const std::size_t aligned_bytes = chunk_.size() / SegmentFiles::kBlock * SegmentFiles::kBlock;
  const std::size_t tail_bytes = last ? 0 : chunk_.size() - aligned_bytes;
  if (last) chunk_.pad();
  const std::string_view bytes = chunk_.view().substr(0, chunk_.size() - tail_bytes);
  SEGUE_RETURN_IF_ERROR(write_bytes(*data_, chunk_offset_, bytes));
  chunk_offset_ += bytes.size();
  std::memmove(chunk_.data(), chunk_.data() + bytes.size(), tail_bytes);
  chunk_.resize(tail_bytes);
  return {};
}

Status SegmentCopier::finish_segment() {
  Segment& segment = *segment_;
  SEGUE_CHECK(segment.messages() > 0);
  const std::uint64_t records_end = chunk_offset_ + chunk_.size();
  SegmentFooter{plan_.queue->id,    segment.messages(), records_end,
                segment.body_bytes, segment.first,      segment.last()}
      .encode(chunk_.extend(SegmentFooter::kSize));
  SEGUE_RETURN_IF_ERROR(write_chunk(true));
  segment.data_bytes = records_end + SegmentFooter::kSize;
  if (!end_) SEGUE_RETURN_IF_ERROR(write_header(segment.last()));
  SEGUE_RETURN_IF_ERROR(data_->truncate(segment.data_bytes));
  SEGUE_RETURN_IF_ERROR(context_.check_sync(data_->sync()));
  data_.reset();
  SEGUE_ASSIGN_OR_RETURN(index,
                         context_.files.open(path(segment.name(), ".index"), OpenMode::kReadWrite));
  SEGUE_RETURN_IF_ERROR(index->truncate(0));
  SEGUE_RETURN_IF_ERROR(write_index(*index, plan_.queue->id, segment.first, entries_));
  SEGUE_RETURN_IF_ERROR(context_.check_sync(index->sync()));
  segment.written_end = records_end;
  segment.state = SegmentState::kSealed;
  segment.changed = false;
  done_bytes_ += chunk_offset_ + chunk_.size();
  chunk_offset_ = 0;
  chunk_.clear();
  entries_.clear();
  full_ = false;
  segments_.push_back(std::move(segment_));
  return {};
}

// Stores the new segment's last sequence number in its header. If the copy is split into several
// segments, that number is not known until the segment is full.
Status SegmentCopier::write_header(Sequence replaced_last) {
  input_.clear();
  input_.resize(SegmentFiles::kBlock);
  SEGUE_ASSIGN_OR_RETURN(read, data_->read(0, input_.data(), input_.size()));
  SEGUE_CHECK(read == input_.size());
  SegmentHeader{plan_.queue->id, segment_->first, segment_->first, replaced_last, timed_}.encode(
      input_.data());
  return write_bytes(*data_, 0, input_.view());
}

Status SegmentCopier::finish() {
  SEGUE_CHECK(!segments_.empty());
  // Give the new segments their final names, so that crash recovery can find them. Recovery
  // switches to them if one of the segments they replace is already deleted.
  for (const auto& segment : segments_) {
    const Status renamed =
        context_.files.rename(path(segment->name(), kUnfinished), path(segment->name(), ".data"));
    // A failure after the first rename is fatal. Only startup recovery can clean up a partly
    // renamed set of segments.
    if (!renamed.is_ok() && renamed_) context_.fatal(renamed);
    SEGUE_RETURN_IF_ERROR(renamed);
    renamed_ = true;
  }
  SEGUE_RETURN_IF_ERROR(context_.check_sync(context_.files.sync_directory(plan_.queue->directory)));
  // Free these large buffers here, so that the reactor does not have to.
  chunk_.shrink(0);
  input_.shrink(0);
  entries_ = {};
  return {};
}

void SegmentCopier::remove_files() {
  std::vector<SegmentName> names;
  for (const auto& segment : segments_) names.push_back(segment->name());
  if (segment_ != nullptr) names.push_back(segment_->name());
  for (const SegmentName name : names) {
    for (const char* extension : {kUnfinished, ".index"}) {
      if (const Status status = context_.files.remove(path(name, extension)); !status.is_ok()) {
        context_.log.warn("segment_file_not_removed",
                          {{"path", path(name, extension)}, {"reason", status}});
      }
    }
  }
}

}  // namespace segue::storage
