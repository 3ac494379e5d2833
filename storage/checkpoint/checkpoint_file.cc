#include "storage/checkpoint/checkpoint_file.h"

#include <fmt/format.h>

#include <cstring>
#include <span>

#include "common/base/bytes.h"
#include "common/base/checksum.h"
#include "storage/checkpoint/copy_file.h"
#include "storage/segment/segment_format.h"

namespace segue::storage {

namespace {

constexpr std::string_view kMagic = "SGCHECKP";
constexpr std::uint32_t kVersion = 1;
// Layout of the file header, with sizes in bytes:
//   magic (8), format version (4), shard id (4), last applied log index (8),
//   size of the queue list (8), size of the shard state (8),
//   checksum of the queue list (8), checksum of the shard state (8), checksum of the header (8)
constexpr std::size_t kHeaderBytes = 64;
// Layout of a queue entry, with sizes in bytes. The queue's directory name follows these fields.
//   queue id (8), length of the directory name (4), segment count (4)
constexpr std::size_t kQueueBytes = 16;
// Layout of a segment entry, with sizes in bytes:
//   first sequence number (8), last sequence number (8), data size (8), message count (4),
//   unsettled message count (4), flags (4), compaction generation (4)
constexpr std::size_t kSegmentBytes = 40;
constexpr std::uint32_t kSealedFlag = 1;

Status corrupt(std::size_t offset, const std::string& problem) {
  return Status(Code::kCorruption, fmt::format("damaged at offset {}: {}", offset, problem))
      .at_offset(offset);
}

/// A bounds-checked cursor over the encoded list of queues and segments.
class ListReader {
 public:
  ListReader(std::string_view file, std::size_t begin, std::size_t end)
      : file_(file.substr(0, end)), at_(begin) {}

  /// Consumes `size` bytes. Returns null if fewer remain.
  const char* take(std::size_t size) {
    if (size > file_.size() - at_) return nullptr;
    at_ += size;
    return file_.data() + at_ - size;
  }
  std::size_t offset() const { return at_; }
  bool at_end() const { return at_ == file_.size(); }

