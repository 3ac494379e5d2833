#include "storage/repair/shard_repair.h"

#include <fmt/format.h>

#include <algorithm>
#include <limits>
#include <memory>
#include <tuple>
#include <utility>

#include "common/text/number_format.h"
#include "storage/io/file_system.h"
#include "storage/recovery/recovery_copies.h"
#include "storage/repair/salvage_writer.h"
#include "storage/segment/segment_index.h"

namespace segue::storage {

namespace {

constexpr std::size_t kMaxRangesListed = 5;
constexpr std::size_t kMaxQueuesListed = 20;

std::string ranges_text(const RangeSet& ranges) {
  std::string text;
  std::size_t listed = 0;
  for (const auto& [first, last] : ranges.ranges()) {
    if (listed == kMaxRangesListed) return text + ", and more";
    text += (listed++ == 0 ? "" : ", ") + std::to_string(first);
    if (last > first) text += ".." + std::to_string(last);
  }
  return text;
}

std::string data_path(const std::string& directory, SegmentName name) {
  return directory + "/" + segment_file_name(name, ".data");
}
std::string index_path(const std::string& directory, SegmentName name) {
  return directory + "/" + segment_file_name(name, ".index");
}

std::string queue_name(const std::string& directory) {
  return queue_name_of_directory(directory.substr(directory.rfind('/') + 1));
}

std::string no_files_text(const CatalogQueues* catalog, ShardId shard) {
  std::string text;
  if (catalog != nullptr) {
    const std::vector<std::string> names = catalog->durable_of(shard);
    if (names.empty()) return {};
    for (std::size_t i = 0; i < std::min(names.size(), kMaxQueuesListed); ++i) {
      text += (i == 0 ? " (the shard's queues: " : ", ") + names[i];
    }
    if (names.size() > kMaxQueuesListed) text += ", and more";
    text += ")";
  }
  return fmt::format(
      "No segment files were found. Any messages that were stored only in segment files are "
      "lost{}. ",
      text);
}

}  // namespace

Result<std::vector<std::string>> ShardRepair::queue_directories() {
  auto names = list_if_exists(context_.files(), directory_ + "/queues");
  if (!names.is_ok()) return names.status();
  std::erase_if(*names, [](const std::string& name) { return !queue_of_directory_name(name); });
  return names;
}

/// Moves anything in `queues/` that is not a queue directory to the repair folder. Startup would
/// otherwise delete it.
Status ShardRepair::move_unknown_files_aside() {
  SEGUE_ASSIGN_OR_RETURN(names, list_if_exists(context_.files(), directory_ + "/queues"));
  for (const std::string& name : names) {
    if (queue_of_directory_name(name)) continue;
    const std::string path = directory_ + "/queues/" + name;
    context_.report_step(
        path, fmt::format("is not a queue directory, and startup would delete it; moving it to {}",
                          context_.folder()));
    SEGUE_RETURN_IF_ERROR(context_.move_aside(path));
  }
  return {};
}

// ---- rebuilding the checkpoint

Status ShardRepair::rebuild_checkpoint(LogIndex applied, const Reason& reason,
                                       const MakeState& state) {
  const std::string path = directory_ + "/checkpoint";
  SEGUE_ASSIGN_OR_RETURN(names, queue_directories());
  Checkpoint checkpoint{shard_, applied, {}, {}};
  std::vector<RepairedQueue> queues;
  RepairLoss loss;
  std::uint64_t messages = 0;
  for (const std::string& name : names) {
    const QueueId id = *queue_of_directory_name(name);
    SEGUE_ASSIGN_OR_RETURN(
        queue, QueueSalvage(context_, id, directory_ + "/queues/" + name, log_.find(id)).run());
    if (catalog_ == nullptr || !catalog_->is_gone(id)) {
      loss += queue.loss;
      messages += queue.messages;
    }
    if (queue.segments.empty()) continue;
    queues.push_back({id, queue.last});
    checkpoint.queues.push_back({id, name, std::move(queue.segments)});
  }
  loss += losses_of(reason, applied, checkpoint.queues);
  std::string unaccounted;
  if (checkpoint.queues.empty() && reason.before == nullptr) {
    unaccounted = no_files_text(catalog_, shard_);
  }
  if (!reason.missing.empty()) {
    const auto [count, text] = find_unaccounted(queues);
    loss.unaccounted += count;
    unaccounted += text;
  }
  checkpoint.state =
      state ? state(reason.before == nullptr ? nullptr : &reason.before->state, queues) : "";
  context_.report_step(path,
                       fmt::format("{}. Rebuilding the checkpoint from the segment files ({}, {}); "
                                   "WAL replay resumes after record {}. {}{}",
                                   reason.what, counted(checkpoint.queues.size(), "queue"),
                                   counted(messages, "message"), applied.value, unaccounted,
                                   loss_text(reason, loss)),
                       {}, loss);
  SEGUE_RETURN_IF_ERROR(move_unknown_files_aside());
  SEGUE_RETURN_IF_ERROR(context_.move_aside(path));
  // Create the shard's directory, which is missing if the shard was never checkpointed. The caller
  // makes it durable by syncing the parent directory.
  SEGUE_RETURN_IF_ERROR(context_.files().make_directories(directory_));
  SEGUE_RETURN_IF_ERROR(
      write_checkpoint(context_.files(), directory_, checkpoint, context_.segment_context().fatal));
  return context_.failure();
}

Result<std::uint64_t> ShardRepair::count_unlogged(const Checkpoint* checkpoint) {
  SEGUE_ASSIGN_OR_RETURN(names, queue_directories());
  std::uint64_t count = 0;
  for (const std::string& name : names) {
    const QueueId id = *queue_of_directory_name(name);
    const LogContent::Queue* const in_log = log_.find(id);
    if (in_log != nullptr && in_log->deleted) continue;
    if (catalog_ != nullptr && catalog_->is_gone(id)) continue;
    Sequence above{0};
    if (checkpoint != nullptr) {
      const auto listed =
          std::find_if(checkpoint->queues.begin(), checkpoint->queues.end(),
                       [&](const CheckpointQueue& queue) { return queue.directory == name; });
      if (listed != checkpoint->queues.end()) {
        for (const CheckpointSegment& segment : listed->segments) {
          above = std::max(above, segment.last);
        }
      }
    }
    SEGUE_ASSIGN_OR_RETURN(
        unlogged, storage::count_unlogged(context_.files(), id, directory_ + "/queues/" + name,
                                          above, in_log));
    count += unlogged;
  }
  return count;
}

Status ShardRepair::write(QueueId id, const std::string& directory,
                          const SalvagedSegment& segment) {
  const SegmentName name = segment.metadata.name();
  if (segment.write_index) {
    std::string what = "does not match the .data file; rebuilding it";
    if (segment.uncertain > 0) {
      what += fmt::format("; {} with unknown settlement state will be redelivered",
                          counted(segment.uncertain, "message"));
    }
    context_.report_step(index_path(directory, name), std::move(what), queue_name(directory));
    SEGUE_RETURN_IF_ERROR(context_.keep_copy(index_path(directory, name)));
  }
  if (segment.metadata.sealed && !segment.has_footer) {
    context_.report_step(data_path(directory, name), "has a corrupt footer; rewriting the footer",
                         queue_name(directory));
    SEGUE_RETURN_IF_ERROR(context_.keep_copy(data_path(directory, name),
                                             segment.metadata.data_bytes - SegmentFooter::kSize));
  }
  return write_salvaged(context_.files(), id, directory, segment);
}

Status ShardRepair::move_segment_aside(const std::string& directory, SegmentName name) {
  SEGUE_RETURN_IF_ERROR(context_.move_aside(data_path(directory, name)));
  return context_.move_aside(index_path(directory, name));
}

// ---- repairing segments under an intact checkpoint

Status ShardRepair::repair_segments(Checkpoint checkpoint) {
  SEGUE_RETURN_IF_ERROR(move_unknown_files_aside());
  bool changed = false;
  for (CheckpointQueue& queue : checkpoint.queues) {
    SEGUE_RETURN_IF_ERROR(repair_queue(queue, changed));
  }
  if (!changed) return {};
  SEGUE_RETURN_IF_ERROR(context_.keep_copy(directory_ + "/checkpoint"));
  SEGUE_RETURN_IF_ERROR(
      write_checkpoint(context_.files(), directory_, checkpoint, context_.segment_context().fatal));
  return context_.failure();
}

Status ShardRepair::repair_queue(CheckpointQueue& queue, bool& changed) {
  const std::string directory = directory_ + "/queues/" + queue.directory;
  SEGUE_RETURN_IF_ERROR(repair_copies(queue, directory, changed));
  for (CheckpointSegment& listed : queue.segments) {
    if (!context_.files().exists(data_path(directory, listed.name()))) continue;
    SEGUE_RETURN_IF_ERROR(repair_index(queue, directory, listed, changed));
  }
  return {};
}

Status ShardRepair::repair_copies(CheckpointQueue& queue, const std::string& directory,
                                  bool& changed) {
  SEGUE_ASSIGN_OR_RETURN(names, list_if_exists(context_.files(), directory));
  for (const std::string& file : names) {
    if (!context_.files().exists(fmt::format("{}/{}", directory, file)))
      continue;  // an earlier iteration moved this file out of the directory
    const auto found =
        find_copies(context_.segment_context(), queue.id, directory, {file}, queue.segments);
    if (found.is_ok()) continue;
    if (found.status().code() != Code::kCorruption) return found.status();
    const auto name = *segment_of_file_name(file, ".data");
    const bool missing = lacks_source(queue, directory, name);
    if (missing) {
      SEGUE_RETURN_IF_ERROR(replace_by_copy(queue, directory, name));
      changed = true;
      continue;
    }
    context_.report_step(
        fmt::format("{}/{}", directory, file),
        fmt::format("is a corrupt compacted copy whose source segments all exist; moving it to {}",
                    context_.folder()),
        queue_name(directory));
    SEGUE_RETURN_IF_ERROR(move_segment_aside(directory, name));
  }
  return {};
}

/// Returns true if one of the segments that were compacted into `name` is missing from disk. Checks
/// every segment in the checkpoint whose sequence range overlaps that of `name`.
bool ShardRepair::lacks_source(const CheckpointQueue& queue, const std::string& directory,
                               SegmentName name) {
  auto copy = salvage_segment(context_.files(), queue.id, directory, name, true);
  // If the compacted segment is unreadable, the end of its sequence range is unknown. Assume that
  // it may have replaced any later segment.
  const bool readable = copy.is_ok() && copy->has_value();
  const Sequence last = readable ? std::max((*copy)->metadata.last, (*copy)->replaced_last)
                                 : Sequence{std::numeric_limits<std::uint64_t>::max()};
  return std::any_of(queue.segments.begin(), queue.segments.end(),
                     [&](const CheckpointSegment& segment) {
                       return segment.last >= name.first && segment.first <= last &&
                              !context_.files().exists(data_path(directory, segment.name()));
                     });
}

/// Repairs the compacted segment `name`, whose header or footer is corrupt. Lists it in the
/// checkpoint in place of the segments it was compacted from. Recovery then reads its sequence
/// range from the checkpoint.
Status ShardRepair::replace_by_copy(CheckpointQueue& queue, const std::string& directory,
                                    SegmentName name) {
  SEGUE_ASSIGN_OR_RETURN(copy, salvage_segment(context_.files(), queue.id, directory, name, true));
  const std::string path = data_path(directory, name);
  if (!copy.has_value()) {
    context_.report_step(path,
                         fmt::format("is a corrupt compacted copy with no readable message, and "
                                     "its source segments are deleted; moving it to {}",
                                     context_.folder()),
                         queue_name(directory));
    return move_segment_aside(directory, name);
  }
  const Sequence last = std::max(copy->metadata.last, copy->replaced_last);
  context_.report_step(
      path,
      fmt::format("is a corrupt compacted copy whose source segments are deleted; keeping its {}",
                  counted(copy->metadata.messages, "readable message")),
      queue_name(directory));
  for (const CheckpointSegment& segment : queue.segments) {
    if (segment.first > last || segment.last < name.first) continue;
    SEGUE_RETURN_IF_ERROR(move_segment_aside(directory, segment.name()));
  }
  std::erase_if(queue.segments, [&](const CheckpointSegment& segment) {
    return segment.first <= last && segment.last >= name.first;
  });
  queue.segments.push_back(copy->metadata);
  std::sort(queue.segments.begin(), queue.segments.end(),
            [](const CheckpointSegment& one, const CheckpointSegment& other) {
              return one.first < other.first;
            });
  return write(queue.id, directory, *copy);
}

Status ShardRepair::repair_index(const CheckpointQueue& queue, const std::string& directory,
                                 CheckpointSegment& listed, bool& changed) {
  const std::string path = index_path(directory, listed.name());
  const std::uint64_t records_end = listed.data_bytes - (listed.sealed ? SegmentFooter::kSize : 0);
  std::unique_ptr<File> index;
  if (context_.files().exists(path)) {
    SEGUE_ASSIGN_OR_RETURN(opened, context_.files().open(path, OpenMode::kRead));
    index = std::move(opened);
    Status scanned = scan_index(*index, queue.id, listed.first, listed.messages, records_end,
                                [](std::span<const IndexEntry>) {});
    if (scanned.code() != Code::kCorruption) return scanned;
  }
  SEGUE_ASSIGN_OR_RETURN(
      data, context_.files().open(data_path(directory, listed.name()), OpenMode::kRead));
  SEGUE_ASSIGN_OR_RETURN(rebuilt,
                         rebuild_index(*data, index.get(), queue.id, listed.first, records_end));
  if (rebuilt.decide(listed.valid)) return {};  // startup can rebuild this index without loss
  SalvagedSegment segment;
  segment.metadata = listed;
  segment.entries = std::move(rebuilt.entries);
  segment.has_footer = true;  // stops write_salvaged() from rewriting the footer
  segment.write_index = true;
  segment.uncertain = static_cast<std::uint32_t>(rebuilt.uncertain.size());
  segment.metadata.messages = static_cast<std::uint32_t>(segment.entries.size());
  const std::uint32_t redelivered = segment.valid() - listed.valid;
  RepairLoss loss;
  loss.redelivered = redelivered;
  context_.report_step(
      path,
      fmt::format("is corrupt or missing; rebuilding it. The settlement state of {} is unknown, so "
                  "{} will be redelivered",
                  counted(segment.uncertain, "message"), counted(redelivered, "settled message")),
      queue_name(directory), loss);
  SEGUE_RETURN_IF_ERROR(context_.keep_copy(path));
  listed.messages = segment.metadata.messages;
  listed.valid = segment.valid();
  changed = true;
  return write_salvaged(context_.files(), queue.id, directory, segment);
}

// ---- counting losses

RepairLoss ShardRepair::losses_of(const Reason& reason, LogIndex applied,
                                  const std::vector<CheckpointQueue>& found) const {
  RepairLoss loss;
  loss.log_records = reason.missing.count();
  loss.uncounted = loss.log_records > 0 || reason.end_unknown;
  if (reason.before == nullptr) {
    // Report a possible loss, because missing segment files cannot be detected without the old
    // checkpoint. No such loss is possible if the shard has no durable queues, or if the WAL still
    // holds its entire history.
    const bool queues = catalog_ == nullptr || !catalog_->durable_of(shard_).empty();
    loss.uncounted = loss.uncounted || (queues && applied > LogIndex{0});
    return loss;
  }
  for (const CheckpointQueue& queue : reason.before->queues) {
    if (catalog_ != nullptr && catalog_->is_gone(queue.id)) continue;
    const auto now = std::find_if(found.begin(), found.end(),
                                  [&](const CheckpointQueue& one) { return one.id == queue.id; });
    for (const CheckpointSegment& listed : queue.segments) {
      const bool exists =
          now != found.end() &&
          std::any_of(now->segments.begin(), now->segments.end(), [&](const auto& segment) {
            return segment.first <= listed.last && segment.last >= listed.first;
          });
      if (!exists) loss += loss_of_segment(reason, queue.id, listed);
    }
  }
  return loss;
}

RepairLoss ShardRepair::loss_of_segment(const Reason& reason, QueueId queue,
                                        const CheckpointSegment& segment) const {
  RepairLoss loss;
  const LogContent::Queue* const in_log = log_.find(queue);
  if (in_log != nullptr && in_log->deleted) return loss;
  RangeSet remaining;
  remaining.add({segment.first.value, segment.last.value});
  const std::uint64_t all = remaining.count();
  if (in_log != nullptr) {
    for (const auto& [first, last] : in_log->settled.ranges()) remaining.remove({first, last});
    for (const auto& [first, last] : in_log->enqueued.ranges()) remaining.remove({first, last});
  }
  const std::uint64_t accounted = all - remaining.count();
  const std::uint64_t gone = segment.valid - std::min<std::uint64_t>(segment.valid, accounted);
  // The segment's messages are certainly lost only if the WAL is complete. Otherwise a missing WAL
  // record may have settled them, so they count as unaccounted for.
  (reason.missing.empty() && !reason.end_unknown ? loss.messages : loss.unaccounted) = gone;
  return loss;
}

std::pair<std::uint64_t, std::string> ShardRepair::find_unaccounted(
    const std::vector<RepairedQueue>& found) const {
  std::uint64_t count = 0;
  std::string text;
  std::size_t listed = 0;
  for (const auto& entry : log_.queues()) {
    const QueueId id = entry.first;
    const LogContent::Queue& in_log = entry.second;
    if (in_log.shard != shard_ || in_log.deleted || in_log.enqueued.empty()) continue;
    if (catalog_ != nullptr && catalog_->is_gone(id)) continue;
    const auto queue = std::find_if(found.begin(), found.end(),
                                    [&](const RepairedQueue& one) { return one.id == id; });
    const std::uint64_t last = queue == found.end() ? 0 : queue->last.value;
    if (in_log.enqueued.highest() <= last) continue;
    RangeSet unaccounted;
    unaccounted.add({last + 1, in_log.enqueued.highest()});
    for (const auto& [first, end] : in_log.enqueued.ranges()) unaccounted.remove({first, end});
    for (const auto& [first, end] : in_log.settled.ranges()) unaccounted.remove({first, end});
    if (unaccounted.empty()) continue;
    count += unaccounted.count();
    if (listed++ >= kMaxQueuesListed) continue;
    const std::string name = catalog_ == nullptr ? "" : catalog_->name_of(id);
    text += fmt::format(
        "{}{} of queue {} ({})", text.empty() ? "" : "; ", counted(unaccounted.count(), "message"),
        name.empty() ? fmt::format("id {}", id.value) : name, ranges_text(unaccounted));
  }
  if (count == 0) return {};
  if (listed > kMaxQueuesListed)
    text += "; and of " + counted(listed - kMaxQueuesListed, "more queue");
  return {count, fmt::format("Unaccounted for (lost, unless already settled): {}. ", text)};
}

std::string ShardRepair::loss_text(const Reason& reason, const RepairLoss& loss) const {
  std::string text;
  if (loss.log_records > 0) {
    text += fmt::format(
        "Missing: {} of shard {} ({}). Messages published in these records are lost unless they "
        "reached a segment file, and messages settled in them will be redelivered. ",
        counted(loss.log_records, "WAL record"), shard_.value, ranges_text(reason.missing));
  }
  if (loss.messages > 0) {
    text += fmt::format("Lost: {} found in neither the segment files nor the WAL. ",
                        counted(loss.messages, "message"));
  }
  if (loss.redelivered > 0)
    text += counted(loss.redelivered, "settled message") + " may be redelivered. ";
  if (reason.end_unknown) {
    text += "An unknown number of records and messages at the end of the WAL may be lost. ";
  }
  if (!loss.any()) {
    text += "No message is lost. ";
  } else if (reason.before == nullptr) {
    text += "Without the old checkpoint, missing segment files cannot be detected. ";
  }
  text += reason.before == nullptr
              ? "Delivery counts and deduplication state are lost: all messages are marked as "
                "redelivered, and a retried publish creates a duplicate"
              : "All messages are marked as redelivered. Deduplication state reverts to the old "
                "checkpoint, so a retried publish may create a duplicate";
  return text;
}

}  // namespace segue::storage
