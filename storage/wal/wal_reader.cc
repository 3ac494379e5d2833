#include "storage/wal/wal_reader.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "common/base/checksum.h"

namespace segue::storage {

namespace {

// The first read is small, because recovery often needs only the start of a file.
constexpr std::uint64_t kFirstWindow = 64u << 10;
constexpr std::uint64_t kLargestWindow = 4 * kWalGroupBytes;

}  // namespace

ReplayedRecord WalGroupView::Record::copy() const {
  return {ShardId(header.shard), Epoch(header.epoch), LogIndex(header.index),
          SharedBytes::from(std::string(payload.substr(0, header.command_bytes))),
          SharedBytes::from(std::string(payload.substr(header.command_bytes)))};
}

Result<std::unique_ptr<WalReader>> WalReader::open(FileSystem& files, const std::string& path,
                                                   std::uint64_t number, std::uint64_t node_hash,
                                                   WalReading reading) {
  std::unique_ptr<WalReader> reader(new WalReader(path, number));
  SEGUE_RETURN_IF_ERROR(reader->open_file(files, reading, refuse_bad_blocks));
  SEGUE_RETURN_IF_ERROR(reader->check_header(node_hash));
  if (reader->missing_bytes_ == 0) return reader;
  return Status(Code::kCorruption,
                fmt::format("{}: offset {}: the file is truncated; expected at least {} bytes",
                            path, reader->size_, reader->size_ + reader->missing_bytes_))
      .at_offset(reader->size_);
}

Result<std::unique_ptr<WalReader>> WalReader::open_damaged(FileSystem& files,
                                                           const std::string& path,
                                                           std::uint64_t number,
                                                           std::uint64_t node_hash) {
  std::unique_ptr<WalReader> reader(new WalReader(path, number));
  SEGUE_RETURN_IF_ERROR(
      reader->open_file(files, WalReading::kPastCache, [raw = reader.get()](const BadBlocks&) {
        raw->has_bad_blocks_ = true;
        return Status();
      }));
  SEGUE_RETURN_IF_ERROR(reader->check_header(node_hash));
  return reader;
}

Status WalReader::open_file(FileSystem& files, WalReading reading, const OnBadBlocks& on_bad) {
  const OpenMode first_mode =
      reading == WalReading::kPastCache ? OpenMode::kReadDirect : OpenMode::kRead;
  for (const OpenMode mode : {first_mode, OpenMode::kRead}) {
    auto file = files.open(path_, mode);
    if (!file && mode == OpenMode::kReadDirect && file.status().code() == Code::kNotImplemented) {
      continue;
    }
    if (!file) return file.status();
    file_ = read_around_bad_blocks(std::move(*file), on_bad);
    SEGUE_ASSIGN_OR_RETURN(size, file_->size());
    size_ = size;
    // Some file systems accept O_DIRECT on open but reject it on read.
    Status first = bytes(0, std::min(size_, kWalBlock)).status();
    if (first || mode != OpenMode::kReadDirect) return first;
  }
  return Status::ok();
}

Status WalReader::check_header(std::uint64_t node_hash) {
  if (size_ < WalFileHeader::kBytes) {
    return Status(Code::kCorruption, path_ + ": offset 0: the file header is truncated")
        .at_offset(0);
  }
  SEGUE_ASSIGN_OR_RETURN(raw, bytes(0, WalFileHeader::kBytes));
  SEGUE_ASSIGN_OR_RETURN(header, WalFileHeader::decode(raw.data(), path_));
  if (header.node_hash != node_hash) {
    return Status(Code::kInvalidConfig, path_ +
                                            ": belongs to another node or cluster: move it out of "
                                            "this directory, or start the node that owns it");
  }
  if (header.number != number_) {
    return Status(Code::kCorruption,
                  fmt::format("{}: offset 16: the file name does not match file number {} in the "
                              "header. Rename the file to {}",
                              path_, header.number, wal_file_name(header.number)))
        .at_offset(16);
  }
  // Files are fully allocated before they are named .wal, so a crash cannot leave a short one.
  const std::uint64_t preallocated = header.blocks * kWalBlock;
  if (size_ < preallocated) missing_bytes_ = preallocated - size_;
  seed_ = header.seed();
  return Status::ok();
}

Result<std::string_view> WalReader::bytes(std::uint64_t offset, std::uint64_t length) {
  const bool inside = offset >= window_offset_ && offset + length <= window_offset_ + window_bytes_;
  if (!inside) {
    next_window_ = std::min(std::max(2 * next_window_, kFirstWindow), kLargestWindow);
    const std::uint64_t wanted =
        wal_round_up(std::max(length, std::min(next_window_, size_ - offset)));
    window_.reserve(wanted, 0);
    window_bytes_ = 0;
    SEGUE_ASSIGN_OR_RETURN(got, file_->read(offset, window_.data(), wanted));
    window_offset_ = offset;
    window_bytes_ = got;
    if (got < length) {
      return Status(Code::kIoError,
                    fmt::format(
                        "{}: read {} bytes at offset {}: the file was truncated while being read",
                        path_, length, offset))
          .at_offset(offset)
          .in_file(path_);
    }
  }
  return std::string_view(window_.data() + (offset - window_offset_), length);
}

Result<std::optional<WalGroupView>> WalReader::group_at(std::uint64_t offset) {
  std::optional<WalGroupView> none;
  if (offset + WalGroupHeader::kBytes > size_) return none;
  SEGUE_ASSIGN_OR_RETURN(raw, bytes(offset, WalGroupHeader::kBytes));
  const auto header = WalGroupHeader::decode(raw.data(), seed_);
  if (!header || header->bytes < WalGroupHeader::kBytes || header->bytes > size_ - offset)
    return none;
  SEGUE_ASSIGN_OR_RETURN(group, bytes(offset, header->bytes));
  WalGroupView view;
  view.header = *header;
  view.next_offset = offset + wal_round_up(header->bytes);
  if (!parse_records(group, view)) return none;
  return std::optional<WalGroupView>(std::move(view));
}

bool WalReader::parse_records(std::string_view group, WalGroupView& view) const {
  std::string_view rest = group.substr(std::min(group.size(), WalGroupHeader::kBytes));
  while (rest.size() >= WalRecordHeader::kBytes) {
    const auto header = WalRecordHeader::decode(rest.data(), seed_);
    if (!header || header->group != view.header.sequence) return false;
    rest.remove_prefix(WalRecordHeader::kBytes);
    if (header->payload_bytes() > rest.size()) return false;
    const std::string_view payload = rest.substr(0, header->payload_bytes());
    if (xxh3_64(payload) != header->payload_checksum) return false;
    view.records.push_back({*header, payload});
    rest.remove_prefix(payload.size());
  }
  return rest.empty() && view.records.size() == view.header.records;
}

Result<bool> WalReader::has_remains_at(std::uint64_t offset) {
  constexpr std::uint64_t kBoth = WalGroupHeader::kBytes + WalRecordHeader::kBytes;
  if (offset + kBoth > size_) return false;
  SEGUE_ASSIGN_OR_RETURN(raw, bytes(offset, kBoth));
  return !WalGroupHeader::decode(raw.data(), seed_) &&
         WalRecordHeader::decode(raw.data() + WalGroupHeader::kBytes, seed_).has_value();
}

Status WalReader::each_header(
    std::uint64_t offset, const std::function<void(std::uint64_t, const WalGroupHeader&)>& visit) {
  while (offset + WalGroupHeader::kBytes <= size_) {
    SEGUE_ASSIGN_OR_RETURN(raw, bytes(offset, WalGroupHeader::kBytes));
    const auto header = WalGroupHeader::decode(raw.data(), seed_);
    if (header) visit(offset, *header);
    const bool plausible =
        header && header->bytes >= WalGroupHeader::kBytes && header->bytes <= size_ - offset;
    offset += plausible ? wal_round_up(header->bytes) : kWalBlock;
  }
  return Status::ok();
}

}  // namespace segue::storage
