#include "storage/check/misplaced_files.h"

#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <optional>
#include <string_view>
#include <utility>

#include "storage/checkpoint/checkpoint_file.h"
#include "storage/checkpoint/copy_file.h"
#include "storage/directory/data_directory.h"
#include "storage/directory/node_directories.h"
#include "storage/segment/segment_format.h"
#include "storage/wal/held_wal_files.h"
#include "storage/wal/wal_format.h"

namespace segue::storage {

namespace {

/// The segment that a file belongs to, according to the file's contents.
struct SegmentClaim {
  QueueId queue;
  Sequence first;
  std::string_view extension;
  /// True if compaction wrote the file. Only a .data file's header records this, so the value is
  /// nullopt if no such header was read.
  std::optional<bool> is_copy;
  std::uint64_t file_bytes = 0;
};

/// Identifies a segment file by its header or, if the header is corrupt, by its footer.
std::optional<SegmentClaim> read_segment_claim(FileSystem& files, const std::string& path) {
  const auto file = files.open(path, OpenMode::kRead);
  if (!file.is_ok()) return {};
  const auto size = (*file)->size();
  if (!size.is_ok()) return {};
  static_assert(IndexHeader::kSize <= SegmentHeader::kSize);
  if (const auto head = read_bytes(**file, 0, SegmentHeader::kSize); head.is_ok()) {
    if (const auto data = SegmentHeader::decode(*head); data.is_ok()) {
      return SegmentClaim{data->queue, data->first, ".data", data->replaced_last.value > 0, *size};
    }
    if (const auto index = IndexHeader::decode(*head); index.is_ok()) {
      return SegmentClaim{index->queue, index->first, ".index", {}, *size};
    }
  }
  if (*size < SegmentHeader::kSize + SegmentFooter::kSize) return {};
  const std::uint64_t records_end = *size - SegmentFooter::kSize;
  const auto tail = read_bytes(**file, records_end, SegmentFooter::kSize);
  if (!tail.is_ok()) return {};
  const auto footer = SegmentFooter::decode(*tail);
  if (!footer.is_ok() || footer->records_end != records_end) return {};
  return SegmentClaim{footer->queue, footer->first, ".data", {}, *size};
}

class PlacementCheck {
 public:
  PlacementCheck(FileSystem& files, const std::string& directory)
      : files_(files),
        wal_(directory + "/wal"),
        shards_(directory + "/shards"),
        identity_(DataDirectory::read_identity(files, directory)) {}

  std::vector<MisplacedFile> run() {
    for (const std::string& name : list(shards_)) check_shard(name);
    if (misplaced_.empty()) {
      for (const std::string& directory : queue_directories_) {
        for (const std::string& name : list(directory)) check_segment_file(directory, name);
      }
    }
    for (const std::string& name : list(wal_)) check_wal_file(name);
    return std::move(misplaced_);
  }

 private:
  struct KnownQueue {
    std::string directory;
    std::vector<CheckpointSegment> checkpointed;
  };

  std::vector<std::string> list(const std::string& directory) const {
    auto names = files_.list(directory);
    return names.is_ok() ? std::move(*names) : std::vector<std::string>();
  }

  void expect_path(const std::string& path, const std::string& expected, std::string_view content) {
    if (path == expected) return;
    misplaced_.push_back(
        {path, expected,
         fmt::format(
             "is misplaced: it contains {}, expected at {}. Move it back without overwriting "
             "another file, or move it out of the data directory if it is a duplicate",
             content, expected)});
  }

  void check_wal_file(const std::string& name) {
    if (is_wal_spare_name(name) || is_held_wal_name(name)) return;  // these keep their old header
    const std::string path = wal_ + "/" + name;
    const auto bytes = read_start(files_, path, WalFileHeader::kBytes);
    if (!bytes.is_ok() || bytes->size() < WalFileHeader::kBytes) return;
    const auto header = WalFileHeader::decode(bytes->data(), path);
    if (!header.is_ok()) return;
    expect_path(path, wal_ + "/" + wal_file_name(header->number),
                fmt::format("WAL file {}", header->number));
  }

  void check_shard(const std::string& name) {
    const std::string directory = shards_ + "/" + name;
    const std::string queues = directory + "/queues";
    const auto shard = shard_of_folder_name(name);
    const auto read = read_checkpoint(files_, directory);
    const Checkpoint* const checkpoint = read.is_ok() && read->has_value() ? &**read : nullptr;
    if (checkpoint != nullptr && checkpoint->shard != shard) {
      return report_checkpoint(directory, *checkpoint);
    }
    if (has_tombstone(files_, directory)) return;
    if (!shard || (identity_.is_ok() && shard->value >= identity_->shard_count)) {
      if (list(queues).empty()) return;
      return expect_path(directory, shards_ + "/<shard number>", "the queues of an unknown shard");
    }
    for (const std::string& queue : list(queues)) {
      queue_directories_.push_back(fmt::format("{}/{}", queues, queue));
      const auto id = queue_of_directory_name(queue);
      if (id) queues_.try_emplace(*id, KnownQueue{queue_directories_.back(), {}});
    }
    if (checkpoint == nullptr) return;
    for (const CheckpointQueue& queue : checkpoint->queues) {
      queues_[queue.id] = {queues + "/" + queue.directory, queue.segments};
    }
  }

