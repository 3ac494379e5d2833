#include "storage/recovery/recovery_segments.h"

#include <fmt/format.h>

#include <algorithm>
#include <memory>
#include <optional>
#include <utility>

#include "common/text/parse_integer.h"
#include "storage/io/file_system.h"
#include "storage/recovery/recovery_copies.h"
#include "storage/recovery/segment_identity.h"

namespace segue::storage {

namespace {

std::uint64_t records_end(const CheckpointSegment& listed) {
  return listed.data_bytes - (listed.sealed ? SegmentFooter::kSize : 0);
}

bool contains(const std::vector<std::string>& names, const std::string& name) {
  return std::binary_search(names.begin(), names.end(), name);
}

/// Reports that a segment has more unsettled messages (`valid`) than its checkpoint lists.
void report_reappeared(Logger& log, const QueueFiles& queue, const CheckpointSegment& listed,
                       std::uint32_t valid, const char* reason) {
  log.error("settled_messages_reappeared", {{"queue", queue.name_in_directory()},
                                            {"queue_id", queue.id},
                                            {"path", queue.index_path(listed.name())},
                                            {"messages", valid - listed.valid},
                                            {"reason", reason}});
}

}  // namespace

Result<std::vector<RecoveredShard>> SegmentRecovery::run() {
  std::vector<RecoveredShard> shards;
  const std::string root = context_.root + "/shards";
  SEGUE_ASSIGN_OR_RETURN(names, list_if_exists(context_.files, root));
  for (const std::string& name : names) {
    const auto shard = parse_integer<std::uint16_t>(name);
    if (!shard) continue;
    SEGUE_RETURN_IF_ERROR(recover_shard(ShardId{*shard}, fmt::format("{}/{}", root, name), shards));
  }
  return shards;
}

Status SegmentRecovery::apply() {
  for (const auto& change : changes_) SEGUE_RETURN_IF_ERROR(change());
  changes_.clear();
  return {};
}

Status SegmentRecovery::recover_shard(ShardId shard, const std::string& directory,
                                      std::vector<RecoveredShard>& shards) {
  SEGUE_ASSIGN_OR_RETURN(read, read_checkpoint(context_.files, directory));
  if (context_.files.exists(directory + "/checkpoint.new")) {
    changes_.emplace_back([this, path = directory + "/checkpoint.new"] {
      remove_file(path, "unfinished checkpoint");
      return Status();
    });
  }
  const bool has_checkpoint = read.has_value();
  Checkpoint checkpoint = std::move(read).value_or(Checkpoint{shard, {}, {}, {}});
  if (checkpoint.shard != shard) {
    return wrong_shard_error(directory + "/checkpoint", checkpoint.shard);
  }
  RecoveredShard recovered{shard, checkpoint.applied, std::move(checkpoint.state), {}};
  const std::string queues = directory + "/queues";
  SEGUE_ASSIGN_OR_RETURN(names, list_if_exists(context_.files, queues));
  std::set<std::string> listed;
  for (const CheckpointQueue& queue : checkpoint.queues) {
    listed.insert(queue.directory);
    SEGUE_RETURN_IF_ERROR(recover_queue(queues, queue, recovered));
    if (store_.table(queue.id) != nullptr) recovered.queues.push_back(store_.stored(queue.id));
  }
  for (const std::string& name : names) {
    if (!listed.contains(name)) unlisted_directories_.push_back(fmt::format("{}/{}", queues, name));
  }
  if (has_checkpoint) shards.push_back(std::move(recovered));
  return {};
}

Status SegmentRecovery::recover_queue(const std::string& parent, const CheckpointQueue& listed,
                                      RecoveredShard& recovered) {
  auto files =
      std::make_shared<QueueFiles>(listed.id, recovered.shard, parent + "/" + listed.directory);
  SEGUE_ASSIGN_OR_RETURN(names, list_if_exists(context_.files, files->directory));
  files->created = !names.empty();
  SEGUE_ASSIGN_OR_RETURN(
      copies, find_copies(context_, listed.id, files->directory, names, listed.segments));
  std::vector<NamedSegment> checkpointed;
  for (const CheckpointSegment& segment : listed.segments) {
    const std::string data = segment_file_name(segment.name(), ".data");
    checkpointed.push_back({segment, contains(names, data)});
    if (checkpointed.back().present) continue;
    // The checkpoint lists this segment, but its file is gone. The file was deleted because all its
    // messages were settled, was replaced by compaction, or is lost.
    context_.log.info("segment_was_removed",
                      {{"queue", listed.id}, {"path", files->directory + "/" + data}});
  }
  SEGUE_ASSIGN_OR_RETURN(
      hiding, find_hiding_files(context_, listed.id, files->directory, checkpointed, copies));
  if (!hiding.empty()) return hidden_copy_error(hiding.front());
  const SegmentChoice choice = choose_segments(std::move(checkpointed), std::move(copies));
  for (const CheckpointSegment& segment : choice.missing) {
    recovered.missing.push_back(
        {listed.id, files->data_path(segment.name()), segment.first, segment.last, segment.valid});
  }
  finish_copies(files, choice);
  std::set<std::string> known{"queue_stat"};
  SegmentTable table;
  for (const CheckpointSegment& segment : choice.segments) {
    known.insert(segment_file_name(segment.name(), ".data"));
    known.insert(segment_file_name(segment.name(), ".index"));
    const bool newest = segment.name() == listed.segments.back().name();
    SEGUE_RETURN_IF_ERROR(recover_segment(files, segment, newest, table));
  }
  for (const std::string& name : names) {
    if (known.contains(name)) continue;
    auto segment = segment_of_file_name(name, ".data");
    if (!segment) segment = segment_of_file_name(name, ".index");
    unlisted_files_.push_back({listed.id, files->directory + "/" + name, segment});
  }
  store_.add_recovered(std::move(files), std::move(table));
  return {};
}

void SegmentRecovery::finish_copies(const Queue& queue, const SegmentChoice& choice) {
  for (const SegmentName segment : choice.replaced) {
    context_.log.info("segment_was_copied",
                      {{"queue", queue->id}, {"path", queue->data_path(segment)}});
  }
  if (!choice.replaced.empty()) {
    changes_.emplace_back([this, queue, replaced = choice.replaced] {
      store_.worker().files.remove(*queue, replaced);
      return Status();
    });
  }
  if (choice.discarded.empty()) return;
  changes_.emplace_back([this, queue, discarded = choice.discarded] {
    for (const SegmentName segment : discarded) {
      remove_file(queue->data_path(segment), "redundant compaction output");
      remove_file(queue->index_path(segment), "redundant compaction output");
    }
    // Sync the directory, so that the deleted files cannot reappear after a crash. A later recovery
    // could mistake them for valid compaction output.
    return context_.files.sync_directory(queue->directory);
  });
}

Status SegmentRecovery::recover_segment(const Queue& queue, const CheckpointSegment& listed,
                                        bool newest, SegmentTable& table) {
  auto segment = std::make_unique<Segment>();
  segment->first = listed.first;
  segment->generation = listed.generation;
  segment->data_bytes = listed.data_bytes;
  segment->changed = false;
  segment->state = listed.sealed ? SegmentState::kSealed
                   : newest      ? SegmentState::kActive
                                 : SegmentState::kFull;
  SEGUE_ASSIGN_OR_RETURN(data_bytes, plan_data_truncation(*queue, listed));
  SEGUE_RETURN_IF_ERROR(recover_index(queue, listed, *segment));
  if (data_bytes < listed.data_bytes) report_short_data(*queue, listed, data_bytes);
  const bool hidden =
      segment->messages() != listed.messages || segment->validity.valid() > listed.valid;
  if (hidden || data_bytes < listed.data_bytes) {
    context_.report_damage(
        {queue->shard, queue->id, listed.first, listed.last,
         queue->data_path(listed.name()) + ": the file or its index does not match the checkpoint",
         hidden});
  }
  segment->written_end = records_end(listed);
  if (segment->messages() > 0) table.add_recovered(std::move(segment));
  return {};
}

Result<std::uint64_t> SegmentRecovery::plan_data_truncation(QueueFiles& queue,
                                                            const CheckpointSegment& listed) {
  const std::string path = queue.data_path(listed.name());
  SEGUE_ASSIGN_OR_RETURN(data, context_.files.open(path, OpenMode::kRead));
  SEGUE_RETURN_IF_ERROR(check_segment_identity(queue, listed, *data));
  auto size = data->size();
  if (size.is_ok() && *size > listed.data_bytes && !listed.sealed)
    plan_truncation(path, listed.data_bytes);
  return size;
}

void SegmentRecovery::plan_truncation(const std::string& path, std::uint64_t size) {
  changes_.emplace_back([this, path, size] {
    auto file = context_.files.open(path, OpenMode::kReadWrite);
    return file.is_ok() ? (*file)->truncate(size) : file.status();
  });
}

void SegmentRecovery::report_short_data(QueueFiles& queue, const CheckpointSegment& listed,
                                        std::uint64_t bytes) {
  std::uint64_t lost = 0;
  auto index = context_.files.open(queue.index_path(listed.name()), OpenMode::kRead);
  if (index.is_ok()) {
    const auto count = [&](std::span<const IndexEntry> entries) {
      for (const IndexEntry& entry : entries) {
        const std::uint64_t end =
            std::uint64_t{entry.data_offset} + MessageRecord::kSize + entry.body_bytes;
        lost += entry.valid() && end > bytes;
      }
    };
    (void)scan_index(**index, queue.id, listed.first, listed.messages, records_end(listed), count);
  }
  context_.log.error("segment_too_short", {{"queue", queue.name_in_directory()},
                                           {"queue_id", queue.id},
                                           {"path", queue.data_path(listed.name())},
                                           {"bytes", bytes},
                                           {"expected", listed.data_bytes},
                                           {"damaged_messages", lost}});
}

Status SegmentRecovery::recover_index(const Queue& queue, const CheckpointSegment& listed,
                                      Segment& segment) {
  const std::string path = queue->index_path(listed.name());
  if (!context_.files.exists(path)) {
    context_.log.warn("index_damaged", {{"queue", queue->name_in_directory()},
                                        {"queue_id", queue->id},
                                        {"reason", path + ": is missing"}});
    return rebuild(queue, listed, nullptr, segment);
  }
  SEGUE_ASSIGN_OR_RETURN(opened, context_.files.open(path, OpenMode::kRead));
  File& index = *opened;
  SEGUE_ASSIGN_OR_RETURN(size, index.size());
  // Truncate the index to drop entries written after the checkpoint. If the index header is
  // damaged, the entry size is unknown, so skip the truncation. The index is then rebuilt below
  // without those entries.
  const auto timed = index_is_timed(index);
  segment.timed = timed.is_ok() && *timed;
  const std::uint64_t expected = IndexEntry::file_offset(listed.messages, segment.timed);
  if (timed.is_ok() && size > expected) plan_truncation(path, expected);
  Status scanned =
      scan_index(index, queue->id, listed.first, listed.messages, records_end(listed),
                 [&](std::span<const IndexEntry> entries) { segment.append_recovered(entries); });
  if (scanned.is_ok() && segment.validity.valid() > listed.valid) {
    report_reappeared(context_.log, *queue, listed, segment.validity.valid(),
                      "the index lacks settlements from the last checkpoint; it was replaced by "
                      "an older copy, or was rebuilt just before the node stopped");
  }
  if (scanned.code() != Code::kCorruption) return scanned;
  context_.log.warn(
      "index_damaged",
      {{"queue", queue->name_in_directory()}, {"queue_id", queue->id}, {"reason", scanned}});
  segment.forget_messages();
  return rebuild(queue, listed, &index, segment);
}

Status SegmentRecovery::rebuild(const Queue& queue, const CheckpointSegment& listed, File* index,
                                Segment& segment) {
  SEGUE_ASSIGN_OR_RETURN(data,
                         context_.files.open(queue->data_path(listed.name()), OpenMode::kRead));
  SEGUE_ASSIGN_OR_RETURN(rebuilt,
                         rebuild_index(*data, index, queue->id, listed.first, records_end(listed)));
  // Messages whose state cannot be inferred stay unsettled, because a duplicate is better than a
  // loss.
  rebuilt.decide(listed.valid);
  segment.timed = any_timed(rebuilt.entries);
  segment.append_recovered(rebuilt.entries);
  changes_.emplace_back([this, queue, listed, new_index = std::move(rebuilt)] {
    return write_rebuilt(*queue, listed, new_index);
  });
  return {};
}

Status SegmentRecovery::write_rebuilt(QueueFiles& queue, const CheckpointSegment& listed,
                                      const RebuiltIndex& rebuilt) {
  // An index that revives settled messages is replaced atomically. If it were half written, the
  // next startup could infer from their number that the remaining messages are settled. Any other
  // index is rewritten in place, which also works on a full disk.
  const bool revives = rebuilt.valid() > listed.valid;
  const std::string path = queue.index_path(listed.name());
  SEGUE_ASSIGN_OR_RETURN(index,
                         context_.files.open(revives ? path + ".new" : path, OpenMode::kReadWrite));
  SEGUE_RETURN_IF_ERROR(write_index(*index, queue.id, listed.first, rebuilt.entries));
  const auto found = static_cast<std::uint32_t>(rebuilt.entries.size());
  SEGUE_RETURN_IF_ERROR(
      index->truncate(IndexEntry::file_offset(found, any_timed(rebuilt.entries))));
  SEGUE_RETURN_IF_ERROR(context_.check_sync(index->sync()));
  if (revives) {
    report_reappeared(
        context_.log, queue, listed, rebuilt.valid(),
        "the damaged index no longer showed which messages were settled; check the disk");
    SEGUE_RETURN_IF_ERROR(context_.files.rename(path + ".new", path));
    SEGUE_RETURN_IF_ERROR(context_.files.sync_directory(queue.directory));
  }
  context_.log.log(found == listed.messages ? LogLevel::kWarn : LogLevel::kError, "index_rebuilt",
                   {{"queue", queue.name_in_directory()},
                    {"queue_id", queue.id},
                    {"path", path},
                    {"messages", found},
                    {"expected", listed.messages},
                    {"damaged_records", rebuilt.damaged_records}});
  return {};
}

void SegmentRecovery::finish() {
  for (const UnlistedFile& file : unlisted_files_) {
    const SegmentTable* const table = store_.table(file.queue);
    if (file.segment && table != nullptr && table->has(*file.segment)) continue;
    remove_file(file.path, "not listed in the checkpoint");
  }
  for (const std::string& path : unlisted_directories_) {
    const auto queue = queue_of_directory_name(path.substr(path.rfind('/') + 1));
    if (queue && store_.uses_directory(*queue, path)) continue;
    context_.log.info("directory_removed",
                      {{"path", path}, {"reason", "not listed in the checkpoint"}});
    // Pass no id, because the queue may have open files of the same names in another directory.
    store_.remove_directory(std::make_shared<QueueFiles>(QueueId{0}, ShardId{0}, path));
  }
  if (context_.files.exists(context_.root + "/" + kTrashName)) store_.empty_trash();
}

void SegmentRecovery::remove_file(const std::string& path, const char* reason) {
  const Status status = context_.files.remove(path);
  context_.log.info("file_removed", {{"path", path}, {"reason", reason}, {"status", status}});
}

}  // namespace segue::storage