 private:
  std::string_view file_;
  std::size_t at_;
};

std::optional<CheckpointSegment> take_segment(ListReader& list) {
  const char* const bytes = list.take(kSegmentBytes);
  if (bytes == nullptr) return {};
  CheckpointSegment segment;
  segment.first = Sequence{load_le<std::uint64_t>(bytes)};
  segment.last = Sequence{load_le<std::uint64_t>(bytes + 8)};
  segment.data_bytes = load_le<std::uint64_t>(bytes + 16);
  segment.messages = load_le<std::uint32_t>(bytes + 24);
  segment.valid = load_le<std::uint32_t>(bytes + 28);
  segment.generation = load_le<std::uint32_t>(bytes + 36);
  segment.sealed = (load_le<std::uint32_t>(bytes + 32) & kSealedFlag) != 0;
  return segment;
}

std::optional<CheckpointQueue> take_queue(ListReader& list) {
  const char* const head = list.take(kQueueBytes);
  if (head == nullptr) return {};
  CheckpointQueue queue;
  queue.id = QueueId{load_le<std::uint64_t>(head)};
  const auto name_bytes = load_le<std::uint32_t>(head + 8);
  const auto segments = load_le<std::uint32_t>(head + 12);
  const char* const name = list.take(name_bytes);
  if (name == nullptr) return {};
  queue.directory.assign(name, name_bytes);
  for (std::uint32_t i = 0; i < segments; ++i) {
    const auto segment = take_segment(list);
    if (!segment) return {};
    queue.segments.push_back(*segment);
  }
  return queue;
}

/// Validates a decoded entry, because recovery derives file paths and sizes from it.
bool is_consistent(const CheckpointQueue& queue) {
  if (queue.directory.find('/') != std::string::npos) return false;
  if (queue_of_directory_name(queue.directory) != queue.id) return false;
  std::optional<Sequence> previous_last;
  for (const CheckpointSegment& segment : queue.segments) {
    const std::uint64_t min_bytes =
        SegmentHeader::kSize + (segment.sealed ? SegmentFooter::kSize : 0);
    if (segment.first > segment.last || segment.data_bytes < min_bytes) return false;
    if (previous_last && segment.first <= *previous_last) return false;
    previous_last = segment.last;
  }
  return true;
}

void append_queue(std::string& list, const CheckpointQueue& queue) {
  append_le(list, queue.id.value);
  append_le(list, static_cast<std::uint32_t>(queue.directory.size()));
  append_le(list, static_cast<std::uint32_t>(queue.segments.size()));
  list += queue.directory;
  for (const CheckpointSegment& segment : queue.segments) {
    append_le(list, segment.first.value);
    append_le(list, segment.last.value);
    append_le(list, segment.data_bytes);
    append_le(list, segment.messages);
    append_le(list, segment.valid);
    append_le(list, segment.sealed ? kSealedFlag : std::uint32_t{0});
    append_le(list, segment.generation);
  }
}

}  // namespace

std::string Checkpoint::encode_head() const {
  std::string head(kHeaderBytes, '\0');
  for (const CheckpointQueue& queue : queues) append_queue(head, queue);
  const std::string_view list = std::string_view(head).substr(kHeaderBytes);
  const std::uint64_t list_checksum = xxh3_64(list);
  const std::uint64_t list_bytes = list.size();
  char* const to = head.data();
  std::memcpy(to, kMagic.data(), kMagic.size());
  store_le(to + 8, kVersion);
  store_le(to + 12, std::uint32_t{shard.value});
  store_le(to + 16, applied.value);
  store_le(to + 24, list_bytes);
  store_le(to + 32, std::uint64_t{state.size()});
  store_le(to + 40, list_checksum);
  store_le(to + 48, xxh3_64(state));
  store_le(to + 56, xxh3_64({to, 56}));
  return head;
}

Result<Checkpoint> Checkpoint::decode(std::string_view file) {
  if (file.size() < kHeaderBytes) return corrupt(file.size(), "the header is truncated");
  if (file.substr(0, kMagic.size()) != kMagic) return corrupt(0, "wrong magic number");
  const char* const from = file.data();
  if (load_le<std::uint64_t>(from + 56) != xxh3_64({from, 56})) {
    return corrupt(56, "the header fails its checksum");
  }
  if (const auto version = load_le<std::uint32_t>(from + 8); version != kVersion) {
    return Status(Code::kInvalidConfig,
                  fmt::format("unsupported format version {}; this program reads version {}",
                              version, kVersion));
  }
  const auto list_bytes = load_le<std::uint64_t>(from + 24);
  const auto state_bytes = load_le<std::uint64_t>(from + 32);
  const std::uint64_t payload_bytes = file.size() - kHeaderBytes;
  if (list_bytes > payload_bytes || state_bytes != payload_bytes - list_bytes) {
    return corrupt(file.size(), "the file size does not match the size in the header");
  }
  const auto list_size = static_cast<std::size_t>(list_bytes);
  const std::string_view state = file.substr(kHeaderBytes + list_size);
  if (load_le<std::uint64_t>(from + 40) != xxh3_64(file.substr(kHeaderBytes, list_size))) {
    return corrupt(kHeaderBytes, "the list of segments fails its checksum");
  }
  if (load_le<std::uint64_t>(from + 48) != xxh3_64(state)) {
    return corrupt(kHeaderBytes + list_size, "the shard's state fails its checksum");
  }
  Checkpoint checkpoint;
  checkpoint.shard = ShardId{static_cast<std::uint16_t>(load_le<std::uint32_t>(from + 12))};
  checkpoint.applied = LogIndex{load_le<std::uint64_t>(from + 16)};
  checkpoint.state.assign(state);
  ListReader list(file, kHeaderBytes, kHeaderBytes + list_size);
  while (!list.at_end()) {
    auto queue = take_queue(list);
    if (!queue) return corrupt(list.offset(), "the list of segments is truncated");
    if (!is_consistent(*queue)) {
      return corrupt(list.offset(),
                     fmt::format("the entry for queue {} is inconsistent", queue->id.value));
    }
    checkpoint.queues.push_back(std::move(*queue));
  }
  return checkpoint;
}

Status write_checkpoint(FileSystem& files, const std::string& directory,
                        const Checkpoint& checkpoint,
                        const std::function<void(const Status&)>& fatal) {
  const std::string head = checkpoint.encode_head();
  const std::string_view parts[] = {head, checkpoint.state};
  return replace_file(files, directory + "/checkpoint", parts, fatal);
}

Status wrong_shard_error(const std::string& path, ShardId shard) {
  return Status(
             Code::kCorruption,
             fmt::format(
                 "{}: belongs to shard {} (see offset 12); shard directories or checkpoints were "
                 "moved or swapped. Move the checkpoint and its queues back to shards/{}",
                 path, shard.value, shard.value))
      .at_offset(12);
}

Result<Checkpoint> read_checkpoint_file(FileSystem& files, const std::string& path) {
  SEGUE_ASSIGN_OR_RETURN(file, files.open(path, OpenMode::kRead));
  SEGUE_ASSIGN_OR_RETURN(size, file->size());
  SEGUE_ASSIGN_OR_RETURN(bytes, read_bytes(*file, 0, size));
  auto checkpoint = Checkpoint::decode(bytes);
  if (!checkpoint.is_ok()) {
    return Status(checkpoint.status().code(), path + ": " + checkpoint.status().message())
        .at_offset(checkpoint.status().offset());
  }
  return checkpoint;
}

Result<std::optional<Checkpoint>> read_checkpoint(FileSystem& files, const std::string& directory) {
  SEGUE_ASSIGN_OR_RETURN(copy_file, read_copy_file(files, directory));
  const CopyFile file = copy_file.value_or(CopyFile());
  if (file.copy.dropped) return std::optional(Checkpoint{file.shard, file.log_start, {}, {}});
  const std::string path = directory + "/checkpoint";
  std::optional<Checkpoint> checkpoint;
  if (files.exists(path)) {
    SEGUE_ASSIGN_OR_RETURN(read, read_checkpoint_file(files, path));
    checkpoint = std::move(read);
  }
  if ((checkpoint ? checkpoint->applied : LogIndex{0}) >= file.log_start) return checkpoint;
  return Status(Code::kCorruption,
                path + ": is missing, or predates the shard's move to this node");
}

}  // namespace segue::storage