  /// Reports a checkpoint file that is in the wrong shard's directory. If that directory also holds
  /// any of the checkpoint's queues, reports the whole directory as misplaced instead.
  void report_checkpoint(const std::string& directory, const Checkpoint& checkpoint) {
    const bool queues_moved = std::any_of(
        checkpoint.queues.begin(), checkpoint.queues.end(), [&](const CheckpointQueue& queue) {
          return files_.exists(directory + "/queues/" + queue.directory);
        });
    const char* const file = queues_moved ? "" : "/checkpoint";
    expect_path(directory + file, fmt::format("{}/{}{}", shards_, checkpoint.shard.value, file),
                fmt::format("the checkpoint of shard {}", checkpoint.shard.value));
  }

  void check_segment_file(const std::string& directory, const std::string& name) {
    if (segment_of_file_name(name, ".data.new")) return;  // left by an interrupted compaction
    const std::string path = directory + "/" + name;
    const auto claim = read_segment_claim(files_, path);
    if (!claim) return;
    KnownQueue& queue = queues_[claim->queue];
    if (queue.directory.empty()) {
      queue.directory =
          fmt::format("{}/<shard number>/queues/<name>-{}", shards_, claim->queue.value);
    }
    const auto segment = segment_of_file_name(name, claim->extension);
    if (directory == queue.directory && segment && name_matches(*segment, *claim, queue)) return;
    // Work out the correct file name. Compaction adds a generation number to the name, such as
    // "-3". Only the .data file records whether compaction wrote it, so read that file even when
    // checking an index.
    const auto data = read_segment_claim(files_, path.substr(0, path.rfind('.')) + ".data");
    const bool paired = data && data->queue == claim->queue && data->first == claim->first;
    const SegmentName expected{claim->first, expected_generation(paired ? *data : *claim, queue)};
    expect_path(path, queue.directory + "/" + segment_file_name(expected, claim->extension),
                fmt::format("segment {} of queue {}", claim->first.value, claim->queue.value));
    if (directory == queue.directory && segment && segment->first == claim->first) {
      check_index_generation(directory, *segment, expected);
    }
  }

  /// Reports that a misnamed segment's .index file must be renamed too. Renaming only the .data
  /// file would lose the acknowledgements stored in the index.
  void check_index_generation(const std::string& directory, SegmentName actual,
                              SegmentName expected) {
    const std::string path = directory + "/" + segment_file_name(actual, ".index");
    const std::string expected_path = directory + "/" + segment_file_name(expected, ".index");
    if (!files_.exists(path) || files_.exists(expected_path)) return;
    expect_path(path, expected_path, fmt::format("the index of segment {}", expected.first.value));
  }

  static const CheckpointSegment* find_checkpointed(const SegmentClaim& claim,
                                                    const KnownQueue& queue) {
    for (const CheckpointSegment& segment : queue.checkpointed) {
      if (segment.first == claim.first && segment.data_bytes == claim.file_bytes) return &segment;
    }
    return nullptr;
  }

  bool name_matches(SegmentName name, const SegmentClaim& claim, const KnownQueue& queue) const {
    if (name.first != claim.first) return false;
    if (!claim.is_copy.has_value()) return true;
    if (!*claim.is_copy) return name.generation == 0;
    if (name.generation == 0) return false;
    // Compaction wrote this file, so its name ends in a generation number, such as "-3". If the
    // checkpoint lists a higher generation, that newer file must exist. Otherwise this file is
    // misnamed, and recovery would wrongly delete it as obsolete.
    const CheckpointSegment* const segment = find_checkpointed(claim, queue);
    return segment == nullptr || segment->generation <= name.generation ||
           files_.exists(queue.directory + "/" + segment_file_name(segment->name(), ".data"));
  }

  /// Infers the generation that a segment file's name should have. The generation is a counter that
  /// compaction increases, and is stored only in file names and in the checkpoint.
  std::uint32_t expected_generation(const SegmentClaim& claim, const KnownQueue& queue) const {
    if (!claim.is_copy.value_or(true)) return 0;
    if (const auto* const segment = find_checkpointed(claim, queue)) return segment->generation;
    std::uint32_t generation = claim.is_copy.value_or(false) ? 1 : 0;
    for (const std::string& file : list(queue.directory)) {
      const auto partner =
          segment_of_file_name(file, claim.extension == ".data" ? ".index" : ".data");
      if (partner && partner->first == claim.first)
        generation = std::max(generation, partner->generation);
    }
    if (!claim.is_copy.has_value()) return generation;
    // Compaction wrote this file after the checkpoint. Its generation number must be higher than
    // that of the segment it replaced.
    for (const CheckpointSegment& source : queue.checkpointed) {
      if (source.first > claim.first || source.last < claim.first) continue;
      generation = std::max(generation, source.generation + 1);
    }
    return generation;
  }

  FileSystem& files_;
  const std::string wal_;
  const std::string shards_;
  const Result<Identity> identity_;
  std::vector<std::string> queue_directories_;
  std::map<QueueId, KnownQueue> queues_;
  std::vector<MisplacedFile> misplaced_;
};

}  // namespace

std::vector<MisplacedFile> find_misplaced_files(FileSystem& files, const std::string& directory) {
  return PlacementCheck(files, directory).run();
}

}  // namespace segue::storage
