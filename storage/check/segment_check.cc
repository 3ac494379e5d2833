#include "storage/check/segment_check.h"
#include "common/text/number_format.h"
#include "storage/io/uncached_file.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstring>
#include <limits>

namespace segue::storage {

namespace {

constexpr std::uint32_t kIndexCursorEntries = 1u << 16;
/// The unit that a disk writes atomically, even during a power loss.
constexpr std::uint64_t kSector = 512;

}  // namespace

const char* IndexCursor::raw(std::uint32_t ordinal) {
  if (index_ == nullptr || ordinal >= count_) return nullptr;
  const auto in_window = [&]() -> const char* {
    if (ordinal < window_first_) return nullptr;
    const std::uint64_t at = (ordinal - window_first_) * IndexEntry::size(timed_);
    return at + IndexEntry::size(timed_) <= window_.size() ? window_.data() + at : nullptr;
  };
  if (const char* const found = in_window()) return found;
  window_first_ = ordinal;
  window_.resize(std::min(kIndexCursorEntries, count_ - ordinal) * IndexEntry::size(timed_));
  const auto read =
      index_->read(IndexEntry::file_offset(ordinal, timed_), window_.data(), window_.size());
  window_.resize(read.is_ok() ? *read : 0);
  return in_window();
}

std::optional<IndexEntry> IndexCursor::entry(std::uint32_t ordinal) {
  const char* const bytes = raw(ordinal);
  if (bytes == nullptr) return {};
  return IndexEntry::decode(bytes, segment_, timed_);
}

SegmentCheck::SegmentCheck(FileSystem& files, CheckReport& report, const Queue& queue,
                           const CheckpointSegment& listed, DamagedMessages& damaged)
    : files_(files),
      report_(report),
      queue_(queue),
      listed_(listed),
      damaged_(damaged),
      data_path_(queue.directory + "/" + segment_file_name(listed.name(), ".data")),
      index_path_(queue.directory + "/" + segment_file_name(listed.name(), ".index")),
      records_end_(listed.data_bytes - (listed.sealed ? SegmentFooter::kSize : 0)),
      min_sequence_(listed.first.value) {}

CheckFinding SegmentCheck::in_data(std::uint64_t offset, std::string what) const {
  return {CheckFinding::Kind::kProblem, data_path_, offset, queue_.name, {}, 0, std::move(what)};
}

CheckFinding SegmentCheck::in_index(std::uint64_t offset, std::string what) const {
  return {CheckFinding::Kind::kProblem, index_path_, offset, queue_.name, {}, 0, std::move(what)};
}

void SegmentCheck::run() {
  if (const Status opened = open(); !opened.is_ok()) return report_.problem(data_path_, opened);
  scanner_ = std::make_unique<SegmentScanner>(*data_, std::min(data_bytes_, listed_.data_bytes));
  entries_ =
      std::make_unique<IndexCursor>(index_.get(), listed_.first, listed_.messages, index_timed_);
  check_index_header();
  check_data_header();
  check_records();
  check_flags();
  check_footer();
  check_sizes();
  report_.messages(intact_messages_);
}

Status SegmentCheck::open() {
  SEGUE_ASSIGN_OR_RETURN(data, open_to_check(files_, data_path_));
  data_ = std::move(data);
  SEGUE_ASSIGN_OR_RETURN(size, data_->size());
  data_bytes_ = size;
  report_.file();
  auto index = files_.open(index_path_, OpenMode::kRead);
  if (!index.is_ok()) {
    CheckFinding finding = in_index(0,
                                    "is missing; the next startup rebuilds it from the .data file, "
                                    "which may redeliver settled messages");
    if (files_.exists(index_path_)) finding.what = index.status().message();
    finding.messages = listed_.messages;
    report_.add(std::move(finding));
    return {};
  }
  index_ = std::move(*index);
  SEGUE_ASSIGN_OR_RETURN(index_size, index_->size());
  index_bytes_ = index_size;
  report_.file();
  // An error reading the index header is ignored here, because check_index_header() reports it.
  const auto timed = index_is_timed(*index_);
  index_timed_ = timed.is_ok() && *timed;
  report_.bytes(std::min(index_bytes_, IndexEntry::file_offset(listed_.messages, index_timed_)));
  return {};
}

void SegmentCheck::check_index_header() {
  if (index_ == nullptr) return;
  const std::uint64_t expected = IndexEntry::file_offset(listed_.messages, index_timed_);
  if (index_bytes_ < expected) {
    report_.add(in_index(index_bytes_,
                         fmt::format("is truncated: the checkpoint lists {}, which need {} bytes",
                                     counted(listed_.messages, "message"), expected)));
  }
  const auto bytes = read_bytes(*index_, 0, IndexHeader::kSize);
  if (!bytes.is_ok()) return report_.problem(index_path_, bytes.status());
  const auto header = IndexHeader::decode(*bytes);
  if (!header.is_ok()) {
    report_.add(in_index(0, header.status().message()));
  } else if (*header != IndexHeader{queue_.id, listed_.first, index_timed_}) {
    report_.add(in_index(16, "the index header belongs to another queue or segment"));
  }
}

void SegmentCheck::check_data_header() {
  auto bytes = scanner_->bytes(0, SegmentHeader::kSize);
  if (!bytes.is_ok()) return report_.problem(data_path_, bytes.status());
  const auto header = SegmentHeader::decode(*bytes);
  if (!header.is_ok()) return report_.add(in_data(0, header.status().message()));
  if (header->queue != queue_.id) {
    report_.add(
        in_data(16, fmt::format("the segment header belongs to queue {}", header->queue.value)));
  }
  if (header->first != listed_.first) {
    report_.add(in_data(24, fmt::format("the segment header has the wrong first sequence {}",
                                        header->first.value)));
  }
}

void SegmentCheck::check_records() {
  const std::uint64_t end = std::min(records_end_, data_bytes_);
  while (offset_ < end && check_record()) {
  }
}

bool SegmentCheck::check_record() {
  auto head = scanner_->bytes(offset_, MessageRecord::kTimedSize);
  if (!head.is_ok()) {
    report_.problem(data_path_, head.status());
    return false;
  }
  const auto record = MessageRecord::decode(*head, queue_.id);
  const bool fits =
      record && record->sequence.value >= min_sequence_ && record->sequence <= listed_.last &&
      record->sequence.value - listed_.first.value <= std::numeric_limits<std::uint32_t>::max() &&
      offset_ + record->record_bytes() <= records_end_;
  if (!fits) return skip_corrupt_record();
  const std::uint64_t size = record->record_bytes();
  auto bytes = scanner_->bytes(offset_, static_cast<std::size_t>(size));
  if (!bytes.is_ok()) {
    report_.problem(data_path_, bytes.status());
    return false;
  }
  if (bytes->size() < size) return false;  // check_sizes() reports the truncation
  report_.bytes(size);
  IndexEntry expected;
  expected.sequence_offset =
      static_cast<std::uint32_t>(record->sequence.value - listed_.first.value);
  expected.data_offset = static_cast<std::uint32_t>(offset_);
  expected.body_bytes = record->body_bytes;
  expected.arrived_ms = record->arrived_ms;
  expected.expiration_ms = record->expiration_ms;
  if (MessageRecord::checksum_payload(record->payload(*bytes), queue_.id) ==
      record->payload_checksum) {
    ++intact_messages_;
  } else {
    CheckFinding finding =
        in_data(offset_, "the message fails its checksum and will not be delivered");
    finding.sequence = record->sequence.value;
    const auto entry = entries_->entry(ordinal_);
    report_damaged(std::move(finding), entry && !entry->valid());
  }
  check_entry(expected);
  body_bytes_ += record->body_bytes;
  min_sequence_ = record->sequence.value + 1;
  offset_ += size;
  ++ordinal_;
  return true;
}

/// Reports a corrupt record header and advances to the next record, using the index if possible and
/// scanning byte by byte otherwise.
bool SegmentCheck::skip_corrupt_record() {
  intact_ = false;
  CheckFinding finding =
      in_data(offset_, "the message's record header is corrupt, so it will not be delivered");
  const auto entry = entries_->entry(ordinal_);
  if (entry && entry->data_offset == offset_) {
    finding.sequence = listed_.first.value + entry->sequence_offset;
  }
  report_damaged(std::move(finding), entry && !entry->valid());
  if (ordinal_ + 1 == listed_.messages) {
    offset_ = records_end_;
    ++ordinal_;
    return true;
  }
  const std::uint64_t from = offset_;
  if (const auto next = entries_->entry(ordinal_ + 1);
      next && next->data_offset > from && next->data_offset < records_end_) {
    offset_ = next->data_offset;
    ++ordinal_;
    return true;
  }
  for (++offset_; offset_ < scanner_->end(); ++offset_) {
    auto bytes = scanner_->bytes(offset_, MessageRecord::kTimedSize);
    if (!bytes.is_ok()) {
      report_.problem(data_path_, bytes.status());
      return false;
    }
    if (MessageRecord::decode(*bytes, queue_.id)) break;
  }
  report_.bytes(offset_ - from);
  for (++ordinal_; ordinal_ < listed_.messages; ++ordinal_) {
    const auto known = entries_->entry(ordinal_);
    if (!known || known->data_offset >= offset_) break;
  }
  return true;
}

void SegmentCheck::check_entry(const IndexEntry& expected) {
  const char* const raw = entries_->raw(ordinal_);
  if (raw == nullptr) return;  // the missing index entry has already been reported
  const std::uint64_t place = IndexEntry::file_offset(ordinal_, index_timed_);
  auto entry = IndexEntry::decode(raw, listed_.first, index_timed_);
  if (entry) {
    unsettled_ += entry->valid();
    const bool known_flags = (entry->flags & ~IndexEntry::kValid) == 0;
    entry->flags = expected.flags;
    if (*entry == expected && known_flags) return;
  }
  CheckFinding finding =
      in_index(place, entry ? "an entry contradicts the record in the .data file"
                            : "an entry fails its checksum; the next startup rebuilds the index");
  if (!entry && is_torn_write(expected, raw)) {
    finding.kind = CheckFinding::Kind::kNote;
    finding.what = "an entry was torn by a power loss; the next startup rebuilds the index";
  }
  finding.sequence = listed_.first.value + expected.sequence_offset;
  finding.messages = 1;
  report_.add(std::move(finding));
}

/// Reports an index file that is older than the checkpoint. The index is synced before each
/// checkpoint, and settling is permanent. An index with more unsettled messages than the checkpoint
/// must therefore be outdated.
void SegmentCheck::check_flags() {
  if (unsettled_ <= listed_.valid) return;
  CheckFinding finding =
      in_index(0, fmt::format("lists {}, but the checkpoint has only {}. The index is an older "
                              "copy or was rebuilt, and the extra messages will be redelivered",
                              counted(unsettled_, "unsettled message"), listed_.valid));
  finding.offset.reset();
  finding.messages = unsettled_ - listed_.valid;
  report_.add(std::move(finding));
}

/// Returns true if the index entry `raw` was only half updated because of a power loss. This can
/// happen to an entry that spans two disk sectors. One part then matches `expected` marked as
/// settled, and the other part matches `expected` marked as unsettled.
bool SegmentCheck::is_torn_write(const IndexEntry& expected, const char* raw) const {
  const std::uint64_t place = IndexEntry::file_offset(ordinal_, index_timed_);
  const std::size_t size = IndexEntry::size(index_timed_);
  const std::uint64_t boundary = place / kSector * kSector + kSector;
  if (boundary >= place + size) return false;
  const auto cut = static_cast<std::size_t>(boundary - place);
  for (const std::uint32_t flags : {0u, IndexEntry::kValid}) {
    char begin[IndexEntry::kTimedSize];
    char end[IndexEntry::kTimedSize];
    IndexEntry entry = expected;
    entry.flags = flags;
    entry.encode(begin, listed_.first, index_timed_);
    entry.flags = flags ^ IndexEntry::kValid;
    entry.encode(end, listed_.first, index_timed_);
    std::memcpy(begin + cut, end + cut, size - cut);
    if (std::memcmp(begin, raw, size) == 0) return true;
  }
  return false;
}

void SegmentCheck::check_footer() {
  if (!listed_.sealed || data_bytes_ < listed_.data_bytes) return;
  auto bytes = scanner_->bytes(records_end_, SegmentFooter::kSize);
  if (!bytes.is_ok()) return report_.problem(data_path_, bytes.status());
  report_.bytes(bytes->size());
  const auto footer = SegmentFooter::decode(*bytes);
  if (!footer.is_ok()) return report_.add(in_data(records_end_, footer.status().message()));
  const SegmentFooter expected{queue_.id,   listed_.messages, records_end_,
                               body_bytes_, listed_.first,    listed_.last};
  if (*footer == expected || !intact_) return;
  report_.add(in_data(records_end_, "the footer contradicts the records or the checkpoint"));
}

void SegmentCheck::report_damaged(CheckFinding finding, bool settled) {
  finding.messages = 1;
  std::optional<Sequence> sequence;
  if (finding.sequence) sequence = Sequence{*finding.sequence};
  if (sequence && damaged_.is_quarantined(queue_.id, *sequence)) {
    finding.kind = CheckFinding::Kind::kNote;
    finding.what += "; it is already quarantined";
  } else if (!settled) {
    damaged_.found(queue_.id, sequence);
  }
  report_.add(std::move(finding));
}

/// Reports a .data file that is shorter than the size recorded in the checkpoint. Messages that the
/// node already knows to be corrupt (quarantined) are not counted as lost again.
void SegmentCheck::report_truncation() {
  CheckFinding finding = in_data(
      data_bytes_, fmt::format("is truncated: the checkpoint lists {} bytes", listed_.data_bytes));
  std::uint64_t quarantined = 0;
  for (std::uint32_t ordinal = ordinal_; ordinal < listed_.messages; ++ordinal) {
    const auto entry = entries_->entry(ordinal);
    std::optional<Sequence> sequence;
    if (entry) sequence = listed_.first.next(entry->sequence_offset);
    if (sequence && damaged_.is_quarantined(queue_.id, *sequence)) {
      ++quarantined;
      continue;
    }
    if (entry && !entry->valid()) continue;
    damaged_.found(queue_.id, sequence);
    if (finding.messages++ == 0 && sequence) finding.sequence = sequence->value;
  }
  if (finding.messages == 0 && quarantined > 0) {
    finding.kind = CheckFinding::Kind::kNote;
    finding.messages = quarantined;
    finding.what += "; the missing messages are already quarantined";
  }
  report_.add(std::move(finding));
}

void SegmentCheck::check_sizes() {
  if (data_bytes_ < listed_.data_bytes) return report_truncation();
  if (listed_.sealed && data_bytes_ > listed_.data_bytes) {
    report_.add(in_data(listed_.data_bytes, fmt::format("{} unexpected bytes after the footer",
                                                        data_bytes_ - listed_.data_bytes)));
  }
  const bool has_last = min_sequence_ == listed_.last.value + 1;
  if (!intact_ || (ordinal_ == listed_.messages && has_last)) return;
  report_.add(
      in_data(offset_,
              fmt::format("has {} up to sequence {}, but the checkpoint lists {} up to sequence {}",
                          counted(ordinal_, "message"), min_sequence_ - 1, listed_.messages,
                          listed_.last.value)));
}

}  // namespace segue::storage
